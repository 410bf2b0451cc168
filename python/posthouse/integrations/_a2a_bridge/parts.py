"""Converts between the parts of A2A and the values of calls."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterable

from a2a import types
from google.protobuf.json_format import MessageToDict, ParseDict

from ..._calls.payload import Value
from ...file import File
from .wire import Message

# These keys in the metadata of a question's message have the schema of the answer, and the question's id.
SCHEMA = "posthouse.schema"
QUESTION = "posthouse.question"
# Google's ADK sets this key in the metadata of the parts that its user has written.
_USERS_OWN = "is_user_input"
# A data part has only doubles, which hold every integer up to this one.
_EXACT = 2**53


def to_parts(value: Value) -> list[Message]:
    """A file inside JSON leaves its name and media type there, and follows as a part of its own."""
    if isinstance(value, str):
        return [types.Part(text=value)]
    if isinstance(value, bytes):
        value = File(value)
    if isinstance(value, File):
        return [types.Part(raw=value.data, filename=value.name, media_type=value.media_type)]
    if isinstance(value, list) and {type(one) for one in value} - {str} in ({File}, {bytes}, {File, bytes}):
        return [part for one in value for part in to_parts(one)]
    files: list[Message] = []

    def extract(given: File | bytes) -> Value:
        file = given if isinstance(given, File) else File(given)
        files.extend(to_parts(file))
        return {"name": file.name, "media_type": file.media_type}

    data = json.loads(json.dumps(value, default=extract), parse_int=_exact)
    return [ParseDict({"data": data}, types.Part()), *files]


def _exact(digits: str) -> int | str:
    """An integer that a double would round becomes text, as in ProtoJSON."""
    return int(digits) if abs(int(digits)) <= _EXACT else digits


def _number(digits: str) -> int | float:
    number = float(digits)
    return int(number) if number.is_integer() and abs(number) <= _EXACT else number


def json_of(data: Message) -> Value:
    """A ``Struct`` or a ``Value``, with whole numbers as integers."""
    return json.loads(json.dumps(MessageToDict(data)), parse_float=_number)


def values_of(parts: Iterable[Message], separator: str = "\n") -> list[Value]:
    """Adjacent texts become one. A URL is never fetched."""
    values: list[Value] = []
    for is_text, run in itertools.groupby(parts, lambda part: part.HasField("text")):
        if is_text:
            values.append(separator.join(part.text for part in run))
        else:
            values.extend(map(_value_of, run))
    return values


def _value_of(part: Message) -> Value:
    if part.HasField("raw"):
        return File(part.raw, part.filename, part.media_type)
    if part.HasField("url"):
        return {"url": part.url, "name": part.filename, "media_type": part.media_type}
    return json_of(part.data)


def answer_in(message: Message) -> Value:
    """Google's ADK adds a transcript of its own agents to the user's words, and that is no part of an answer."""
    own = [part for part in message.parts if json_of(part.metadata).get(_USERS_OWN) is True]
    return one_value(values_of(own or message.parts))


def one_value(values: list[Value]) -> Value:
    return values[0] if len(values) == 1 else values or None
