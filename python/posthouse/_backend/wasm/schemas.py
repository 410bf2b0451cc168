"""Checks JSON Schemas on the calling thread, in instances of their own, so that no check delays a lease's renewal."""

from __future__ import annotations

import itertools
from collections import deque

from . import records
from .claims import Claims
from .host import Host, trapped
from .imports import Imports
from .records import Record

# Further instances, which as many threads have used at once, are freed.
_IDLE_INSTANCES = 4
# The module refuses a text of this length, so it need not hold a longer one.
_REFUSED_BYTES = (128 << 20) + 1


class _Checker:
    def __init__(self, host: Host) -> None:
        # This imports wasmtime, which only the host's thread may do first.
        from .instance import Instance

        self.instance = Instance(host.compiled, Imports(Claims()))
        self.compiled: set[int] = set()


class Schemas:
    """A check takes an idle instance, so it needs no lock. One that is interrupted or traps does not put it back."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._numbers = itertools.count(1)
        self._texts: dict[int, bytes] = {}
        self._idle: deque[_Checker] = deque(maxlen=_IDLE_INSTANCES)

    def compile(self, text: bytes) -> int:
        schema = next(self._numbers)
        self._texts[schema] = text[:_REFUSED_BYTES]
        if problem := self._ask(schema, []):
            self.release(schema)
            raise ValueError(problem.decode(errors="replace"))
        return schema

    def check(self, schema: int, text: bytes) -> bytes:
        return self._ask(schema, [(records.CHECK_SCHEMA, schema, text[:_REFUSED_BYTES])])

    def release(self, schema: int) -> None:
        """An instance frees the schema when it next compiles one."""
        self._texts.pop(schema, None)

    def _ask(self, schema: int, inputs: list[Record]) -> bytes:
        """Returns the last reply of a turn in an instance that has the schema."""
        try:
            checker = self._idle.pop()
        except IndexError:
            checker = _Checker(self._host)
        if schema not in checker.compiled:
            released = checker.compiled.difference(self._texts)
            checker.compiled -= released
            checker.compiled.add(schema)
            releases = [(records.RELEASE_SCHEMA, one, b"") for one in released]
            inputs = [*releases, (records.COMPILE_SCHEMA, schema, self._texts[schema]), *inputs]
        try:
            output = checker.instance.turn(inputs, is_long=True)
        except records.TrapError as error:
            raise trapped(str(error)) from None
        replies = [body.tobytes() for kind, _, body in output if kind == records.REPLY]
        self._idle.append(checker)
        return replies[-1]
