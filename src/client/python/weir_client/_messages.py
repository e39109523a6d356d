"""The messages of a JSON stream are its values. Those of a text stream are `str`, and those of any other `bytes`."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import fields
from typing import Any, Literal, TypeVar, cast

T = TypeVar("T")

JSON_TYPE = "application/json"
ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))

Format = Literal["json", "text", "bytes"]


def format_of(content_type: str) -> Format:
    media_type = content_type.partition(";")[0].strip().lower()
    if media_type == JSON_TYPE:
        return "json"
    return "text" if media_type.startswith("text/") else "bytes"


def encode(format: Format, message: object) -> bytes:
    if format == "json":
        # A model may return half of a surrogate pair, which stays an escape.
        text = ENCODER.encode(message)
        return text.encode(errors="backslashreplace")
    if isinstance(message, str):
        return message.encode()
    if isinstance(message, bytes | bytearray | memoryview):
        return bytes(message)
    raise TypeError("a message of this stream must be str or bytes, as its type is not application/json")


def join(format: Format, messages: Sequence[bytes]) -> bytes:
    """The body of an append, which is empty without messages."""
    if format == "json" and messages:
        return b"[" + b",".join(messages) + b"]"
    return b"".join(messages)


def body_of(format: Format, messages: Sequence[object]) -> bytes:
    if not isinstance(messages, list | tuple):
        raise TypeError("messages must be a list")
    return join(format, [encode(format, message) for message in messages])


def decode(format: Format, bodies: Sequence[bytes]) -> list[Any]:
    """The messages in consecutive bodies of reads."""
    if format == "json":
        return [message for body in bodies for message in json.loads(body)]
    data = b"".join(bodies)
    if not data:
        return []
    return [data.decode(errors="replace") if format == "text" else data]


def from_json(kind: type[T], values: Mapping[str, object]) -> T:
    """Makes a dataclass of an object in a response. A newer node may send further fields."""
    known = {field.name for field in fields(cast(Any, kind))}
    return kind(**{name: value for name, value in values.items() if name in known})
