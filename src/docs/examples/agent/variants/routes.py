"""Answers straight from the request, with the OpenAI SDK. It keeps no sessions, and needs MODEL_URL and MODEL."""

import os
import ssl
from collections.abc import Iterator
from uuid import UUID

from flask import Flask, Response, request
from openai import OpenAI
from weir_client import Weir

weir = Weir(
    os.environ.get("NODE_URLS", "http://127.0.0.1:4437").split(","),
    token=os.environ.get("WEIR_TOKEN"),
    ssl_context=ssl.create_default_context(cafile=os.environ.get("WEIR_CA")),
)
openai = OpenAI(base_url=os.environ["MODEL_URL"], api_key=os.environ.get("MODEL_API_KEY", "none"))
MODEL = os.environ["MODEL"]
app = Flask(__name__)


def run_model(question: str) -> Iterator[dict[str, str]]:
    chunks = openai.chat.completions.create(model=MODEL, messages=[{"role": "user", "content": question}], stream=True)
    with chunks:
        for chunk in chunks:
            if chunk.choices and chunk.choices[0].delta.content:
                yield {"type": "text", "text": chunk.choices[0].delta.content}


@app.post("/replies/<uuid:reply>")
def ask(reply: UUID) -> Response:
    question = request.json["question"]
    response = weir.replies.begin(f"replies/{reply}", lambda: run_model(question))
    return Response(response.body, response.status, response.headers)


@app.get("/replies/<uuid:reply>")
def resume(reply: UUID) -> Response:
    last_event_id = request.headers.get("Last-Event-ID")
    response = weir.replies.resume(f"replies/{reply}", last_event_id=last_event_id)
    return Response(response.body, response.status, response.headers)


@app.delete("/replies/<uuid:reply>")
def stop(reply: UUID) -> Response:
    weir.replies.stop(f"replies/{reply}")
    return Response(status=204)
