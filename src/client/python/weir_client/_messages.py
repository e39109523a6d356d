"""The messages of a JSON stream are its values. Those of a text stream are `str`, and those of any other `bytes`."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import fields, is_dataclass
from datetime import date, time
from decimal import Decimal
from enum import Enum
from typing import Any, Literal, TypeVar, cast
from uuid import UUID

T = TypeVar("T")

JSON_TYPE = "application/json"

Format = Literal["json", "text", "bytes"]


def format_of(content_type: str) -> Format:
    media_type = content_type.partition(";")[0].strip().lower()
    if media_type == JSON_TYPE:
        return "json"
    return "text" if media_type.startswith("text/") else "bytes"


def to_plain(value: object) -> object:
    """The JSON of a Pydantic model, and any other value as it is."""
    if not hasattr(value, "model_dump"):
        return value
    plain = value.model_dump(mode="json", by_alias=True, exclude_none=True)
    return with_given_nulls(plain, value.model_dump(mode="json", by_alias=True, exclude_unset=True))


def with_given_nulls(plain: object, given: object) -> object:
    """Puts back each `None` that was set explicitly. One that is only a field's default stays out."""
    if isinstance(plain, dict) and isinstance(given, dict):
        return plain | {name: with_given_nulls(plain.get(name), value) for name, value in given.items()}
    if isinstance(plain, list) and isinstance(given, list) and len(plain) == len(given):
        return list(map(with_given_nulls, plain, given))
    return plain


def json_value(value: object) -> object:
    """What stands for a value whose type the module `json` does not know."""
    if hasattr(value, "model_dump"):
        return to_plain(value)
    if is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in fields(value)}
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID | Decimal):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    # NumPy's numbers and arrays.
    if hasattr(value, "tolist") and not isinstance(value, memoryview):
        return value.tolist()
    raise TypeError(f"a value of the type {type(value).__name__} cannot be stored as JSON")


ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=json_value)


def to_json(value: object) -> str:
    try:
        return ENCODER.encode(value)
    except ValueError:
        # NaN and the infinities become `null`, as they do in JavaScript.
        return ENCODER.encode(json.loads(json.dumps(value, default=json_value), parse_constant=lambda _: None))


class Json(bytes):
    """A value that is encoded already."""


def encode_json(value: object) -> bytes:
    if isinstance(value, Json):
        return value
    # A model may return half of a surrogate pair, which stays an escape.
    return to_json(value).encode(errors="backslashreplace")


class Encoder:
    """Encodes consecutive messages. If a string ends in the first half of a surrogate pair, that half waits for the next one."""

    def __init__(self, format: Format) -> None:
        self._format = format
        self._half = ""

    def encode(self, message: object) -> bytes:
        if self._format == "json":
            return encode_json(message)
        if isinstance(message, str):
            return self._encode_text(self._half + message)
        if isinstance(message, bytes | bytearray | memoryview):
            return self.finish() + bytes(message)
        raise TypeError("a message of this stream must be str or bytes, as its type is not application/json")

    def finish(self) -> bytes:
        """Returns a replacement character if a half is waiting, and otherwise no bytes."""
        half, self._half = self._half, ""
        return utf8(half)

    def _encode_text(self, text: str) -> bytes:
        self._half = text[-1] if "\ud800" <= text[-1:] <= "\udbff" else ""
        return utf8(text.removesuffix(self._half))


def utf8(text: str) -> bytes:
    """Joins the halves of surrogate pairs, and replaces those that have no other."""
    try:
        return text.encode()
    except UnicodeEncodeError:
        return text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace").encode()


def join(format: Format, messages: Sequence[bytes]) -> bytes:
    """The body of an append, which is empty without messages."""
    if format == "json" and messages:
        return b"[" + b",".join(messages) + b"]"
    return b"".join(messages)


def body_of(format: Format, messages: Sequence[object]) -> bytes:
    if not isinstance(messages, list | tuple):
        raise TypeError("messages must be a list")
    encoder = Encoder(format)
    encoded = [encoder.encode(message) for message in messages]
    return join(format, encoded) + encoder.finish()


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
