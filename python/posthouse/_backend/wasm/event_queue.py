"""A port's events, on their way from the host's thread to an event loop."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence

from ...errors import PosthouseError


class EventQueue:
    """The module's flow control bounds it."""

    def __init__(self) -> None:
        # The frames of each turn, with the leases that the turn has withdrawn.
        self.batches: deque[tuple[bytes, Sequence[int]]] = deque()
        self.failure: PosthouseError | None = None
        # Wakes the event loop, once the port has one.
        self.wake: Callable[[], None] = lambda: None

    def has_withdrawn(self, lease: int) -> bool:
        """Whether the lease has ended in a turn whose events the program has not read."""
        return any(lease in withdrawn for _, withdrawn in self.batches.copy())

    def fail(self, failure: PosthouseError) -> None:
        self.failure = failure
        self.wake()
