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
from .context_changes import describe_changes
from .context_marks import Finder, Marker
from .context_objects import Reader
from .context_parts import ABSENT, LARGE_FIELDS, Inspector, Part, Path, fill, set_field
from .served_run import RunLost, ServedRun

# Replaces the first value of a restored field, which thus counts as changed, also if it equals this attempt's default.
_RESTORED = object()


class SavedContext:
    """``RunRecord.context`` has all differences between the run's context and a new one.

    Each entry has the ``path`` of an object, and describes one change of it:

    - ``key`` and ``value``: a field was set. Without a value it was deleted.
    - ``order``: its keys have this order.
    - ``items``: the new content of a list, a set or a deque. If it still has its first items, ``causes`` has the
      positions of those for which it was saved. If they all turn out to be shared, the run has not changed it.
    - ``problem``: the reason why the change has no stored form.

    A last entry may have only ``objects``: the table of the ``Writer`` that has stored the values.

    ``run_options`` runs for each attempt and each answer, sometimes twice. The inner state of a library's objects is
    never restored."""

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
        self._marker = Marker(self._inspector)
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
        self._parts = {id(one.value): one for one in self._inspector.parts(self._context, self._twin)}
        # By id: the objects that a restore has built.
        self._restored: dict[int, Value] = {}
        if run.record.context:
            self._restore(run.record.context)
        run.before_asking.append(self._check)

    @property
    def can_change(self) -> bool:
        return bool(self._parts)

    def _is_large(self) -> bool:
        sizes = (len(one.fields) for one in self._inspector.parts(self._context))
        return any(total > LARGE_FIELDS for total in itertools.accumulate(sizes))

    def _sharing_test(self) -> Callable[[Path], bool]:
        """Tells whether a path of a new context leads to or through a shared object, whatever has changed since."""
        held = {id(self._context), *(id(one) for part in self._parts.values() for one in part.fields.values())}
        of_twin = {id(one.value): one.fields for one in self._inspector.parts(self._twin, without=held)}

        def is_shared(path: Path) -> bool:
            value = self._twin
            for key in path:
                if id(value) in of_twin:
                    value = of_twin[id(value)].get(key, ABSENT)
            return id(value) in held and self._inspector.is_shared(value, value)

        return is_shared

    def _restore(self, record: list[dict[str, Value]]) -> None:
        is_shared = self._sharing_test()
        finder = Finder(self._inspector, self._twin)
        reader = Reader(self._inspector, self._context, finder, record[-1].get("objects", []), is_shared)
        try:
            for change in record:
                if "objects" in change:
                    continue
                path = reader.load(change["path"])
                causes = [(*path, one) for one in change.get("causes", ())]
                if not all(map(is_shared, causes or [path])):
                    self._apply(change, self._inspector.follow(self._context, path)[-1], reader)
        except RunLost:
            raise
        except Exception as error:
            raise RunLost(f"a saved change of its context does not fit this worker's context: {error!r}") from error
        self._restored = {id(one): one for one in reader.objects.values()}

    def _apply(self, change: dict[str, Value], target: Value, reader: Reader) -> None:
        if "problem" in change:
            raise RunLost(change["problem"])
        if not self._inspector.is_open(type(target)):
            raise LookupError("the changed object is missing")
        first_fields = self._parts[id(target)].fields if id(target) in self._parts else {}
        if "items" in change:
            fill(target, reader.load(change["items"]))
            first_fields[-1] = _RESTORED
        elif "order" in change:
            fields = self._inspector.fields(target) or {}
            for key in reader.load(change["order"]):
                set_field(target, key, ABSENT)
                set_field(target, key, fields.get(key, ABSENT))
        else:
            key = reader.load(change["key"])
            is_deleted = change.keys() == {"path", "key"}
            set_field(target, key, ABSENT if is_deleted else reader.load(change["value"]))
            first_fields[key] = _RESTORED

    def capture(self) -> None:
        """Brings the run's record up to date."""
        self._run.record.context, has_reference = describe_changes(
            self._inspector, self._context, self._parts, self._restored, self._find_shared, self._marker
        )
        # A reference has no copy, so it must not lead into a shared cache, which another worker may lack.
        if has_reference and self._twin is ABSENT:
            self._build_twin()
            self.capture()

    def _build_twin(self) -> None:
        self._twin = self._context_of(self._run_options(self._run.call))
        is_shared = self._sharing_test()
        self._parts = {key: one for key, one in self._parts.items() if not is_shared(one.path)}

    def _find_shared(self, value: Value) -> Part | None:
        """Without a twin, each of the context's parts may be shared."""
        return (self._parts if self._twin is ABSENT else self._parts_of_twin).get(id(value))

    @functools.cached_property
    def _parts_of_twin(self) -> dict[int, Part]:
        # A shared object may lead back to this context, as a table of all runs does.
        own = {id(part.value) for part, _ in self._inspector.in_place(self._context, self._parts)}
        own.update(self._inspector.request_parts)
        return {id(one.value): one for one in self._inspector.parts(self._twin, without=own)}

    def _check(self) -> None:
        """Nobody is asked if the run could not go on with the answer."""
        # A value that was copied, or that has no stored form, may belong to a shared object.
        if any("problem" in one or "objects" in one for one in self._run.record.context):
            if self._twin is ABSENT:
                self._build_twin()
            vars(self).pop("_parts_of_twin", None)
            self.capture()
        for change in self._run.record.context:
            if "problem" in change:
                raise RunLost(change["problem"])
