"""Moves a skill's JSON Schema into an OpenAPI document. One skill's schema must not break the whole document."""

from __future__ import annotations

import copy
import re
import urllib.parse

from ...._calls.payload import Value
from ..._assistant.definitions import is_small
from ..._toolkit.tool_schemas import Schema, subschemas

PREFIX = "#/components/schemas/"

# A record's schema has 128 KiB at most, without spaces.
_SCHEMA_BYTES = 256 << 10
_DEFINITIONS = ("$defs", "definitions")
# These keywords give a reference another meaning inside a larger document.
_SCOPING = ("$id", "$anchor", "$dynamicRef", "$dynamicAnchor", "$recursiveRef")


def as_components(schema: Value, name: str) -> dict[str, Value]:
    """The schema under this name, and its definitions beside it, where generators of clients expect them.

    A schema that cannot be moved, such as one that refers to another document, becomes one that admits anything."""
    if not isinstance(schema, dict) or not is_small(schema, _SCHEMA_BYTES):
        return {name: {}}
    root = {key: copy.deepcopy(value) for key, value in schema.items() if key not in ("$schema", "$id")}
    if _has_scopes(root):
        return {name: {}}
    names = _definition_names(root, name)
    for one in subschemas(root):
        if "$ref" in one:
            if (moved := _move(str(one["$ref"]), schema, name, names)) is None:
                return {name: {}}
            one["$ref"] = moved
    definitions = {new: root[key][old] for (key, old), new in names.items()}
    return {name: {key: value for key, value in root.items() if key not in _DEFINITIONS}, **definitions}


def _has_scopes(value: Value) -> bool:
    """Whether any object has such a keyword, or refers to another document. Some tools follow even those in data."""
    if isinstance(value, list):
        return any(map(_has_scopes, value))
    if not isinstance(value, dict):
        return False
    is_external = isinstance(reference := value.get("$ref"), str) and not reference.startswith("#")
    return is_external or any(isinstance(value.get(key), str) for key in _SCOPING) or _has_scopes(list(value.values()))


def _definition_names(root: Schema, name: str) -> dict[tuple[str, str], str]:
    places = [(key, old) for key in _DEFINITIONS if isinstance(root.get(key), dict) for old in root[key]]
    return {
        (key, old): f"{name}.{old if key == '$defs' and re.fullmatch('[A-Za-z][A-Za-z0-9_]*', old) else index}"
        for index, (key, old) in enumerate(places)
    }


def _move(reference: str, root: Schema, name: str, names: dict[tuple[str, str], str]) -> str | None:
    document, *written = reference.split("/")
    steps = [urllib.parse.unquote(one).replace("~1", "/").replace("~0", "~") for one in written]
    target: Value = root if document == "#" else None
    for step in steps:
        if isinstance(target, list):
            target = target[int(step)] if re.fullmatch("[0-9]{1,6}", step) and int(step) < len(target) else None
        else:
            target = target.get(step) if isinstance(target, dict) else None
    if not isinstance(target, dict | bool):
        return None
    if not steps or steps[0] not in _DEFINITIONS:
        return PREFIX + "/".join([name, *written])
    definition = names.get((steps[0], steps[1])) if len(steps) > 1 else None
    return PREFIX + "/".join([definition, *written[2:]]) if definition else None
