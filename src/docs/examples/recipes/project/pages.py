"""Stands for your static files."""

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.urls import path


def page(_: HttpRequest) -> HttpResponse:
    return HttpResponse((settings.HERE / "../page.html").read_bytes())


def script(_: HttpRequest) -> HttpResponse:
    file = settings.HERE / "../../node_modules/weir-client/dist/weir-page.js"
    return HttpResponse(file.read_bytes(), content_type="text/javascript")


PAGES = [path("", page), path("weir-page.js", script)]
