"""Evaluates postponed annotations, also those that name classes which are local to a function."""

from __future__ import annotations

import asyncio
import collections.abc
import sys
import types
import typing
from collections.abc import Iterator
from typing import Any

from .shapes import Value

# Programs often import these only under TYPE_CHECKING.
_COMMON_NAMES = {name: getattr(collections.abc, name) for name in collections.abc.__all__ if name != "ByteString"}


def origin_of(annotation: object) -> Value:
    """``list`` for both ``list[int]`` and ``list``."""
    return typing.get_origin(annotation) or annotation


def _suspended_frames() -> Iterator[types.FrameType]:
    """A function that awaits ``asyncio.gather`` is not on the stack of the tasks that it has made."""
    for task in asyncio.all_tasks() if asyncio._get_running_loop() else ():
        awaited: Any = task.get_coro()
        while frame := getattr(awaited, "cr_frame", None):
            yield frame
            awaited = awaited.cr_await


class Scopes:
    """The functions that were running when it was made. It holds their variables, so drop it after use."""

    def __init__(self) -> None:
        self._frames: list[types.FrameType] = []
        frame: types.FrameType | None = sys._getframe(1)
        while frame:
            self._frames.append(frame)
            frame = frame.f_back

    def local_names(self, owner: Value) -> dict[str, Any]:
        """The variables of the functions within which a class or a function was defined."""
        qualified = getattr(owner, "__qualname__", "")
        names: dict[str, Any] = {}
        if "<locals>" in qualified:
            enclosing: dict[str, dict[str, Any]] = {}
            for frame in (*self._frames, *_suspended_frames()):
                name = frame.f_code.co_qualname
                if qualified.startswith(f"{name}.") and frame.f_globals.get("__name__") == owner.__module__:
                    variables = dict(frame.f_locals)
                    # Of several runs of one function, the run that holds the owner has defined it.
                    if name not in enclosing or variables.get(owner.__name__) is owner:
                        enclosing[name] = variables
            for name in sorted(enclosing, key=len):
                names |= enclosing[name]
        return names | {one.__name__: one for one in getattr(owner, "__type_params__", ())}

    def evaluate(self, annotation: object, function: Value, **fallbacks: object) -> Value:
        """Evaluates one annotation of a function. Raises ``NameError``, or whatever the expression raises."""
        names = self.local_names(function)
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            try:
                names[name] = cell.cell_contents
            except ValueError:
                # The variable has no value yet.
                continue
        holder = types.SimpleNamespace(__annotations__={"value": annotation})
        module_names = _COMMON_NAMES | fallbacks | function.__globals__
        return typing.get_type_hints(holder, module_names, names, include_extras=True)["value"]

    def field_types(self, cls: type) -> dict[str, Any]:
        """The evaluated annotations of a class and its bases."""
        names: dict[str, Any] = {}
        fallbacks = _COMMON_NAMES
        for base in reversed(cls.__mro__):
            module = sys.modules.get(base.__module__)
            fallbacks = {name: one for name, one in fallbacks.items() if not hasattr(module, name)}
            names |= self.local_names(base)
            names |= {name: one for name, one in vars(base).items() if isinstance(one, type)}
            if "<locals>" in base.__qualname__:
                names[base.__name__] = base
        return typing.get_type_hints(cls, localns=fallbacks | names, include_extras=True)
