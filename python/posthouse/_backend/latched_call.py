"""The waiting for a call that another thread of Python ends."""

from __future__ import annotations

import threading
from collections.abc import Iterable

from .base import Call
from .bell import Bell, ring


class LatchedCall(Call):
    __slots__ = ("_bells", "_latch")

    def __init__(self) -> None:
        self._bells: list[Bell] = []
        # This lock is held until the call ends, and only shortens waits: `has_ended` is the truth.
        self._latch = threading.Lock()
        self._latch.acquire()

    def _sleep(self, seconds: float) -> None:
        if self._latch.acquire(timeout=seconds):
            self._open_latch()

    def _open_latch(self) -> None:
        try:
            self._latch.release()
        except RuntimeError:
            return

    @staticmethod
    def wake(calls: Iterable[LatchedCall]) -> None:
        """Wakes all who wait for these calls, whose ``has_ended`` is true. A repetition does no harm."""
        bells = []
        for call in calls:
            call._open_latch()
            bells += call._bells
        if bells:
            ring(bells)

    def listen(self, bell: Bell) -> None:
        self._bells.append(bell)

    def forget(self, bell: Bell) -> None:
        if bell in self._bells:
            self._bells.remove(bell)
