"""Converts between a call's values and the parts of AgentAnycast's protobuf messages."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from .._calls.payload import Value
from .._typing.json_values import to_json

# A message of Protocol Buffers.
Message = Any

# `agentanycast` 0.7.3 empties the data parts that it receives, so JSON is sent as text with this key in its metadata.
_IS_JSON = "posthouse.json"
# The daemon puts a data part's JSON under this key if a `Struct` cannot hold it exactly.
_EXACT_DATA = "a2a.data"
_LARGEST_EXACT_INTEGER = 2**53


def parts_of(value: Value) -> list[dict[str, Any]]:
    """The parts as the SDK's ``Part.from_dict`` reads them. A stream with bytes has no JSON, so it has several."""
    if isinstance(value, list) and any(isinstance(one, bytes) for one in value):
        return [part for one in value for part in parts_of(one)]
    if isinstance(value, str | bytes):
        return [{"text" if isinstance(value, str) else "raw": value}]
    return [{"text": to_json(value), "media_type": "application/json", "metadata": {_IS_JSON: "true"}}]


def artifact_of(result: Value) -> dict[str, Any]:
    """The fields of a protobuf ``Artifact``."""
    parts = parts_of(result)
    for part in parts:
        if "raw" in part:
            part["raw_part"] = {"data": part.pop("raw")}
        else:
            part["text_part"] = {"text": part.pop("text")}
    return {"name": "result", "parts": parts}


def value_of(parts: Sequence[Message], *, is_request: bool) -> Value:
    """The content of the only part, else the list of the parts. Raises ``ValueError`` for a part that is unreadable.

    A request's only part also arrives in a list if it has metadata or a media type."""
    read = [_read(part) for part in parts]
    if len(read) == 1 and not (is_request and read[0].keys() & {"metadata", "media_type"}):
        for kind in ("text", "data", "raw"):
            if kind in read[0]:
                return read[0][kind]
    return [part | {"raw": part["raw"].hex()} if "raw" in part else part for part in read]


def _read(part: Message) -> dict[str, Any]:
    metadata = dict(part.metadata)
    content: dict[str, Any]
    match part.WhichOneof("content"):
        case "text_part":
            text = part.text_part.text
            content = {"data": json.loads(text)} if metadata.pop(_IS_JSON, None) else {"text": text}
        case "data_part":
            content = {"data": _data(part.data_part.data, metadata.pop(_EXACT_DATA, None))}
        case "url_part":
            content = {"url": part.url_part.url}
        case "raw_part":
            content = {"raw": part.raw_part.data}
        case _:
            raise ValueError("a part has no content: agentanycast 0.7.3 drops a part's data, so send JSON as text")
    is_type_implied = "data" in content and part.media_type == "application/json"
    details = {
        "filename": part.url_part.filename or part.raw_part.filename,
        "media_type": "" if is_type_implied else part.media_type,
        "metadata": metadata,
    }
    return content | {name: one for name, one in details.items() if one}


def _data(struct: Message, exact: str | None) -> Value:
    held = {name: _plain(one) for name, one in struct.fields.items()}
    if exact is None:
        return held
    # An agent may have changed the `Struct` and left the metadata.
    expected = json.loads(exact, parse_int=lambda text: text if abs(int(text)) > _LARGEST_EXACT_INTEGER else int(text))
    return json.loads(exact) if held == (expected if isinstance(expected, dict) else {"value": expected}) else held


def _plain(value: Message) -> Value:
    match kind := value.WhichOneof("kind"):
        case "struct_value":
            return _data(value.struct_value, None)
        case "list_value":
            return [_plain(one) for one in value.list_value.values]
        case "number_value":
            number = value.number_value
            return int(number) if number.is_integer() and abs(number) <= _LARGEST_EXACT_INTEGER else number
        case "string_value" | "bool_value":
            return getattr(value, kind)
    return None
