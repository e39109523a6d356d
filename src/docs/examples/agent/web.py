"""The web process. It takes questions, and relays replies from Weir. Any number of them can run."""

from uuid import uuid4

from flask import Flask, Response, abort, jsonify, redirect, request, send_file
from flask.typing import ResponseReturnValue
from sessions import load_turns, open_turn, reply_name, weir
from tasks import answer
from werkzeug.routing import BaseConverter


class IdConverter(BaseConverter):
    """Ids become part of a stream's name, so the routes accept only harmless ones."""

    regex = "[0-9a-f]{32}"


app = Flask(__name__)
app.url_map.converters["id"] = IdConverter
app.config["MAX_CONTENT_LENGTH"] = 100_000


@app.post("/sessions/<id:session>/turns")
def ask(session: str) -> ResponseReturnValue:
    question = request.json.get("question", "") if isinstance(request.json, dict) else ""
    if not isinstance(question, str) or not question.strip():
        abort(422, "Send a question.")
    turn = uuid4().hex
    name = reply_name(session, turn)
    weir.replies.reserve(name, start_timeout_seconds=600)
    if not open_turn(session, turn, question):
        weir.delete(name)
        abort(409, "The last reply has not ended.")
    answer(session, turn)
    return "", 202


@app.get("/sessions/<id:session>/turns/<id:turn>/reply")
def resume(session: str, turn: str) -> ResponseReturnValue:
    last_event_id = request.headers.get("Last-Event-ID")
    response = weir.replies.resume(reply_name(session, turn), last_event_id=last_event_id)
    return Response(response.body, response.status, response.headers)


@app.delete("/sessions/<id:session>/turns/<id:turn>/reply")
def stop(session: str, turn: str) -> ResponseReturnValue:
    weir.replies.stop(reply_name(session, turn))
    return "", 204


@app.get("/sessions/<id:session>/turns")
def turns(session: str) -> ResponseReturnValue:
    return jsonify(load_turns(session))


@app.get("/sessions/<id:session>")
def page(session: str) -> ResponseReturnValue:
    return send_file("static/page.html")


@app.get("/style.css")
def style() -> ResponseReturnValue:
    return send_file("../style.css")


@app.get("/weir-page.js")
def page_client() -> ResponseReturnValue:
    return send_file("../node_modules/weir-client/dist/weir-page.js")


@app.get("/")
def new_session() -> ResponseReturnValue:
    return redirect(f"/sessions/{uuid4().hex}")
