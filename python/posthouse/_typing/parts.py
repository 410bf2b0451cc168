"""Lists the fields and items of a program's values."""

from __future__ import annotations

import collections
import dataclasses
from collections.abc import Callable, Iterable, Mapping

from ..file import File
from .shapes import Value

COLLECTIONS = (list, tuple, set, frozenset, collections.deque)


def fields_of(value: Value) -> dict[str, Value] | None:
    """The fields of a dataclass or a pydantic model, and None for any other value."""
    if hasattr(type(value), "__dataclass_fields__") and not isinstance(value, File):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    if hasattr(type(value), "__pydantic_fields_set__"):
        declared = type(value).model_fields
        return {name: item for name, item in vars(value).items() if name in declared} | (value.model_extra or {})
    return None


def _parts_of(value: Value) -> Iterable[tuple[str | int, Value]]:
    if isinstance(value, Mapping):
        return ((str(key), item) for key, item in value.items())
    return enumerate(value) if isinstance(value, COLLECTIONS) else (fields_of(value) or {}).items()


def find(value: Value, matches: Callable[[Value], bool]) -> tuple[str | int, ...] | None:
    """The steps to the first part that matches. The parts of a value come before the value."""
    for step, part in _parts_of(value):
        if (steps := find(part, matches)) is not None:
            return (step, *steps)
    return () if matches(value) else None
