"""Turns any input schema into a tool's parameters, which providers and MCP require to be a plain object."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from typing import Any

Schema = dict[str, Any]

# The one argument of a tool whose request is not an object.
WRAPPER = "input"
# A served agent's input schema has this title. A model is offered only its first choice, the prompt.
CHAT_TITLE = "A prompt or a list of messages"
# The values and the levels of a tool's parameters, once each reference is replaced by its target.
EXPANDED_VALUES = 50_000
EXPANDED_DEPTH = 96

_DEFINITIONS = ("$defs", "definitions")
# Providers refuse these keywords at the top of a tool's parameters.
_NOT_AT_TOP = frozenset({"$ref", "allOf", "anyOf", "const", "enum", "not", "oneOf"})
_SCHEMAS_BY_NAME = frozenset({*_DEFINITIONS, "dependencies", "dependentSchemas", "patternProperties", "properties"})
_DATA = frozenset({"const", "default", "enum", "examples"})
_ANY_REQUEST = {
    "description": "The request: text, or another JSON value if the description asks for one.",
    "anyOf": [
        {"type": "string"},
        {"type": "object", "additionalProperties": True},
        {"type": "array", "items": {}},
        {"type": "number"},
        {"type": "boolean"},
    ],
}


def as_parameters(schema: object) -> tuple[Schema, bool]:
    """The parameters for a skill's input schema or None, and whether they wrap the request in one argument."""
    match schema:
        case {"title": title, "anyOf": [prompt, *_]} if title == CHAT_TITLE:
            schema = prompt
    if not isinstance(schema, dict) or not schema:
        return {"type": "object", "properties": {WRAPPER: copy.deepcopy(_ANY_REQUEST)}}, True
    own = _inline_root(copy.deepcopy(schema))
    if own.get("type") == "null":
        return {"type": "object", "properties": {}}, True
    is_object = own.get("type", "object" if "properties" in own else None) == "object"
    if is_object and not _NOT_AT_TOP & own.keys():
        # Pydantic AI closes an object that does not say that it is open, and the model could then pass nothing.
        free_form = {} if "properties" in own else {"properties": {}, "additionalProperties": True}
        return {"type": "object", **free_form, **own}, False
    return wrap(own, WRAPPER), True


def check_expansion(parameters: Schema) -> None:
    """Raises ``ValueError`` unless LangChain and CrewAI can replace each ``$ref``, which they seek even in data."""
    # A value, its level, and the references that have led to it.
    pending: list[tuple[object, int, tuple[str, ...]]] = [(parameters, 0, ())]
    visited = 0
    while pending:
        value, depth, references = pending.pop()
        visited += 1
        if visited + len(pending) > EXPANDED_VALUES or depth > EXPANDED_DEPTH:
            raise ValueError("it is too large or too deep once its references are replaced")
        if isinstance(value, dict):
            if "$ref" in value and (reference := str(value["$ref"])) not in references:
                pending.append((_target(parameters, reference), depth + 1, (*references, reference)))
            value = list(value.values())
        if isinstance(value, list):
            pending += [(child, depth + 1, references) for child in value]


def _target(root: Schema, reference: str) -> Schema:
    document, *steps = reference.split("/")
    # CrewAI finds only whole definitions.
    is_inside_definition = steps[:1] == ["$defs"] and len(steps) > 2
    target: object = root if document == "#" and not is_inside_definition else None
    for step in steps:
        if isinstance(target, list):
            target = {str(index): item for index, item in enumerate(target)}
        target = target.get(step) if isinstance(target, dict) else None
    if not isinstance(target, dict):
        raise ValueError(f"frameworks cannot follow the reference {reference!r:.100}")
    return target


def wrap(schema: Schema, field: str) -> Schema:
    """The schema of an object whose one field fits this schema."""
    inner, hoisted = _move(schema, f"#/properties/{field}")
    return {"type": "object", "properties": {field: inner}, "required": [field], **hoisted}


def text_stream(result: Schema, field: str) -> Schema:
    """The schema of a list of texts and of an object whose one field is the result."""
    last, hoisted = _move(wrap(result, field), "#/items/anyOf/1")
    return {"type": "array", "items": {"anyOf": [{"type": "string"}, last]}, **hoisted}


def _move(schema: Schema, place: str) -> tuple[Schema, Schema]:
    """The schema for this place in another, and its keywords that stay at the top. References keep their targets."""
    inner = copy.deepcopy(schema)
    for one in subschemas(inner):
        steps = str(one.get("$ref")).split("/")
        if steps[0] == "#" and not (steps[1:] and steps[1] in _DEFINITIONS):
            one["$ref"] = "/".join([place, *steps[1:]])
    return inner, {key: inner.pop(key) for key in ("$schema", "$id", *_DEFINITIONS) if key in inner}


def _inline_root(schema: Schema) -> Schema:
    """The schema of a recursive type is only a reference to its definition."""
    for key in _DEFINITIONS:
        if schema.keys() - {"$schema"} == {"$ref", key} and isinstance(schema[key], dict):
            target = schema[key].get(str(schema["$ref"]).removeprefix(f"#/{key}/"))
            if isinstance(target, dict) and target.get("type") == "object" and key not in target:
                return copy.deepcopy(target) | {name: value for name, value in schema.items() if name != "$ref"}
    return schema


def subschemas(schema: Schema) -> Iterator[Schema]:
    """The schema and those inside it, except for those whose ``$id`` gives their references another base."""
    yield schema
    for key, value in schema.items():
        if key in _SCHEMAS_BY_NAME and isinstance(value, dict):
            children = list(value.values())
        else:
            children = value if isinstance(value, list) else [value]
        for child in children:
            if key not in _DATA and isinstance(child, dict) and str(child.get("$id", "#")).startswith("#"):
                yield from subschemas(child)
