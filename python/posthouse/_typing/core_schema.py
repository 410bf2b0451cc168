"""Reads pydantic's core schemas, the trees of dicts that ``pydantic_core.core_schema`` documents."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from .shapes import Value

Node = dict[str, Any]

RECORDS = ("model-fields", "dataclass-args", "typed-dict")
CLASSES = ("model", "dataclass")
UNIONS = ("union", "tagged-union")
# The keys under which a node has the one node that reads the same JSON.
WRAPPED = ("schema", "json_schema", "lax_schema")
_CHILDREN = (
    *WRAPPED,
    *("items_schema", "keys_schema", "values_schema", "extras_schema", "arguments_schema"),
    *("fields", "choices", "steps", "definitions"),
)


def nodes_in(content: Value) -> list[Node]:
    """The nodes under one key, which has a node, a list of them, or a dict of them."""
    if isinstance(content, dict):
        content = [content] if isinstance(content.get("type"), str) else content.values()
    # A member of a union may come with a label.
    unlabelled = [one[0] if isinstance(one, tuple) else one for one in content or ()]
    return [one for one in unlabelled if isinstance(one, dict)]


def walk(node: Node, stops_at: tuple[str, ...] = ()) -> Iterator[Node]:
    """The node and all below it, without nodes of the types ``stops_at``. References are not followed."""
    if node.get("type") not in stops_at:
        yield node
        for key in _CHILDREN:
            for child in nodes_in(node.get(key)):
                yield from walk(child, stops_at)


def fields_of(record: Node) -> dict[str, Node]:
    fields = record["fields"]
    return fields if isinstance(fields, dict) else {field["name"]: field for field in fields}


def has_own_output(node: Node) -> bool:
    """Whether the program excludes this node or gives it a serializer. pydantic's own serializers do not count."""
    if node.get("serialization_exclude") or node.get("serialization_exclude_if"):
        return True
    serialization = node.get("serialization", {})
    if serialization.get("type") == "any":
        # This is SerializeAsAny.
        return True
    function = serialization.get("function")
    return function is not None and not str(getattr(function, "__module__", "")).startswith("pydantic.")


def fields_with_own_output(root: Node) -> dict[type, set[str]]:
    """For each class in the schema, the fields that the program excludes or writes with a serializer."""
    found = {}
    for node in walk(root):
        if node.get("type") in CLASSES:
            if node.get("root_model"):
                fields = {"root": node["schema"]}
            else:
                fields = next((fields_of(one) for one in walk(node) if one.get("type") in RECORDS), {})
            found[node["cls"]] = {
                name for name, field in fields.items() if any(map(has_own_output, [node, *walk(field, CLASSES)]))
            }
    return found
