"""Encoders that read an instance back as its own class, and refuse it if it has changed.

Most classes cannot change, which their types show, and are not read back. If the JSON does not load at all, it is sent:
a receiver that has the class refuses it with the field's name, and another receiver may expect just that JSON."""

from __future__ import annotations

import dataclasses
import functools
import json
import typing
from collections.abc import Callable

from ..file import File, loads
from . import core_schema, pydantic_adapter
from .comparison import Comparison, is_choice, types_in
from .json_values import make_encoder, simplify, simplify_deeply
from .scopes import Scopes
from .shape_builder import ShapeBuilder
from .shapes import Value

# The nodes of a core schema that read what they write.
_STABLE_NODES = {
    *("none", "bool", "int", "float", "str", "date", "time", "datetime", "uuid", "decimal", "enum", "literal"),
    *("list", "tuple", "set", "frozenset", "dict", "nullable", "default", "tagged-union"),
    *("model", "model-fields", "model-field", "definitions", "definition-ref"),
}


@dataclasses.dataclass(frozen=True)
class _Plan:
    """When and how the instances of one class are read back."""

    load: Callable[[Value], Value]
    comparison: Comparison
    may_change: bool
    # The classes that fields name. A field can hold an instance of a subclass once there is one.
    classes: list[type]

    def is_required(self) -> bool:
        return self.may_change or any(map(type.__subclasses__, self.classes))


def _may_change(node: core_schema.Node, is_request: bool) -> bool:
    kind = node.get("type")
    if kind in ("any", "union") or node.get("config", {}).get("extra_fields_behavior") == "allow":
        return True
    runs_code = bool(node.get("post_init") or node.get("custom_init")) or core_schema.has_own_output(node)
    return is_request and (runs_code or kind not in _STABLE_NODES)


def _plan_model(cls: type, is_request: bool) -> _Plan:
    model = pydantic_adapter.Model(cls, not is_request, {})
    nodes = list(core_schema.walk(model.core_schema))
    classes = [node["cls"] for node in nodes if node.get("type") in core_schema.CLASSES]
    if model.core_schema.get("cls") is cls:
        classes.remove(cls)
    may_change = any(_may_change(node, is_request) for node in nodes) or (is_request and model.aliases.is_required)
    skipped = {} if is_request else core_schema.fields_with_own_output(model.core_schema)
    return _Plan(model.validate, Comparison(is_request, skipped), may_change, classes)


def _plan_dataclass(cls: type) -> _Plan:
    scopes = Scopes()
    parts = [part for hint in scopes.field_types(cls).values() for part in types_in(hint)]
    may_change = (
        hasattr(cls, "__post_init__")
        or any(not field.init for field in dataclasses.fields(cls))
        or any(is_choice(part) or pydantic_adapter.is_constraint(part) or typing.is_typeddict(part) for part in parts)
    )
    named = [typing.get_origin(part) or part for part in parts]
    classes = [
        one for one in named if isinstance(one, type) and (dataclasses.is_dataclass(one) or pydantic_adapter.owns(one))
    ]
    shape = ShapeBuilder(scopes, is_result=False).build(cls)
    return _Plan(shape.load_payload, Comparison(True, {}), may_change, classes)


@functools.lru_cache(1024)
def _plan(cls: type, is_request: bool) -> _Plan | None:
    if issubclass(cls, File):
        return None
    try:
        if pydantic_adapter.owns(cls):
            return _plan_model(cls, is_request)
        # The JSON of a dataclass has all its fields, which is enough for a result.
        return _plan_dataclass(cls) if is_request and dataclasses.is_dataclass(cls) else None
    except Exception:
        # An annotation can raise anything. No receiver can name such a class as its type.
        return None


def _simplify_checked(is_request: bool, value: Value) -> object:
    simple = simplify(value)
    plan = _plan(value.__class__, is_request)
    if plan is None or not plan.is_required():
        return simple
    try:
        if pydantic_adapter.owns(type(value)):
            arrived = plan.load(simple)
        else:
            text = RESULT.encode(simplify_deeply(simple, RESULT.default))
            arrived = plan.load(loads(text))
            # The instances inside are compared with this one, and are not read back again.
            simple = json.loads(text)
    except Exception:
        # If the fault is in writing, the outer encoder meets it too, and knows the whole path.
        return simple
    plan.comparison.check(value, arrived)
    return simple


REQUEST = make_encoder(functools.partial(_simplify_checked, True))
# Also for the parts of a result, and for progress.
RESULT = make_encoder(functools.partial(_simplify_checked, False))
ERROR_DATA = make_encoder(RESULT.default, ensure_ascii=False)
