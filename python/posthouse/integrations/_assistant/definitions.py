"""A skill's definition and results as the JSON of MCP. One tenant's record must not break a client's tool list.

A tool's name has at most 48 characters, which leaves space for a client's prefix. A longer name is shortened and
ends in a hash. A description is truncated after 2,000 characters, and invisible characters are escaped. A schema
above 16 KiB or 48 levels is left out, and the tool then accepts the request as the argument ``input``. No tool is
marked as read-only, so an assistant that asks for permission before using tools with effects asks for every skill.

A tool returns its result both as text and as the structured content ``{"result": ...}``. If the result is too long
or does not fit the skill's output schema, the structured content is ``{"text": ...}``."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import urllib.parse
from typing import Any

from ..._calls.payload import Value
from ..._calls.request_check import InvalidRequest, RequestCheck
from ...catalogue import FoundSkill
from ...file import FILE_TYPE, File
from .._toolkit.channel_tools import one_line
from .._toolkit.file_arguments import with_files
from .._toolkit.results import PICTURE_TYPES, TEXT_CHARACTERS, result_text
from .._toolkit.skill_tools import TEXT_STREAM_TAG, SkillTool, tool_name
from .._toolkit.tool_schemas import subschemas, wrap

Json = dict[str, Any]

# A client puts a prefix such as `mcp__posthouse__` before a name, and providers accept 64 characters in all.
NAME_LENGTH = 48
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
    # A file arrives as a content block, so no structured content could fit its schema.
    if not _compile(of_result) or FILE_TYPE in json.dumps(of_result):
        return None
    schema = wrap(of_result, "result")
    del schema["required"]
    schema["properties"] |= {name: {"type": "string"} for name in ("handle", "text")}
    for part in subschemas(schema):
        # Validators disagree on these keywords, and a pattern can backtrack for hours.
        for keyword in ("format", "multipleOf", "pattern", "patternProperties"):
            part.pop(keyword, None)
    return schema


def text_result(text: str, *, is_error: bool = False) -> Json:
    return {"content": [{"type": "text", "text": text}], "isError": is_error}


def _has_files(value: Value) -> bool:
    return not isinstance(value, str) and result_text(value) != json.dumps(value, ensure_ascii=False)


def _block(file: File) -> Json:
    data = file.to_json()["data"]
    if file.media_type in PICTURE_TYPES or file.media_type.startswith("audio/"):
        return {"type": file.media_type.partition("/")[0], "data": data, "mimeType": file.media_type}
    uri = f"posthouse://file/{urllib.parse.quote(file.name, safe='')}"
    return {"type": "resource", "resource": {"uri": uri, "mimeType": file.media_type, "blob": data}}


class OfferedTool:
    def __init__(self, skill: FoundSkill) -> None:
        self.skill = skill
        self.name = tool_name(skill.name, NAME_LENGTH)
        self._tool = SkillTool.of(
            skill if _compile(skill.input_schema) else dataclasses.replace(skill, input_schema=None)
        )
        self._output_schema = _output_schema(result_schema(skill))
        self._output_check = _compile(self._output_schema)

    def definition(self) -> Json:
        """It has no annotations: a tenant's claim that its tool is read-only must not spare the user's approval."""
        tool = self._tool
        # `request` refuses any argument beside the one that wraps the request.
        closed = {"additionalProperties": False} if tool.is_wrapped and not tool.is_object else {}
        return {
            "name": self.name,
            "title": self.skill.name,
            "description": shorten(tool.description, DESCRIPTION_CHARACTERS),
            "inputSchema": tool.parameters | closed,
            "outputSchema": self._output_schema if self._output_check else None,
        }

    def request(self, arguments: Json) -> Value:
        return self._tool.request(arguments)

    def untyped_request(self, given: Value) -> Value:
        """The request for ``posthouse_start``. Models often quote an object, or leave out an empty one."""
        if self._tool.is_object:
            with contextlib.suppress(ValueError, RecursionError):
                given = json.loads(given) if isinstance(given, str) else {} if given is None else given
        return with_files(given)

    def result(self, value: Value) -> Json:
        shown = self._tool.show(value)
        result = text_result(shown.text)
        result["content"] = [*map(_block, shown.files), *([] if shown.has_only_notes else result["content"])]
        value = value.get("structuredContent", value) if self._tool.has_blocks(value) else self._tool.collect(value)
        # Some clients show a model only the structured content. So that has no base64, and hides no file if it can.
        if self._fits(value) and not _has_files(value):
            result["structuredContent"] = {"result": value}
        elif self._output_check or not shown.files:
            result["structuredContent"] = {"text": shown.text}
        return result

    def _fits(self, value: Value) -> bool:
        if not is_small(value, TEXT_CHARACTERS):
            return False
        try:
            if self._output_check:
                self._output_check.load({"result": value})
        except InvalidRequest:
            return False
        return True
