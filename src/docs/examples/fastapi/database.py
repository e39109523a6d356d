"""Stands for your database. A turn is a question, the name of its reply's stream, and the reply once that has ended."""

import json
import sqlite3
from pathlib import Path

connection = sqlite3.connect(Path(__file__).with_name("chats.db"), timeout=10, isolation_level=None)
connection.row_factory = sqlite3.Row
connection.executescript("""
    CREATE TABLE IF NOT EXISTS turns (
        id INTEGER PRIMARY KEY, chat TEXT, name TEXT UNIQUE, question TEXT, reply TEXT, stored INTEGER DEFAULT 1
    );
    CREATE INDEX IF NOT EXISTS turns_by_chat ON turns (chat)""")


def _turns(chat: str) -> list[sqlite3.Row]:
    return connection.execute("SELECT * FROM turns WHERE chat = ? ORDER BY id", [chat]).fetchall()


def save_question(chat: str, name: str, question: object) -> None:
    connection.execute("INSERT INTO turns (chat, name, question) VALUES (?, ?, ?)", [chat, name, json.dumps(question)])


def save_reply(name: str, reply: object) -> None:
    """Several requests may save the same reply, even after the next question. It keeps its place."""
    connection.execute("UPDATE turns SET reply = ? WHERE name = ?", [json.dumps(reply), name])


def mark_unstored(name: str) -> None:
    """Notes that a reply has no stream."""
    connection.execute("UPDATE turns SET stored = 0 WHERE name = ?", [name])


def load_messages(chat: str) -> list[object]:
    return [json.loads(saved) for turn in _turns(chat) for saved in (turn["question"], turn["reply"]) if saved]


def last_reply_name(chat: str) -> str | None:
    turns = _turns(chat)
    return turns[-1]["name"] if turns and turns[-1]["stored"] else None


def unsaved_reply_names(chat: str) -> list[str]:
    """The replies before the last turn that nobody has saved."""
    return [turn["name"] for turn in _turns(chat)[:-1] if turn["stored"] and not turn["reply"]]
