"""Decides the race between a program that starts a handler and a worker that gives the lease back."""

from __future__ import annotations

from collections import deque

from .event_queue import EventQueue


class Claims:
    """The first to enter a lease wins, as ``dict.setdefault`` is atomic. An entry stays for about one turn."""

    def __init__(self) -> None:
        # True: the program has claimed the lease. False: the module has withdrawn it.
        self._winners: dict[int, bool] = {}
        # The claims that the module does not know yet.
        self.begun: deque[int] = deque()
        # The leases that the module has withdrawn, until it has given all their events.
        self.withdrawn: list[int] = []

    def claim(self, lease: int, events: EventQueue) -> bool:
        """The port's events are read second, as a withdrawn lease enters them before it leaves the table."""
        if not self._winners.setdefault(lease, True):
            return False
        if events.batches and events.has_withdrawn(lease):
            self.forget([lease])
            return False
        self.begun.append(lease)
        return True

    def withdraw(self, lease: int) -> bool:
        if self._winners.setdefault(lease, False):
            return False
        self.withdrawn.append(lease)
        return True

    def forget(self, leases: list[int]) -> None:
        for lease in leases:
            self._winners.pop(lease, None)
