"""Stands in for addressed calls and control calls while a client, a worker or the relay runs 0.3.0 or earlier.

A search replaces the address: the envelope names the worker, any other one answers ``elsewhere``, and the client
tries a new affinity key. New keys prefer the caller's region, so a search can miss a worker in another one.

A backlog at the worker replaces control slots. The relay counts the work in it as running, so that work is lost in a
crash. Such a worker drains without retiring. An older client's sessions, subscriptions, pings and cancellations count
for the skill's ``rate`` and ``max_running``.

A worker of 0.2.0 has no sessions, serves no A2A card, and runs an MCP server's lifespan for every request. A client of
0.2.0 does not stay with one worker, and its subscriptions and streams end at its timeout."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections import OrderedDict
from collections.abc import Callable, Iterator

# Seconds for which a request waits for a known replica that takes no calls, as when it is stalled.
SEARCH_SECONDS = 10.0
# A search has seen all replicas after so many calls for each one that it has met. The relay gives new keys to the
# replicas in turn. If other callers make that random, one of two replicas is missed once in 4,096 searches.
SEARCH_CALLS_EACH = 12
SEARCH_CALLS = 512
# Seconds after its last request in which an older client is expected back.
EXPECTED_SECONDS = 600.0


def new_key() -> str:
    return secrets.token_hex(12)


class Trail:
    """A client's way to a replica that it cannot address."""

    def __init__(self) -> None:
        # This affinity key has last led to the replica.
        self.key = new_key()
        # The replica is alive while it renews the leases of these calls, even if it takes no new one.
        self.open_calls = 0
        # The replica has been missing since this time, by `time.monotonic`.
        self.missed_at: float | None = None

    def note_miss(self) -> None:
        self.missed_at = self.missed_at or time.monotonic()

    def skip_wait(self) -> None:
        """Has the next search end once it has seen all replicas."""
        self.missed_at = time.monotonic() - SEARCH_SECONDS

    @property
    def is_cold(self) -> bool:
        return bool(self.missed_at and not self.open_calls and time.monotonic() - self.missed_at >= SEARCH_SECONDS)


def has_seen_all(misses: list[str]) -> bool:
    """Ends a search by random affinity keys. ``misses`` has the replica that has answered each call."""
    del misses[SEARCH_CALLS:]
    return len(misses) >= min(SEARCH_CALLS_EACH * len(set(misses)), SEARCH_CALLS)


class Backlog:
    """An older client's sessions and cancellations are ordinary calls, which must not wait behind work.

    While such a client is expected, the worker takes every call from the queue, and the work waits here."""

    def __init__(self, concurrency: int, on_change: Callable[[], None]) -> None:
        self.is_in_use = False
        # The number is negative while requests that have lent their slots run beside the borrowers.
        self.free = concurrency
        self._on_change = on_change
        self._open_requests = 0
        self._expiry: asyncio.TimerHandle | None = None
        self._waiting: OrderedDict[asyncio.Future[None], None] = OrderedDict()

    @contextlib.contextmanager
    def serving_older_client(self) -> Iterator[None]:
        if self._expiry:
            self._expiry.cancel()
        self._open_requests += 1
        self._use(True)
        try:
            yield
        finally:
            self._open_requests -= 1
            if not self._open_requests:
                self._expiry = asyncio.get_running_loop().call_later(EXPECTED_SECONDS, self._use, False)

    def _use(self, is_in_use: bool) -> None:
        if is_in_use != self.is_in_use:
            self.is_in_use = is_in_use
            self._on_change()

    async def take_slot(self, unless: asyncio.Future[None] | None) -> bool:
        """Returns False, without a slot, if ``unless`` is done first."""
        if self.free > 0:
            self.free -= 1
            return True
        turn = asyncio.get_running_loop().create_future()
        self._waiting[turn] = None
        try:
            await asyncio.wait({turn, unless or turn}, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            self.add_slots(turn.done())
            raise
        finally:
            self._waiting.pop(turn, None)
        return turn.done()

    def add_slots(self, count: int) -> None:
        self.free += count
        while self.free > 0 and self._waiting:
            self.free -= 1
            self._waiting.popitem(last=False)[0].set_result(None)
