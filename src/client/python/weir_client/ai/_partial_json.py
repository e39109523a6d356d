"""Parses the beginning of a JSON text, as the AI SDK does with a tool's input while that streams."""

import json
import re

# A string, which may lack its end; a number or a literal; or punctuation.
TOKEN = re.compile(r'(?P<string>"(?:[^"\\]|\\u[0-9a-fA-F]{4}|\\[^u])*+)(?P<quote>")?|[\w.+-]+|\S')
NUMBER = re.compile(r"-?\d+(\.\d+)?([eE][+-]?\d+)?")
CLOSERS = {"{": "}", "[": "]"}


def parse_partial(text: str) -> object:
    """Raises `ValueError` unless the text begins a value."""
    closers: list[str] = []
    # The text is usable up to `end`, where `last` follows.
    end = 0
    last = ""
    previous = ""
    for token in TOKEN.finditer(text):
        is_key = closers[-1:] == ["}"] and previous != ":"
        previous = token[0]
        if token[0] in CLOSERS:
            closers.append(CLOSERS[token[0]])
            end, last = token.end(), ""
        elif closers[-1:] == [token[0]]:
            closers.pop()
            end, last = token.end(), ""
        elif not is_key and (value := completed(token)):
            end, last = token.start(), value
        if not closers or (token["string"] and not token["quote"]):
            break
    return json.loads(text[:end] + last + "".join(reversed(closers)))


def completed(token: re.Match[str]) -> str | None:
    """The string, number or literal that a token begins."""
    if token["string"]:
        return token["string"] + '"'
    if number := NUMBER.match(token[0]):
        return number[0]
    return next((literal for literal in ("true", "false", "null") if literal.startswith(token[0])), None)
