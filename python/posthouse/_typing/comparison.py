"""Finds the field in which a value differs from what its class reads from the value's JSON."""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
import enum
import functools
import math
import types
import typing
from collections.abc import Iterator, Mapping

from . import pydantic_adapter
from .parts import COLLECTIONS, fields_of
from .scopes import Scopes
from .shapes import Mismatch, Value

Steps = tuple[str | int, ...]

_CHANGED = "the value would arrive changed, because its class does not read what it writes"
_UNTYPED = (typing.Any, object, dict, *COLLECTIONS)


def types_in(annotation: Value, aliases: tuple[object, ...] = ()) -> Iterator[Value]:
    """The annotation and its arguments, at any depth. ``aliases`` are those that lead here."""
    yield annotation
    if type(annotation).__name__ == "TypeAliasType" and annotation not in aliases:
        yield from types_in(annotation.__value__, (*aliases, annotation))
    for argument in typing.get_args(annotation):
        yield from types_in(argument, aliases)


def is_choice(annotation: object) -> bool:
    """Whether this is a union of several types besides None."""
    is_union = typing.get_origin(annotation) in (typing.Union, types.UnionType)
    return is_union and sum(one is not type(None) for one in typing.get_args(annotation)) > 1


@functools.lru_cache(1024)
def _union_fields(cls: Value) -> set[str]:
    """The fields in which a value can arrive as the wrong member of a union."""
    hints = {}
    if hasattr(cls, "model_fields"):
        hints = {name: field.annotation for name, field in cls.model_fields.items()}
    else:
        with contextlib.suppress(NameError):
            hints = Scopes().field_types(cls)
    parts = {name: list(types_in(hint)) for name, hint in hints.items()}
    return {name for name in parts if any(map(is_choice, parts[name])) and not any(map(_is_untyped, parts[name]))}


def _is_untyped(annotation: object) -> bool:
    return annotation in _UNTYPED or isinstance(annotation, typing.TypeVar)


def _is_equal(sent: Value, arrived: Value) -> bool:
    if isinstance(sent, datetime.datetime) and isinstance(arrived, datetime.datetime):
        # In the hour that daylight saving time repeats, a time equals none of another zone.
        return sent == arrived or sent.isoformat() == arrived.isoformat()
    try:
        return bool(sent == arrived)
    except Exception:
        # An array of NumPy, for example, gives no answer.
        return True


def _local_fields(value: Value) -> set[str]:
    """The fields that each side fills in by itself: they are no part of the value."""
    if hasattr(value, "model_fields_set"):
        fields = type(value).model_fields
        return {name for name in fields.keys() - value.model_fields_set if fields[name].exclude}
    return {field.name for field in dataclasses.fields(value) if not field.compare}


def _class_of(value: Value) -> Value:
    """``Page`` for the pydantic model ``Page[int]``."""
    return getattr(value, "__pydantic_generic_metadata__", {}).get("origin") or type(value)


@dataclasses.dataclass(frozen=True)
class Comparison:
    """A value that has no type to be read as, such as a date in a field of ``Any``, may arrive in its JSON form."""

    # A request must be equal. A result is what its class presents to callers, and only must not lose data unasked.
    is_request: bool
    # The fields of each class that are not compared.
    skipped: Mapping[type, set[str]]

    def check(self, sent: Value, arrived: Value, steps: Steps = (), is_in_union: bool = False) -> None:
        """Raises ``Mismatch``, whose text quotes no value."""
        if _is_equal(sent, arrived):
            return
        if isinstance(sent, float) and not math.isfinite(sent):
            raise Mismatch("JSON has no NaN or infinity", steps)
        if (fields := fields_of(sent)) is not None and fields_of(arrived) is not None:
            self._check_fields(sent, arrived, fields, steps)
        elif fields is not None and isinstance(arrived, dict) and not pydantic_adapter.owns(type(sent)):
            self._check_entries(fields, arrived, steps, is_in_union)
        elif isinstance(sent, enum.Enum) and isinstance(arrived, enum.Enum) and type(sent) is not type(arrived):
            raise _other_class(sent, arrived, steps)
        elif isinstance(sent, Mapping) and isinstance(arrived, Mapping):
            self._check_entries(sent, arrived, steps, is_in_union)
        elif isinstance(sent, COLLECTIONS) and isinstance(arrived, COLLECTIONS):
            self._check_items(sent, arrived, steps, is_in_union)
        elif is_in_union and type(sent) is not type(arrived) and not isinstance(sent, Mapping):
            raise _other_class(sent, arrived, steps)
        elif self.is_request and _are_comparable(sent, arrived):
            raise Mismatch(_CHANGED, steps)

    def _check_fields(self, sent: Value, arrived: Value, fields: dict[str, Value], steps: Steps) -> None:
        if _class_of(sent) is not _class_of(arrived) and (self.is_request or self._loses_class(sent, arrived)):
            raise _other_class(sent, arrived, steps)
        skipped = _local_fields(sent) | self.skipped.get(type(arrived), set())
        unions = _union_fields(sent.__class__) if self.is_request else set()
        others = fields_of(arrived) or {}
        for name, item in fields.items():
            if name not in skipped and (self.is_request or name in others):
                self.check(item, others.get(name), (*steps, name), name in unions)

    def _loses_class(self, sent: Value, arrived: Value) -> bool:
        """A subclass loses no data if it adds no field, or if its base writes the fields of subclasses."""
        if getattr(arrived, "model_config", {}).get("polymorphic_serialization") and isinstance(sent, type(arrived)):
            return False
        added = (fields_of(sent) or {}).keys() - (fields_of(arrived) or {}).keys()
        return bool(added) or not isinstance(sent, type(arrived))

    def _check_entries(self, sent: Value, arrived: Value, steps: Steps, is_in_union: bool) -> None:
        lost = [key for key in sent if key not in arrived]
        gained = [key for key in arrived if key not in sent]
        if len(lost) > len(gained) and not all(isinstance(key, str) for key in lost):
            raise Mismatch("two keys are the same in JSON", steps)
        if len(lost) != len(gained) and self.is_request:
            raise Mismatch(_CHANGED, steps)
        renamed = dict(zip(lost, gained, strict=False))
        for key, item in sent.items():
            other_key = renamed.get(key, key)
            self.check(key, other_key, steps, is_in_union)
            self.check(item, arrived.get(other_key), (*steps, str(key)), is_in_union)

    def _check_items(self, sent: Value, arrived: Value, steps: Steps, is_in_union: bool) -> None:
        if len(sent) != len(arrived):
            if self.is_request:
                raise Mismatch(_CHANGED, steps)
        elif isinstance(arrived, set | frozenset):
            # Items cannot be paired by their positions.
            is_typed = is_in_union or set(map(type, sent)) == set(map(type, arrived))
            if self.is_request and is_typed and not _is_equal(set(sent), arrived):
                raise Mismatch(_CHANGED, steps)
        elif not isinstance(sent, set | frozenset):
            for index, (item, other) in enumerate(zip(sent, arrived, strict=True)):
                self.check(item, other, (*steps, index), is_in_union)


def _are_comparable(sent: Value, arrived: Value) -> bool:
    """Whether a difference between the two is more than one of form, as between a date and its text."""
    if sent is None or arrived is None or hasattr(sent, "get_secret_value"):
        return True
    if isinstance(sent, str | int | float) and isinstance(arrived, int | float):
        return True
    equality: object = type(sent).__eq__
    return type(sent) is type(arrived) and equality is not vars(object)["__eq__"]


def _other_class(sent: Value, arrived: Value, steps: Steps) -> Mismatch:
    return Mismatch(f"a value of the type {type(sent).__name__} would arrive as {type(arrived).__name__}", steps)
