"""Rewrites valid JSON Schema that a model's provider refuses. One such tool fails each request that lists it.

A model's provider refuses a whole request if it refuses one tool's schema. So the server, like the adapters for
frameworks, rewrites some forms. The worker still checks requests against the skill's own schema.

- A request that is no object, is a union, or has a name such as ``filter[id]`` becomes the one argument ``input``.
- An array or a tuple without ``items`` gets them, and the forms of older drafts become those of 2020-12.
- A required property that is not defined admits any value, and ``enum``, ``const`` and ``properties`` get their
  ``type``.

Keywords that only one provider lacks, such as ``$ref``, are left for that provider's client to convert."""

from __future__ import annotations

import copy
import re

from .tool_schemas import Schema, subschemas

_TYPE_NAMES = {str: "string", bool: "boolean", int: "integer", float: "number"}


def has_legal_names(parameters: Schema) -> bool:
    """Whether Anthropic accepts the names of the arguments."""
    names = parameters["properties"] if isinstance(parameters["properties"], dict) else ()
    return all(re.fullmatch(r"[\w.-]{1,64}", name, re.ASCII) for name in names)


def conform(parameters: Schema) -> None:
    """Changes the parameters in place. The worker still checks a request against the skill's own schema."""
    for schema in subschemas(parameters):
        _upgrade_draft(schema)
        kinds = schema["type"] if isinstance(schema.get("type"), list) else [schema.get("type")]
        if "array" in kinds:
            _give_items(schema)
        if "object" in kinds:
            _define_properties(schema)


def _upgrade_draft(schema: Schema) -> None:
    """Anthropic requires draft 2020-12."""
    schema.pop("$schema", None)
    if isinstance(schema.get("items"), list):
        if members := schema.pop("items"):
            schema["prefixItems"] = members
        schema["items"] = schema.pop("additionalItems", True)
    if isinstance(schema.get("$ref"), str):
        schema["$ref"] = re.sub(r"/items/(?=\d+(/|$))", "/prefixItems/", schema["$ref"])
    for bound, exclusive in (("minimum", "exclusiveMinimum"), ("maximum", "exclusiveMaximum")):
        if isinstance(schema.get(exclusive), bool) and schema.pop(exclusive) and bound in schema:
            schema[exclusive] = schema.pop(bound)


def _give_items(schema: Schema) -> None:
    """OpenAI and Gemini require ``items`` as one schema. Gemini sees a tuple's types only there."""
    members = schema["prefixItems"] if isinstance(schema.get("prefixItems"), list) else []
    if not isinstance(schema.get("items"), dict):
        if schema.get("items") is False:
            schema["maxItems"] = len(members)
        schema["items"] = {}
        if members and schema.get("maxItems") == len(members):
            different = copy.deepcopy(list({str(one): one for one in members}.values()))
            # Nested tuples are not repeated, as the schema would double at each level.
            if "items" not in str(different).lower():
                schema["items"] = {"anyOf": different} if len(different) > 1 else different[0]
    schema["items"] = _typed(schema["items"])


def _define_properties(schema: Schema) -> None:
    """Gemini refuses a required property that is not defined."""
    properties = schema.get("properties", {})
    if not isinstance(properties, dict):
        return
    required = schema["required"] if isinstance(schema.get("required"), list) else []
    missing: Schema = {name: {} for name in required if isinstance(name, str) and name not in properties}
    if missing and not properties:
        schema.setdefault("additionalProperties", True)
    if properties or missing:
        schema["properties"] = {name: _typed(one) for name, one in properties.items()} | missing


def _typed(schema: object) -> object:
    """Gemini requires the type beside a keyword for one type. Some MCP clients refuse a Boolean as a schema."""
    if isinstance(schema, bool):
        return {} if schema else {"not": {}}
    if not isinstance(schema, dict) or schema.keys() & {"type", "$ref", "allOf", "anyOf", "oneOf"}:
        return schema
    if "properties" in schema:
        return {"type": "object", **schema}
    if schema.keys() & {"items", "prefixItems"}:
        return {"type": "array", **schema}
    values = schema["enum"] if isinstance(schema.get("enum"), list) else [schema.get("const")]
    kinds = {_TYPE_NAMES.get(type(one)) for one in values}
    return {"type": kinds.pop(), **schema} if len(kinds) == 1 and None not in kinds else schema
