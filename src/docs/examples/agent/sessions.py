"""Keeps the sessions. SQLite stands for your database. It has each question, and each reply once that has ended."""

import json
import os
import sqlite3
import ssl
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from weir_client import Reply, Weir

weir = Weir(
    os.environ.get("NODE_URLS", "http://127.0.0.1:4437").split(","),
    token=os.environ.get("WEIR_TOKEN"),
    ssl_context=ssl.create_default_context(cafile=os.environ.get("WEIR_CA")),
)

Event = dict[str, Any]


@dataclass
class Turn:
    id: str
    question: str
    events: list[Event]
    # How the reply has ended. A turn without a state is open.
    state: str | None


def query(sql: str, *values: str) -> list[Any]:
    with closing(sqlite3.connect(Path(__file__).with_name("sessions.db"), timeout=10, isolation_level=None)) as db:
        return db.execute(sql, values).fetchall()


query("CREATE TABLE IF NOT EXISTS turns (number INTEGER PRIMARY KEY, session, id, question, events, state)")
query("CREATE INDEX IF NOT EXISTS turns_by_session ON turns (session)")
query("CREATE UNIQUE INDEX IF NOT EXISTS one_open_turn ON turns (session) WHERE state IS NULL")


def reply_name(session: str, turn: str) -> str:
    return f"replies/{session}/{turn}"


def open_turn(session: str, turn: str, question: str) -> bool:
    """Returns false if the session has an open turn already."""
    save_ended_reply(session)
    try:
        query("INSERT INTO turns (session, id, question, events) VALUES (?, ?, ?, '[]')", session, turn, question)
    except sqlite3.IntegrityError:
        return False
    return True


def load_turns(session: str) -> list[Turn]:
    save_ended_reply(session)
    rows = query("SELECT id, question, events, state FROM turns WHERE session = ? ORDER BY number", session)
    return [Turn(turn, question, json.loads(events), state) for turn, question, events, state in rows]


def save_ended_reply(session: str) -> None:
    """Any process may call it, because a killed worker saves nothing."""
    for (turn,) in query("SELECT id FROM turns WHERE session = ? AND state IS NULL", session):
        # A turn is opened after its stream is reserved, so a missing stream has been deleted or has expired.
        reply = weir.replies.read(reply_name(session, turn)) or Reply(events=[], state="interrupted")
        if reply.state != "streaming":
            update = "UPDATE turns SET events = ?, state = ? WHERE session = ? AND id = ? AND state IS NULL"
            query(update, json.dumps(reply.events), reply.state, session, turn)
