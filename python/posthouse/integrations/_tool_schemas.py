"""Turns any input schema into a tool's parameters, which providers and MCP require to be a plain object."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from typing import Any

Schema = dict[str, Any]

# The one argument of a tool whose request is not an object.
WRAPPER = "input"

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
    if not isinstance(schema, dict) or not schema:
        return {"type": "object", "properties": {WRAPPER: copy.deepcopy(_ANY_REQUEST)}}, True
    own = _inline_root(copy.deepcopy(schema))
    if own.get("type") == "null":
        return {"type": "object", "properties": {}}, True
    is_object = own.get("type", "object" if "properties" in own else None) == "object"
    if is_object and not _NOT_AT_TOP & own.keys():
        return {"type": "object", "properties": {}, **own}, False
    return wrap(own, WRAPPER), True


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
    for one in _subschemas(inner):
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


def _subschemas(schema: Schema) -> Iterator[Schema]:
    """The schema and those inside it, except for those whose ``$id`` gives their references another base."""
    yield schema
    for key, value in schema.items():
        if key in _SCHEMAS_BY_NAME and isinstance(value, dict):
            children = list(value.values())
        else:
            children = value if isinstance(value, list) else [value]
        for child in children:
            if key not in _DATA and isinstance(child, dict) and str(child.get("$id", "#")).startswith("#"):
                yield from _subschemas(child)
