"""Shares a bridge's slots and memory among its callers."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter, deque
from collections.abc import Iterator

from ...call import Caller


def owner_of(caller: Caller) -> str:
    """Whom state belongs to. Any agent can take a name, so this is the tenant and the key."""
    return f"{caller.tenant}/{caller.fingerprint}"


class Quota:
    """Of what the others leave, a caller can take three quarters and a tenant seven eighths."""

    def __init__(self, total: int) -> None:
        self._free = total
        self._used: Counter[str] = Counter()

    def admits(self, caller: Caller) -> bool:
        return self._used[owner_of(caller)] < 3 * self._free and self._used[caller.tenant] < 7 * self._free

    def add(self, caller: Caller, amount: int) -> None:
        self._free -= amount
        for name in (owner_of(caller), caller.tenant):
            self._used[name] += amount
            if not self._used[name]:
                del self._used[name]

    @contextlib.contextmanager
    def holding(self, caller: Caller, amount: int = 1) -> Iterator[None]:
        self.add(caller, amount)
        try:
            yield
        finally:
            self.add(caller, -amount)


class FairSlots:
    """A semaphore that serves tenants in turn, and within a tenant its callers, as the relay does."""

    def __init__(self, count: int) -> None:
        self.free = count
        # By tenant and caller, each in the order of their turns. No inner collection is empty.
        self._waiting: dict[str, dict[str, deque[asyncio.Future[None]]]] = {}

    async def acquire(self, caller: Caller, unless: asyncio.Future[None] | None = None) -> bool:
        """Waits for a slot. Returns False, without a slot, if ``unless`` is done first."""
        if self.free:
            self.free -= 1
            return True
        turn = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(caller.tenant, {}).setdefault(caller.name, deque()).append(turn)
        try:
            await asyncio.wait({turn, unless or turn}, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            if turn.done():
                self.release()
            raise
        finally:
            if not turn.done():
                self._remove(caller.tenant, caller.name, turn)
        return turn.done()

    def release(self) -> None:
        if not self._waiting:
            self.free += 1
            return
        tenant = next(iter(self._waiting))
        callers = self._waiting[tenant] = self._waiting.pop(tenant)
        name = next(iter(callers))
        turns = callers[name] = callers.pop(name)
        turns[0].set_result(None)
        self._remove(tenant, name, turns[0])

    def _remove(self, tenant: str, name: str, turn: asyncio.Future[None]) -> None:
        callers = self._waiting[tenant]
        callers[name].remove(turn)
        if not callers[name]:
            del callers[name]
        if not callers:
            del self._waiting[tenant]
