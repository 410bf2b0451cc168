"""Reads a handler's docstring, and the types of its request and its result."""

from __future__ import annotations

import contextlib
import functools
import inspect
import logging
import re
import sys
import typing
from collections import abc
from dataclasses import dataclass

from ..call import Call, Handler
from .scopes import Scopes, origin_of
from .shape_builder import ShapeBuilder
from .shapes import Array, Shape, Value

logger = logging.getLogger("posthouse")

_STREAMS = (abc.AsyncIterator, abc.AsyncGenerator, abc.AsyncIterable, abc.Iterator, abc.Generator)


def _function_of(handler: Value) -> Value:
    """The function behind decorators, partials, methods and callable objects, or None."""
    with contextlib.suppress(Exception):
        handler = inspect.unwrap(handler)
        if isinstance(handler, functools.partial):
            return _function_of(handler.func)
        if inspect.ismethod(handler):
            return _function_of(handler.__func__)
        function = handler if inspect.isfunction(handler) else inspect.unwrap(type(handler).__call__)
        return function if inspect.isfunction(function) else None
    return None


def docstring(handler: Handler) -> str:
    """The docstring of the handler's own function. That of its class, such as ``partial``, is about something else."""
    function = handler if inspect.isfunction(handler) else _function_of(handler)
    text = function.__doc__ if function else None
    return inspect.cleandoc(text).strip() if isinstance(text, str) else ""


def _annotations_of(function: Value) -> dict[str, object]:
    if sys.version_info >= (3, 14):
        import annotationlib

        try:
            return dict(function.__annotations__)
        except Exception:
            # Python evaluates all annotations at once. As text, each can fail alone.
            return annotationlib.get_annotations(function, format=annotationlib.Format.STRING)
    else:
        return dict(function.__annotations__)


@dataclass(frozen=True)
class _Reading:
    """The shape of an annotation, or why it has none. Both are None where the handler names no type."""

    shape: Shape | None = None
    problem: str | None = None
    # Python has evaluated `Call[...]`, which it cannot have done with version 0.2.0.
    is_fatal: bool = False


class Signature:
    """A handler's types. They are read at the decorator, and again at the start if a name was not yet defined.

    Version 0.2.0 ignored annotations, so none that it could run with stops a skill."""

    def __init__(self, handler: Handler) -> None:
        self._function = _function_of(handler)
        self._request = _Reading()
        self._result = _Reading()
        self._scopes: Scopes | None = None
        if self._function:
            scopes = Scopes()
            self._request = self._read_request(scopes)
            self._result = self._read_result(scopes)
            if self._request.problem or self._result.problem:
                self._scopes = scopes

    def resolve(self, skill: str) -> tuple[Shape | None, Shape | None]:
        """The shapes of the request and the result."""
        if self._scopes and self._request.problem:
            self._request = self._read_request(self._scopes)
        if self._scopes and self._result.problem:
            self._result = self._read_result(self._scopes)
        self._scopes = None
        if self._request.is_fatal:
            raise TypeError(f"the request type of the skill {skill} cannot be used: {self._request.problem}")
        if self._request.problem:
            text = "the request type of the skill %s cannot be used, so requests are not checked against it: %s"
            logger.warning(text, skill, self._request.problem)
        if self._result.problem:
            level = logging.WARNING if self._request.shape else logging.DEBUG
            logger.log(level, "the result type of the skill %s gives no schema: %s", skill, self._result.problem)
        return self._request.shape, self._result.shape

    def _evaluate(self, annotation: object, scopes: Scopes) -> object:
        package = sys.modules[__name__.rpartition(".")[0]]
        return scopes.evaluate(annotation, self._function, Call=Call, posthouse=package)

    def _read_request(self, scopes: Scopes) -> _Reading:
        for name, annotation in _annotations_of(self._function).items():
            if name == "return":
                continue
            is_evaluated = typing.get_origin(annotation) is Call
            is_typed = is_evaluated or (isinstance(annotation, str) and bool(re.search(r"\bCall\[", annotation)))
            try:
                hint = self._evaluate(annotation, scopes)
                if typing.get_origin(hint) is typing.Annotated:
                    hint = typing.get_args(hint)[0]
                if is_typed := typing.get_origin(hint) is Call:
                    return _Reading(ShapeBuilder(scopes, is_result=False).build(typing.get_args(hint)[0]))
            except Exception as error:
                if is_typed:
                    return _Reading(problem=_explain(error), is_fatal=is_evaluated)
        return _Reading()

    def _read_result(self, scopes: Scopes) -> _Reading:
        try:
            hint = self._evaluate(_annotations_of(self._function).get("return", typing.Any), scopes)
            if typing.get_origin(hint) in (abc.Awaitable, abc.Coroutine):
                hint = typing.get_args(hint)[-1]
            builder = ShapeBuilder(scopes, is_result=True)
            if origin_of(hint) in _STREAMS:
                return _Reading(Array(builder.build(next(iter(typing.get_args(hint)), typing.Any))))
            return _Reading(builder.build(hint))
        except Exception as error:
            return _Reading(problem=_explain(error))


def _explain(error: Exception) -> str:
    advice = " (define or import it at the top level of the module, outside of TYPE_CHECKING)"
    return f"{type(error).__name__}: {error}{advice if isinstance(error, NameError) else ''}"
