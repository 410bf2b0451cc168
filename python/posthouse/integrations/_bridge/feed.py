"""A subscription at its worker. It outlives the calls that read it, which are its legs."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections import deque
from collections.abc import AsyncGenerator, Callable

from ..._calls.port import PIECE_COST
from ..._calls.worker import current_lease
from .wire import LEG_SECONDS, Json

# Bytes of parts that the client has not acknowledged. At this size the source waits, and the leg ends.
BUFFER_BYTES = 256 << 10
# Seconds for which a subscription waits for its next leg.
LINGER_SECONDS = 60.0


class Feed:
    """Numbers a source's parts, and stores each until a later leg acknowledges it."""

    def __init__(self, source: AsyncGenerator[Json, None], on_close: Callable[[], None]) -> None:
        self.is_closed = False
        self._on_close = on_close
        # The parts from the number `_first` on, with their sizes.
        self._parts: deque[tuple[Json, int]] = deque()
        self._first = 0
        self._bytes = 0
        self._has_ended = False
        self._error: Exception | None = None
        # The number of the newest leg. Older legs end.
        self._leg = 0
        self._changed = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._expiry = self._loop.call_later(LINGER_SECONDS, self.close)
        self.task = asyncio.create_task(self._fill(source))

    def can_resume(self, received: int) -> bool:
        return self._first <= received <= self._first + len(self._parts)

    def is_complete(self, received: int) -> bool:
        return self._has_ended and received == self._first + len(self._parts)

    async def leg(self, received: int) -> AsyncGenerator[Json, None]:
        """Yields the parts after the first ``received``, and raises the source's error after the last one."""
        self._leg += 1
        leg = self._leg
        self._expiry.cancel()
        while self._first < received:
            self._bytes -= self._parts.popleft()[1]
            self._first += 1
        self._notify()
        until = self._loop.time() + LEG_SECONDS
        try:
            while leg == self._leg and self._loop.time() < until:
                if received < self._first + len(self._parts):
                    yield self._parts[received - self._first][0]
                    received += 1
                elif self._error:
                    raise self._error
                elif self._has_ended or self.is_closed or self._bytes >= BUFFER_BYTES:
                    return
                else:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout_at(until):
                            await self._changed.wait()
        finally:
            if leg == self._leg and not self.is_closed:
                self._expiry = self._loop.call_later(LINGER_SECONDS, self.close)

    def close(self) -> None:
        if self.is_closed:
            return
        self.is_closed = True
        self._expiry.cancel()
        self.task.cancel()
        self._notify()
        self._on_close()

    async def _fill(self, source: AsyncGenerator[Json, None]) -> None:
        # Calls that the source makes must not end with the first leg.
        current_lease.set(0)
        try:
            async with contextlib.aclosing(source):
                async for part in source:
                    size = len(json.dumps(part)) + PIECE_COST
                    self._parts.append((part, size))
                    self._bytes += size
                    self._notify()
                    while self._bytes >= BUFFER_BYTES:
                        await self._changed.wait()
            self._has_ended = True
        except Exception as error:
            self._error = error
        self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed.clear()
