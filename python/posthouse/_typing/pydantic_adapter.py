"""The adapter for pydantic 2, which is imported only when a program uses one of its types or constraints."""

from __future__ import annotations

import contextlib
import functools
import importlib
import itertools
import json
from typing import Any, Literal, get_args, get_origin

from ..file import File, json_default
from .aliases import Aliases
from .parts import find
from .shapes import Definitions, Memo, Mismatch, Schema, Shape, Value

# What pydantic writes in place of a secret.
_MASK = "**********"


def owns(cls: object) -> bool:
    """Whether this is a model, a dataclass of pydantic, or a type such as ``AnyUrl``."""
    marks = ("__pydantic_serializer__", "__get_pydantic_core_schema__")
    return isinstance(cls, type) and any(hasattr(cls, mark) for mark in marks) and not issubclass(cls, File)


def is_constraint(metadata: object) -> bool:
    """Whether this argument of ``Annotated`` is meant for pydantic."""
    package = type(metadata).__module__.partition(".")[0]
    return package in ("pydantic", "annotated_types") or hasattr(metadata, "__get_pydantic_core_schema__")


def _make_adapter(annotation: object) -> Value:
    try:
        adapter_class = importlib.import_module("pydantic").TypeAdapter
    except (ImportError, AttributeError):
        raise TypeError(f"{annotation!r} requires pydantic 2") from None
    return adapter_class(annotation)


_cached_adapter = functools.lru_cache(256)(_make_adapter)


def dump(value: Value) -> object:
    """Raises ``Mismatch``."""
    try:
        return _cached_adapter(value.__class__).dump_python(value, mode="json", by_alias=True)
    except ValueError as error:
        steps = None
        # The value may contain itself.
        with contextlib.suppress(RecursionError):
            steps = find(value, _has_no_json)
        raise Mismatch(str(error), steps or ()) from error


def _has_no_json(value: Value) -> bool:
    try:
        importlib.import_module("pydantic_core").to_json(value)
    except ValueError:
        return True
    return False


def _is_broken_text(value: Value) -> bool:
    return isinstance(value, str) and _has_no_json(value)


def _is_masked(value: Value) -> bool:
    return hasattr(value, "get_secret_value") and value.get_secret_value() in (_MASK, _MASK.encode())


class Model(Shape):
    """A type that pydantic validates, by the type's own configuration."""

    def __init__(self, annotation: Value, is_result: bool, local_names: dict[str, Any]) -> None:
        if isinstance(annotation, type) and hasattr(annotation, "model_rebuild"):
            # This completes a model that names a class which was defined after it, or raises NameError.
            annotation.model_rebuild(_types_namespace=local_names)
        self._adapter = _make_adapter(annotation)
        self._error_class = importlib.import_module("pydantic").ValidationError
        self._mode = "serialization" if is_result else "validation"
        fields = getattr(annotation, "model_fields", {})
        self.core_schema = dict(self._adapter.core_schema)
        self.aliases = Aliases(self.core_schema, is_result)
        self._keys = self.aliases.known_keys()
        self._tags = {
            field.alias or name: get_args(field.annotation)
            for name, field in fields.items()
            if get_origin(field.annotation) is Literal
        }

    def distance(self, value: Value) -> int | None:
        if not isinstance(value, dict):
            return 1
        has_wrong_tag = any(key in value and value[key] not in options for key, options in self._tags.items())
        return len(value.keys() - self._keys) + (len(value) if has_wrong_tag else 0)

    def load(self, value: Value, memo: Memo) -> Value:
        return self.validate(value, refuses_masks=True)

    def validate(self, value: Value, refuses_masks: bool = False) -> Value:
        """Raises ``Mismatch``."""
        value = self.aliases.apply(value)
        try:
            text = json.dumps(value, default=json_default)
        except TypeError:
            raise Mismatch("expected JSON, not bytes") from None
        try:
            # A strict model accepts the text of a time or a UUID only from JSON.
            loaded = self._adapter.validate_json(text)
        except self._error_class as error:
            first = error.errors()[0]
            steps = _path_in(value, first["loc"], first["type"] == "missing")
            if first["type"] == "json_invalid" and not steps:
                # pydantic does not locate a lone surrogate.
                steps = find(value, _is_broken_text) or ()
            raise Mismatch(first["msg"], steps) from None
        if refuses_masks and _MASK in text and (masked := find(loaded, _is_masked)) is not None:
            raise Mismatch("the secret was sent as asterisks; a field_serializer can send its value", masked)
        return loaded

    def schema(self, definitions: Definitions) -> Schema:
        # Two modules may each have a class of one name.
        prefixes = itertools.chain([""], (f"{number}." for number in itertools.count(2)))
        while True:
            prefix = next(prefixes)
            schema: Schema = self._adapter.json_schema(mode=self._mode, ref_template=f"#/$defs/{prefix}{{model}}")
            if definitions.merge({prefix + name: one for name, one in schema.pop("$defs", {}).items()}):
                return schema


def _path_in(value: Value, location: tuple[str | int, ...], is_missing: bool) -> tuple[str | int, ...]:
    """An error's location without the labels of union members, which are no fields of the value."""
    path = []
    for number, step in enumerate(location, 1):
        is_index = isinstance(value, list) and isinstance(step, int) and step < len(value)
        if is_index or (isinstance(value, dict) and step in value):
            value = value[step]
            path.append(step)
        elif is_missing and number == len(location):
            path.append(step)
    return tuple(path)
