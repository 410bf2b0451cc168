"""Carries a run's changes to its context, or ``deps``, over to the context of the call's next attempt.

``run_options`` builds the context of each attempt, so handles and unchanged fields are never stored. An object that it
returns twice belongs to all runs, and is left alone: a saved value would undo the changes of the others.
"""

from __future__ import annotations

import functools
import itertools
from collections.abc import Callable, Mapping
from typing import Any

from ..._calls.payload import Value
from ...call import Call
from .context_parts import ABSENT, Collection, Inspector, Part, Path
from .context_values import dump, load
from .served_run import RunLost, ServedRun

# A larger context probably has a shared catalogue or cache, which each save would have to compare.
_LARGE_FIELDS = 10_000


class SavedContext:
    """Each entry of ``RunRecord.context`` has the ``path`` of an object, and describes one change of it:

    - ``key`` and ``value``: a field was set. Without a value it was deleted.
    - ``key`` and ``reference`` or ``shared``: it was set to the object at this path, of the context or of a new one.
    - ``items``: the new content of a list, a set or a deque.
    - ``problem``: the reason why the change has no stored form.
    """

    def __init__(
        self,
        run: ServedRun,
        run_options: Callable[[Call[Any]], Mapping[str, Any]],
        context_of: Callable[[Mapping[str, Any]], Value],
    ) -> None:
        self._run = run
        self._run_options = run_options
        self._context_of = context_of
        program = run_options.func if isinstance(run_options, functools.partial) else run_options
        self._inspector = Inspector((getattr(program, "__module__", None) or "").partition(".")[0], run.call.input)
        # The further arguments of the framework's run.
        self.arguments = dict(run_options(run.call))
        self._context = context_of(self.arguments) if run.can_save else None
        # A second context, which shows the shared objects. It is built only when that matters.
        self._twin = ABSENT
        if run.record.context or self._is_large():
            # The run gets the later one, of which the program may have made a note.
            self._twin = self._context
            self.arguments = dict(run_options(run.call))
            self._context = context_of(self.arguments)
        self._earlier = [one for one in run.record.context if self._restore(one)]
        self._parts = list(self._inspector.parts(self._context, self._twin))
        run.before_asking.append(self._check)

    @property
    def can_change(self) -> bool:
        return bool(self._parts)

    def _is_large(self) -> bool:
        sizes = (len(one.fields) for one in self._inspector.parts(self._context))
        return any(total > _LARGE_FIELDS for total in itertools.accumulate(sizes))

    def _is_shared(self, path: Path) -> bool:
        own, other = (self._inspector.follow(one, path) for one in (self._context, self._twin))
        return any(map(self._inspector.is_shared, own, other))

    def _restore(self, change: dict[str, Value]) -> bool:
        """Returns whether the change is the run's own."""
        try:
            path = load(change["path"])
            if self._is_shared(path):
                return False
            if "problem" not in change:
                _apply(change, self._inspector.follow(self._context, path)[-1], self._value_of(change))
                return True
        except Exception as error:
            raise RunLost(f"a saved change of its context does not fit this worker's context: {error!r}") from error
        raise RunLost(change["problem"])

    def _value_of(self, change: dict[str, Value]) -> Value:
        for name, context in (("reference", self._context), ("shared", self._twin)):
            if name in change:
                if (found := self._inspector.follow(context, load(change[name]))[-1]) is ABSENT:
                    raise LookupError("the object that a field refers to is missing")
                return found
        return load(change["value"]) if "value" in change else ABSENT

    def capture(self) -> None:
        """Brings the run's record up to date."""
        changes = self._changes()
        earlier = self._earlier
        # A reference may lead through an earlier change that a later one replaces.
        if not any("reference" in one for one in earlier):
            earlier = [one for one in earlier if not any(_replaces(later, one) for later in changes)]
        self._run.record.context = earlier + changes

    def _changes(self) -> list[dict[str, Value]]:
        parts = list(self._inspector.in_place(self._parts))
        places = {id(part.value): part.path for part, _ in parts if part.collection in (None, part)}
        filled = {id(part.collection): part.collection for part, changed in parts if changed and part.collection}
        found = [_describe(whole.path, items=list(whole.value)) for whole in filled.values()]
        for part, changed in parts:
            for key, value in () if part.collection else changed.items():
                change = self._assignment(part.path, key, value, places)
                if not ("problem" in change and _is_cache(part, key)):
                    found.append(change)
        return found

    def _assignment(self, path: Path, key: Value, value: Value, places: dict[int, Path]) -> dict[str, Value]:
        """A value that is elsewhere in the context must not become a copy, whose changes the original would miss."""
        if id(value) in places:
            return _describe(path, key=key, reference=places[id(value)])
        if self._inspector.fields(value) is not None and (part := self._parts_of_twin.get(id(value))):
            return _describe(path, key=key, shared=part.path)
        return _describe(path, key=key, value=value)

    @functools.cached_property
    def _parts_of_twin(self) -> dict[int, Part]:
        """Without a twin, the shared objects are among the context's own parts."""
        parts = () if self._twin is ABSENT else self._inspector.parts(self._twin)
        return {id(one.value): one for one in parts if one.collection in (None, one)}

    def _check(self) -> None:
        """Nobody is asked if the run could not go on with the answer."""
        if self._twin is ABSENT and any("problem" in one for one in self._run.record.context):
            self._twin = self._context_of(self._run_options(self._run.call))
            self._parts = [one for one in self._parts if not self._is_shared(one.path)]
            vars(self).pop("_parts_of_twin", None)
            self.capture()
        for change in self._run.record.context:
            if "problem" in change:
                raise RunLost(change["problem"])


def _is_cache(part: Part, key: Value) -> bool:
    """Whether the object fills this attribute at its first use, as with a connection, and so can do that again."""
    if isinstance(getattr(type(part.value), str(key), None), functools.cached_property):
        return True
    return not isinstance(part.value, dict) and key.startswith("_") and part.fields.get(key) is None


def _describe(path: Path, **fields: Value) -> dict[str, Value]:
    change = {"path": dump(())}
    try:
        for length in range(1, len(path) + 1):
            change["path"] = dump(path[:length])
        return change | {name: dump(one) for name, one in fields.items() if one is not ABSENT}
    except Exception:
        place = ".".join(map(str, ["context", *path, *([fields["key"]] if "key" in fields else [])]))
        problem = (
            f"it has changed {place}, and the new value cannot be saved. "
            "Store only data there, and open connections in run_options"
        )
        return change | {"problem": problem}


def _replaces(later: dict[str, Value], earlier: dict[str, Value]) -> bool:
    """Whether both set the same field or fill the same collection, or ``later`` sets a field above ``earlier``."""
    if later["path"] == earlier["path"]:
        return bool(later.get("key", ABSENT) == earlier.get("key", ABSENT))
    field = [*later["path"]["items"], later.get("key", ABSENT)]
    return bool(earlier["path"]["items"][: len(field)] == field)


def _apply(change: dict[str, Value], target: Value, value: Value) -> None:
    if "items" in change:
        if not isinstance(target, Collection):
            raise TypeError("a list or a set is missing")
        target.clear()
        (target.update if isinstance(target, set) else target.extend)(load(change["items"]))
        return
    key = load(change["key"])
    if isinstance(target, dict):
        if value is not ABSENT:
            target[key] = value
        else:
            target.pop(key, None)
    elif value is not ABSENT:
        # The class's own `__setattr__` has already seen this value.
        object.__setattr__(target, key, value)
    elif hasattr(target, key):
        object.__delattr__(target, key)
