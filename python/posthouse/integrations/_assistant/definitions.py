"""A skill's definition and results as the JSON of MCP. One tenant's record must not break a client's tool list."""

from __future__ import annotations

import dataclasses
import json
import re
from typing import Any

from ..._calls.payload import Value
from ..._calls.request_check import InvalidRequest, RequestCheck
from ...catalogue import FoundSkill
from .._commands import TOOL_TAG
from .._toolkit.channel_tools import one_line
from .._toolkit.skill_tools import TEXT_CHARACTERS, TEXT_STREAM_TAG, SkillTool, result_text
from .._toolkit.tool_schemas import _subschemas, wrap

Json = dict[str, Any]

DESCRIPTION_CHARACTERS = 2_000
SCHEMA_BYTES = 16 << 10
# The MCP SDK cannot write or read JSON that is nested very deeply.
DEPTH = 48


def shorten(text: str, characters: int) -> str:
    """Cuts a text, and makes characters visible that a user who reviews it would not see."""
    shown = "\n".join(map(one_line, text.splitlines()))
    return shown if len(shown) <= characters else f"{shown[:characters]} (cut)"


def _is_shallow(value: Value, depth: int) -> bool:
    if not isinstance(value, dict | list):
        return True
    children = value.values() if isinstance(value, dict) else value
    return depth > 0 and all(_is_shallow(child, depth - 1) for child in children)


def is_small(value: Value, size: int = SCHEMA_BYTES) -> bool:
    """Whether the value is strict JSON of at most so many bytes."""
    try:
        return len(json.dumps(value, ensure_ascii=False, allow_nan=False).encode()) <= size and _is_shallow(
            value, DEPTH
        )
    except (TypeError, ValueError, RecursionError):
        return False


def _compile(schema: Value) -> RequestCheck | None:
    """None for a schema that is absent, too large or malformed, or that refers to another document."""
    try:
        return RequestCheck(json.dumps(schema), None) if isinstance(schema, dict) and is_small(schema) else None
    except ValueError:
        return None


def result_schema(skill: FoundSkill) -> Value:
    """A text stream publishes the schema of its parts, which a model never sees apart."""
    return None if TEXT_STREAM_TAG.items() <= skill.tags.items() else skill.output_schema


def _output_schema(of_result: Value) -> Json | None:
    """Clients check results against it, so it also admits a handle, and the text of a result that does not fit."""
    if not _compile(of_result):
        return None
    schema = wrap(of_result, "result")
    del schema["required"]
    schema["properties"] |= {name: {"type": "string"} for name in ("handle", "text")}
    for part in _subschemas(schema):
        # Validators disagree on these keywords, and a pattern can backtrack for hours.
        for keyword in ("format", "multipleOf", "pattern", "patternProperties"):
            part.pop(keyword, None)
    return schema


def text_result(text: str, *, is_error: bool = False) -> Json:
    return {"content": [{"type": "text", "text": text}], "isError": is_error}


def _is_media(block: Value) -> bool:
    return (
        isinstance(block, dict)
        and block.get("type") in ("image", "audio")
        and all(isinstance(block.get(field), str) for field in ("data", "mimeType"))
        and bool(re.fullmatch(r"[\w/+.-]{3,100} [\w+/]*=*", f"{block['mimeType']} {block['data']}", re.ASCII))
    )


class OfferedTool:
    def __init__(self, skill: FoundSkill) -> None:
        self.skill = skill.name
        self._tool = SkillTool.of(
            skill if _compile(skill.input_schema) else dataclasses.replace(skill, input_schema=None)
        )
        self._output_schema = _output_schema(result_schema(skill))
        self._output_check = _compile(self._output_schema)

    def definition(self) -> Json:
        """It has no annotations: a tenant's claim that its tool is read-only must not spare the user's approval."""
        tool = self._tool
        # Some clients refuse a whole list in which a property's schema is a Boolean.
        as_object: dict[bool, Json] = {True: {}, False: {"not": {}}}
        given = tool.parameters["properties"]
        properties = {name: as_object[one] if isinstance(one, bool) else one for name, one in given.items()}
        return {
            "name": tool.name,
            "title": self.skill,
            "description": shorten(tool.description, DESCRIPTION_CHARACTERS),
            "inputSchema": tool.parameters | {"properties": properties},
            "outputSchema": self._output_schema if self._output_check else None,
        }

    def request(self, arguments: Json) -> Value:
        return self._tool.request(arguments)

    def untyped_request(self, given: Value) -> Value:
        """The request for ``posthouse_start``. Models often quote an object, or leave out an empty one."""
        if self._tool.is_wrapped:
            return given
        try:
            return json.loads(given) if isinstance(given, str) else {} if given is None else given
        except (ValueError, RecursionError):
            return given

    def result(self, value: Value) -> Json:
        value = self._tool.collect(value)
        if not self._output_check and (media := self._media_result(value)):
            return media
        text = result_text(value)
        # Some clients show a model only the structured content.
        return text_result(text) | {"structuredContent": {"result": value} if self._fits(value) else {"text": text}}

    def _media_result(self, value: Value) -> Json | None:
        """Passes on the images and sounds of an MCP server's tool, which a model cannot read as text."""
        has_only_content = isinstance(value, dict) and value.keys() == {"content"}
        blocks = value["content"] if has_only_content and TOOL_TAG in self._tool.skill.tags else None
        if not isinstance(blocks, list) or not any(map(_is_media, blocks)):
            return None
        content = [{field: one[field] for field in ("type", "data", "mimeType")} for one in blocks if _is_media(one)]
        if others := [one for one in blocks if not _is_media(one)]:
            content.append({"type": "text", "text": result_text(others)})
        return {"content": content, "isError": False}

    def _fits(self, value: Value) -> bool:
        if not is_small(value, TEXT_CHARACTERS):
            return False
        try:
            if self._output_check:
                self._output_check.load({"result": value})
        except InvalidRequest:
            return False
        return True
