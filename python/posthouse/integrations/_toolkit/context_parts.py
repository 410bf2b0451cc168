"""Finds the parts of a run's context that a tool can change, and tells whether it has."""

from __future__ import annotations

import collections
import dataclasses
import enum
import functools
import site
import sys
import sysconfig
import types
from collections.abc import Hashable, Iterator
from typing import Any

import pydantic

from ..._calls.payload import Value

# The keys, attributes and positions that lead from the context to one of its parts.
Path = tuple[Any, ...]
# Stands for a field that does not exist.
ABSENT: Any = object()
# These are saved whole, as a position may mean another item in the next attempt's context.
Collection = list | set | bytearray | collections.deque  # type: ignore[type-arg]

_SCALARS = str | bytes | int | float | enum.Enum | type | None
# The public attributes of these classes of libraries are data.
_OPEN_OBJECTS = (
    pydantic.BaseModel,
    types.SimpleNamespace,
    collections.ChainMap,
    collections.UserDict,
    collections.UserList,
)
_LIBRARY_FOLDERS = (sysconfig.get_path("stdlib"), site.getusersitepackages(), *site.getsitepackages())


@dataclasses.dataclass(eq=False)
class Part:
    """An object in the context, with a shallow copy of its fields at the start of the attempt."""

    path: Path
    value: Value
    fields: dict[Any, Value]
    # The outermost collection that has this part, or the part itself if it is one.
    collection: Part | None


def _part(path: Path, value: Value, fields: dict[Any, Value], outer_collection: Part | None) -> Part:
    part = Part(path, value, fields, outer_collection)
    if outer_collection is None and isinstance(value, Collection):
        part.collection = part
    return part


class Inspector:
    """Looks into containers, dataclasses, pydantic models and objects of the program's own classes.

    A library's other objects are handles, such as a connection or the ``Call``. Their inner state is not the run's.
    """

    def __init__(self, package: str, request: Value) -> None:
        # The program's package is no library, even if it is installed among them.
        self._package = package
        self._request = request

    def parts(self, context: Value, twin: Value = ABSENT) -> Iterator[Part]:
        """Leaves out the objects that ``twin``, another result of the same function, has in the same place."""
        seen = set()
        waiting: collections.deque[tuple[Path, Value, Value, Part | None]] = collections.deque()
        waiting.append(((), context, twin, None))
        while waiting:
            path, value, other, collection = waiting.popleft()
            if id(value) in seen or self.is_shared(value, other) or (fields := self.fields(value)) is None:
                continue
            seen.add(id(value))
            part = _part(path, value, fields, collection)
            yield part
            others = self.fields(other) or {}
            for key, one in fields.items():
                if not isinstance(one, _SCALARS):
                    waiting.append(((*path, key), one, others.get(key, ABSENT), part.collection))

    def is_shared(self, value: Value, other: Value) -> bool:
        """Whether two contexts have the same object here. A part of the call's request is still the run's own."""
        return value is other and self.fields(value) is not None and id(value) not in self._request_ids

    @functools.cached_property
    def _request_ids(self) -> set[int]:
        return {id(one.value) for one in self.parts(self._request)}

    def fields(self, value: Value) -> dict[Any, Value] | None:
        """None for a scalar or a handle."""
        if isinstance(value, _SCALARS):
            return None
        if isinstance(value, dict):
            return dict(value)
        if isinstance(value, set):
            return dict.fromkeys(value)
        if isinstance(value, list | tuple | bytearray | collections.deque):
            return dict(enumerate(tuple(value)))
        module = type(value).__module__
        if module.partition(".")[0] == self._package or not _is_library(module):
            return _attributes(value)
        if dataclasses.is_dataclass(value) or isinstance(value, _OPEN_OBJECTS):
            return {name: one for name, one in _attributes(value).items() if not name.startswith("_")}
        return None

    def changes(self, part: Part) -> dict[Any, Value]:
        """By key: the fields that are new, replaced or ``ABSENT``."""
        present = self.fields(part.value) or {}
        changed = {key: one for key, one in present.items() if not _is_same(part.fields.get(key, ABSENT), one)}
        return changed | {key: ABSENT for key in part.fields if key not in present}

    def in_place(self, parts: list[Part]) -> Iterator[tuple[Part, dict[Any, Value]]]:
        """The parts to which unchanged fields still lead from the first one, with such a path, and their changes."""
        unseen = {id(one.value): one for one in parts[1:]}
        waiting = collections.deque(parts[:1])
        while waiting:
            part = waiting.popleft()
            changed = self.changes(part)
            yield part, changed
            for key, one in part.fields.items():
                if key not in changed and (inner := unseen.pop(id(one), None)):
                    waiting.append(_part((*part.path, key), one, inner.fields, part.collection))

    def follow(self, context: Value, path: Path) -> list[Value]:
        """The objects from the context to the end of the path."""
        found = [context]
        for key in path:
            found.append((self.fields(found[-1]) or {}).get(key, ABSENT))
        return found


@functools.lru_cache(1024)
def _is_library(module: str) -> bool:
    if module.partition(".")[0] in ("posthouse", *sys.builtin_module_names):
        return True
    return (getattr(sys.modules.get(module), "__file__", None) or "").startswith(_LIBRARY_FOLDERS)


def _attributes(value: Value) -> dict[str, Value]:
    state: Value = object.__getstate__(value)
    in_dict, in_slots = state if isinstance(state, tuple) else (state, None)
    return {**(in_dict or {}), **(in_slots or {})}


def _is_same(old: Value, new: Value) -> bool:
    # The comparison of arrays has no truth value.
    return old is new or (type(old) is type(new) and isinstance(old, Hashable) and (old == new) is True)
