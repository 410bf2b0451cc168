"""The stored form of the objects in a run's context, which keeps their classes, fields, order and identity.

Each object is stored once, field by field, and is built again without its constructor or its validators. So two fields
that have one object still do after a resume, and nothing depends on what a class takes for equal.
"""

from __future__ import annotations

import collections
import collections.abc
import contextlib
import dataclasses
import functools
import types
from collections.abc import Callable, Container, Iterator
from typing import Any

import pydantic

from ..._calls.payload import Value
from . import context_values
from .context_marks import Finder, Marker
from .context_parts import (
    ABSENT,
    LARGE_FIELDS,
    Attribute,
    Collection,
    Inspector,
    Member,
    Part,
    Path,
    attributes,
    base_of,
    equals_only_itself,
    fill,
    items,
    set_field,
)

_BUILT_IN = {one.__name__: one for one in (dict, list, tuple, set, frozenset, collections.deque)}


@dataclasses.dataclass
class Writer:
    """Besides the forms of ``context_values``, a value is stored as:

    - ``reference``: the path of an object that the next attempt's context has too.
    - ``object``: the number of a copy in ``objects``. If ``run_options`` has built or shared it, its ``origin`` is that
      path, with the ``marks`` of the items on it. A shared object's copy is optional, and is used only where the
      original is missing, as in a cold cache.
    - ``type`` and ``items``: a tuple or a frozenset, whose identity does not matter.
    """

    inspector: Inspector
    # By id: the objects that `run_options` has built, the paths of those in place, and what a restore has built.
    parts: dict[int, Part]
    places: dict[int, Path]
    restored: Container[int]
    # Finds an object that is shared, or may be.
    find_shared: Callable[[Value], Part | None]
    marker: Marker
    # The number of fields that further copies of shared objects may have.
    shared_budget: int = LARGE_FIELDS
    has_reference: bool = False
    objects: list[Value] = dataclasses.field(default_factory=list)
    # By id: the number of each stored object, and the object, so that no other one gets its id.
    numbers: dict[int, tuple[int, Value]] = dataclasses.field(default_factory=dict)

    def dump(self, value: Value) -> Value:
        """Raises an exception, and leaves ``objects`` as it was, unless a ``Reader`` restores the value exactly."""
        with self._transaction():
            return self._dump(value)

    @contextlib.contextmanager
    def _transaction(self) -> Iterator[None]:
        count = len(self.objects)
        try:
            yield
        except Exception:
            del self.objects[count:]
            while len(self.numbers) > count:
                self.numbers.popitem()
            raise

    def _dump(self, value: Value) -> Value:
        if type(value) is Member:
            raise TypeError("a key has no path")
        if type(value) is Attribute or not self.inspector.is_open(type(value)):
            return context_values.dump(value)
        if isinstance(value, tuple | frozenset):
            return self._describe(value)
        if id(value) in self.places:
            self.has_reference = True
            return {"reference": self._dump(self.places[id(value)])}
        if id(value) not in self.numbers:
            self._add(value)
        return {"object": self.numbers[id(value)][0]}

    def _add(self, value: Value) -> None:
        number = len(self.objects)
        self.numbers[id(value)] = number, value
        stored: dict[str, Value] = {}
        self.objects.append(stored)
        shared = self.find_shared(value)
        if not shared:
            stored |= self._describe(value)
        elif len(shared.fields) <= self.shared_budget:
            self.shared_budget -= len(shared.fields)
            with contextlib.suppress(Exception), self._transaction():
                stored |= self._describe(value)
        if part := shared or self.parts.get(id(value)):
            stored |= {"origin": self._dump(part.path), "marks": self.marker.marks(part)}
        elif equals_only_itself(value) and id(value) not in self.restored:
            raise TypeError("the program may compare this object with the original, which no copy equals")

    def _describe(self, value: Value) -> dict[str, Value]:
        kind = type(value)
        stored: dict[str, Value] = {}
        for name, one in attributes(value).items():
            try:
                stored.setdefault("attributes", []).append([name, self.dump(one)])
            except Exception as error:
                if not (is_cached_property(value, name) and is_handle(self.inspector, one, error)):
                    raise
        if isinstance(value, dict):
            stored["items"] = [[self._dump(key), self._dump(one)] for key, one in items(value)]
        elif isinstance(value, Collection | tuple | frozenset):
            stored["items"] = [self._dump(one) for _, one in items(value)]
        if isinstance(value, collections.deque):
            stored["maxlen"] = value.maxlen
        if kind in _BUILT_IN.values():
            return {"type": kind.__name__} | stored
        # This fails if the class has a state besides its fields.
        _new(self.inspector, kind)
        if _missing_fields(value) or getattr(value, "__dict__", None) is value:
            raise TypeError("the object's attributes cannot be set again")
        return context_values.name_of(kind) | stored


@dataclasses.dataclass
class Reader:
    inspector: Inspector
    context: Value
    # It finds the shared objects.
    finder: Finder
    stored_objects: list[Value]
    is_shared: Callable[[Path], bool]
    # By number: the objects that are built so far.
    objects: dict[int, Value] = dataclasses.field(default_factory=dict)

    def load(self, stored: Value) -> Value:
        if not isinstance(stored, dict):
            return stored
        if "reference" in stored:
            found = self.inspector.follow(self.context, self.load(stored["reference"]))[-1]
            if found is ABSENT:
                raise LookupError("the object that a field refers to is missing")
            return found
        if "object" in stored:
            return self._object(stored["object"])
        if "items" in stored or ("module" in stored and "json" not in stored):
            return self._complete(self._start(stored), stored)
        return context_values.load(stored)

    def _object(self, number: int) -> Value:
        if number not in self.objects:
            stored = self.stored_objects[number]
            if "origin" in stored and self.is_shared(origin := self.load(stored["origin"])):
                found = self.finder.find(origin, stored["marks"])
                if found is not ABSENT:
                    return found
            if "type" not in stored:
                raise LookupError("a field refers to an object that is missing and has no stored form")
            self.objects[number] = self._start(stored)
            self._complete(self.objects[number], stored)
        return self.objects[number]

    def _start(self, stored: dict[str, Value]) -> Value:
        kind = context_values.find_class(stored) if "module" in stored else _BUILT_IN[stored["type"]]
        if issubclass(kind, tuple | frozenset):
            return _new(self.inspector, kind, [self.load(one) for one in stored["items"]])
        value = _new(self.inspector, kind)
        if "maxlen" in stored:
            collections.deque.__init__(value, (), stored["maxlen"])
        return value

    def _complete(self, value: Value, stored: dict[str, Value]) -> Value:
        for name, one in stored.get("attributes", ()):
            set_field(value, Attribute(name), self.load(one))
        # A later release of the program has added these.
        for name, field in _missing_fields(value).items():
            set_field(value, Attribute(name), _default(name, field))
        if isinstance(value, dict):
            for key, one in stored["items"]:
                set_field(value, self.load(key), self.load(one))
        elif isinstance(value, Collection):
            fill(value, [self.load(one) for one in stored["items"]])
        return value


def is_cached_property(value: Value, key: Value) -> bool:
    name = key.name if isinstance(key, Attribute) else str(key)
    return isinstance(getattr(type(value), name, None), functools.cached_property)


def is_handle(inspector: Inspector, value: Value, error: Exception) -> bool:
    """Whether a value that cannot be saved is a connection or the like, or an object around one."""
    is_container = isinstance(value, collections.abc.Collection | types.SimpleNamespace)
    return isinstance(error, context_values.HandleError) and not is_container and not _has_data(inspector, value)


def _has_data(inspector: Inspector, value: Value) -> bool:
    """Whether an object around a handle also has data, which the next attempt would lack."""
    if not inspector.is_open(type(value)):
        return False
    for one in attributes(value).values():
        if inspector.is_open(type(one)):
            return True
        try:
            if context_values.dump(one) is not None:
                return True
        except Exception as error:
            if not isinstance(error, context_values.HandleError):
                return True
    return False


def _new(inspector: Inspector, kind: type, *content: Value) -> Value:
    """An object without fields. Only a class of data can be built from stored data, and none with a finalizer."""
    is_standard = kind.__module__ in ("builtins", "collections") or kind is types.SimpleNamespace
    is_record = dataclasses.is_dataclass(kind) or issubclass(kind, pydantic.BaseModel) or hasattr(kind, "_fields")
    is_data = inspector.is_open(kind) and (is_standard or is_record or inspector.is_own(kind))
    if not is_data or hasattr(kind, "__del__"):
        raise context_values.refusal(kind)
    return base_of(kind).__new__(kind, *content)


def _missing_fields(value: Value) -> dict[str, Any]:
    if isinstance(value, pydantic.BaseModel):
        return {name: one for name, one in type(value).model_fields.items() if name not in vars(value)}
    declared = dataclasses.fields(value) if dataclasses.is_dataclass(value) else ()
    return {one.name: one for one in declared if one.init and not hasattr(value, one.name)}


def _default(name: str, field: Value) -> Value:
    if not isinstance(field, dataclasses.Field):
        if not field.is_required():
            return field.get_default(call_default_factory=True)
    elif field.default is not dataclasses.MISSING:
        return field.default
    elif field.default_factory is not dataclasses.MISSING:
        return field.default_factory()
    raise LookupError(f"the field {name} has no saved value and no default")
