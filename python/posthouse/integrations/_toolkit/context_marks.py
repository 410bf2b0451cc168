"""Recognises an item of a shared list in a later attempt, when its position may have another item.

An item's mark has a digest of its whole content, and one of its name if no other item of the list has that name.
The name is the field ``id``, or else all its texts, times and the like. So its stock or its price may change, as long
as its name stays unique. Without an ``id``, such a change cannot be told from the item's removal in favour of one with
the same texts.
"""

from __future__ import annotations

import collections
import numbers
import re
from collections.abc import Iterable

from ..._calls.payload import Value
from .context_parts import ABSENT, Collection, Inspector, Part, Path, equals_only_itself
from .served_run import digest

_ADDRESS = re.compile(r" at 0x[0-9a-f]+")


class Marker:
    def __init__(self, inspector: Inspector) -> None:
        self._inspector = inspector
        self._marks: dict[Part, str] = {}
        # By list: how many of its items have each name.
        self._names: dict[Part, collections.Counter[str | None]] = {}

    def forget_marks(self) -> None:
        """The items may have changed. The names of a whole catalogue are too costly to count again."""
        self._marks.clear()

    def marks(self, part: Part) -> list[str | None]:
        """For each step of the part's path: the item's mark, or None if a key leads there."""
        if part.parent is None:
            return []
        is_item = isinstance(part.parent.value, Collection | tuple)
        return [*self.marks(part.parent), self._mark(part, part.parent) if is_item else None]

    def _mark(self, item: Part, holder: Part) -> str:
        if holder not in self._names:
            self._names[holder] = collections.Counter(_name(self._inspector, one) for one in holder.fields.values())
        if item not in self._marks:
            name = _name(self._inspector, item.value)
            is_unique = self._names[holder][name] == 1
            content = _content(self._inspector, item.value)
            self._marks[item] = f"{content} {name}" if name and is_unique else content
        return self._marks[item]


class Finder:
    """Finds marked items in a context that does not change meanwhile."""

    def __init__(self, inspector: Inspector, context: Value) -> None:
        self._inspector = inspector
        self._context = context
        # By the path of a list: how many of its items have each name.
        self._names: dict[Path, collections.Counter[str | None]] = {}

    def find(self, path: Path, marks: list[str | None]) -> Value:
        """The object at the end of the path, or ``ABSENT``."""
        steps = self._inspector.follow(self._context, path)
        for depth, (item, mark) in enumerate(zip(steps[1:], marks, strict=True)):
            if not mark or item is ABSENT or _content(self._inspector, item) in mark.split():
                continue
            name = _name(self._inspector, item)
            if name not in mark.split() or self._count_names(path[:depth], steps[depth])[name] > 1:
                raise LookupError("a field refers to a shared item that has changed or moved")
        return steps[-1]

    def _count_names(self, path: Path, holder: Value) -> collections.Counter[str | None]:
        if path not in self._names:
            items = (self._inspector.fields(holder) or {}).values()
            self._names[path] = collections.Counter(_name(self._inspector, one) for one in items)
        return self._names[path]


def _name(inspector: Inspector, value: Value) -> str | None:
    fields = inspector.fields(value) or {}
    scalars = {key: one for key, one in fields.items() if not (inspector.is_open(type(one)) or equals_only_itself(one))}
    if "id" in scalars:
        return _digest([scalars["id"]])
    texts = [(key, one) for key, one in scalars.items() if not isinstance(one, numbers.Number)]
    return _digest(texts) if texts and not isinstance(value, set) else None


def _content(inspector: Inspector, value: Value) -> str:
    return _digest(
        (part.path, None if isinstance(part.value, set) else key, one)
        for part in inspector.parts(value)
        for key, one in part.fields.items()
        if not inspector.is_open(type(one))
    )


def _digest(values: Iterable[Value]) -> str:
    """Is the same in another process, where a set has another order and a handle has another address."""
    return digest(sorted(_ADDRESS.sub("", repr(one)) for one in values))[:16]
