"""Loads results as the type that a caller has named."""

from __future__ import annotations

import functools
from collections.abc import Callable, Hashable

from ..errors import CallError
from .scopes import Scopes
from .shape_builder import ShapeBuilder
from .shapes import Mismatch, Shape, Value
from .type_variables import UNTYPED, Result, TypeForm

_REMEDY = "compare result_type with the skill's output schema"


def _unchanged(value: Value) -> Value:
    return value


def _build(annotation: object, what: str, is_result: bool) -> Shape:
    try:
        return ShapeBuilder(Scopes(), is_result=is_result).build(annotation)
    except (NameError, TypeError) as error:
        raise TypeError(f"{what} cannot be used: {error}") from None


@functools.lru_cache(256)
def _cached(annotation: Hashable, spelling: str, what: str, is_result: bool) -> Shape:
    """The spelling is part of the key, because unions are equal whatever the order of their members."""
    return _build(annotation, what, is_result)


def shape_of(annotation: Value, what: str, *, is_result: bool) -> Shape:
    """``what`` names the argument in a ``TypeError``."""
    try:
        hash(annotation)
    except TypeError:
        return _build(annotation, what, is_result)
    return _cached(annotation, repr(annotation), what, is_result)


def loader(result_type: TypeForm[Result]) -> Callable[[Value], Result]:
    """Call this before the request is sent, and on the program's own thread, whose stack has its local classes."""
    if result_type is UNTYPED:
        return _unchanged
    return functools.partial(_load, shape_of(result_type, "result_type", is_result=True))


def _load(shape: Shape, value: Value) -> Value:
    try:
        return shape.load_payload(value)
    except Mismatch as mismatch:
        text = f"runtime error: the result does not fit result_type: {mismatch} ({_REMEDY})"
        error = CallError(text, "invalid_result", _REMEDY)
        error.data = {"path": mismatch.path, "result": value}
        raise error from None
