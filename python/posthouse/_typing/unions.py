"""Chooses the member of a union that a payload was written from."""

from __future__ import annotations

import contextlib
import enum
import json
from collections.abc import Sequence

from ..file import json_default
from .json_values import to_json
from .parts import COLLECTIONS
from .shapes import Definitions, Memo, Mismatch, Schema, Shape, Value


class Union(Shape):
    def __init__(self, members: Sequence[Shape]) -> None:
        self._members = members
        self.expected = " or ".join(dict.fromkeys(member.expected for member in members))

    def _rank(self, value: Value) -> list[tuple[int, int]]:
        """The distances and indexes of the members that may fit, the nearest first."""
        distances = [member.distance(value) for member in self._members]
        return sorted((distance, index) for index, distance in enumerate(distances) if distance is not None)

    def distance(self, value: Value) -> int | None:
        return next((distance for distance, _ in self._rank(value)), None)

    def load(self, value: Value, memo: Memo) -> Value:
        key = (id(self), id(value))
        outcome = memo[key] if key in memo else self._try_members(value, memo)
        if isinstance(value, dict | list):
            memo[key] = outcome
        if isinstance(outcome, Mismatch):
            raise outcome
        return outcome

    def _try_members(self, value: Value, memo: Memo) -> Value:
        """The loaded value, or the mismatch of the nearest member."""
        nearest = None
        ranked = self._rank(value)
        for place, (distance, index) in enumerate(ranked, 1):
            try:
                loaded = self._members[index].load(value, memo)
            except Mismatch as mismatch:
                nearest = nearest or mismatch
            else:
                rivals = [self._members[other] for equal, other in ranked[place:] if equal == distance]
                return _break_tie(loaded, rivals, value, memo)
        return nearest or Mismatch(f"expected {self.expected}")

    def schema(self, definitions: Definitions) -> Schema:
        return {"anyOf": [member.schema(definitions) for member in self._members]}


def _is_converted(loaded: Value, value: Value) -> bool:
    return isinstance(loaded, enum.Enum) or bool(loaded != value)


def _writes(loaded: Value, value: Value) -> bool:
    """Whether the payload is what a sender makes of the loaded value. As text, 1, 1.0 and true differ."""
    try:
        written = json.dumps(json.loads(to_json(loaded)), sort_keys=True)
        return written == json.dumps(value, sort_keys=True, default=json_default)
    except (TypeError, ValueError):
        return False


def _break_tie(first: Value, rivals: Sequence[Shape], value: Value, memo: Memo) -> Value:
    """Prefers the member that writes exactly this payload. If two do, the sender may have meant either."""
    if not rivals or not _is_converted(first, value):
        return first
    readings = [first]
    for rival in rivals:
        # The validators of a class may raise anything for a payload that is not meant for it.
        with contextlib.suppress(Exception):
            loaded = rival.load(value, memo)
            is_other_container = isinstance(loaded, COLLECTIONS) and type(loaded) is not type(first)
            if _is_converted(loaded, value) and loaded not in readings and not is_other_container:
                readings.append(loaded)
    exact = [one for one in readings if _writes(one, value)] if len(readings) > 1 else []
    if len(exact) > 1:
        names = " and ".join(type(one).__name__ for one in exact)
        return Mismatch(f"the members {names} of the union have the same JSON, so they require a tag")
    return exact[0] if exact else first
