"""Runs a tool with the arguments that its approval has shown. Each validation can give others, as by a default."""

from __future__ import annotations

import copy
import dataclasses
from typing import Any

import pydantic
from pydantic_ai import RunContext, ToolFailed, messages
from pydantic_ai.capabilities import AbstractCapability, CapabilityOrdering
from pydantic_core import to_jsonable_python

from ..._calls.payload import Value
from .resumption import Progress, question_id


@dataclasses.dataclass
class ApprovedArguments(AbstractCapability[Any]):  # type: ignore[misc]
    progress: Progress

    def get_ordering(self) -> CapabilityOrdering:
        """The program's own hooks get the approved arguments."""
        return CapabilityOrdering(position="outermost")

    async def wrap_tool_execute(
        self, ctx: RunContext[Any], *, call: messages.ToolCallPart, tool_def: Value, args: Value, handler: Value
    ) -> Value:
        shown = self.progress.shown.get(question_id("approval", call))
        if shown is not None and call.tool_call_id not in self.progress.outcomes:
            try:
                args = _restore(args, shown)
            except (LookupError, TypeError, ValueError, pydantic.PydanticUserError) as error:
                text = "The tool has not run, as its arguments differ from the approved ones. Give every argument."
                raise ToolFailed(text) from error
        return await handler(args)


def _as_json(value: Value) -> Value:
    return to_jsonable_python(value, serialize_unknown=True, bytes_mode="base64")


def _restore(value: Value, shown: Value) -> Value:
    """Replaces only the parts that differ, as JSON loses types and masks secrets. Raises if that is impossible."""
    present = _as_json(value)
    if present == shown:
        return value
    if isinstance(value, set | frozenset) and sorted(present, key=repr) == sorted(shown, key=repr):
        return value
    if isinstance(value, dict | pydantic.BaseModel) or dataclasses.is_dataclass(value):
        return _restore_fields(value, present, shown)
    if type(value) in (list, tuple):
        return type(value)(_restore(*pair) for pair in zip(value, shown, strict=True))
    restored = pydantic.TypeAdapter(type(value)).validate_python(shown)
    if _as_json(restored) != shown:
        raise ValueError("the value has another form in JSON")
    return restored


def _restore_fields(value: Value, present: Value, shown: Value) -> Value:
    if set(present) != set(shown):
        raise ValueError("the value has other fields")
    restored = copy.copy(value)
    fields = restored if isinstance(restored, dict) else vars(restored)
    names = {one.serialization_alias: name for name, one in getattr(type(value), "model_fields", {}).items()}
    for key in present:
        if present[key] != shown[key]:
            name = names.get(key, key)
            if _as_json(fields[name]) != present[key]:
                raise ValueError("the field has a serialiser of its own")
            fields[name] = _restore(fields[name], shown[key])
    return restored
