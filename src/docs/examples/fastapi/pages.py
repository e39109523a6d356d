"""Serves the page. Nothing here concerns Weir."""

from pathlib import Path
from uuid import uuid4

from fastapi import APIRouter
from fastapi.responses import FileResponse, RedirectResponse

HERE = Path(__file__).parent

router = APIRouter()


@router.get("/")
def new_chat() -> RedirectResponse:
    return RedirectResponse(f"/chats/{uuid4()}")


@router.get("/chats/{chat}")
def page() -> FileResponse:
    return FileResponse(HERE / "../index.html")


@router.get("/style.css")
def style() -> FileResponse:
    return FileResponse(HERE / "../style.css")


@router.get("/page.js")
def script() -> FileResponse:
    return FileResponse(HERE / "page.js")
