"""Bounds the pieces that have arrived for one user's slow clients. The library sends each call a window of 4 MiB.

At most 128 MiB of one user's results wait for clients to read them. Beyond that, the largest get 502
``result_unread``, or their streams end. A job can be read again."""

from __future__ import annotations

import asyncio
import weakref

from ..._calls.port import Exchange
from ...errors import PosthouseError

CODE = "result_unread"
MOST_BYTES = 128 << 20
SWEEP_SECONDS = 0.25


class UnreadResults:
    def __init__(self) -> None:
        self._exchanges: weakref.WeakSet[Exchange] = weakref.WeakSet()
        self._timer: asyncio.TimerHandle | None = None

    def watch(self, exchange: Exchange) -> Exchange:
        self._exchanges.add(exchange)
        self._timer = self._timer or asyncio.get_running_loop().call_later(SWEEP_SECONDS, self._sweep)
        return exchange

    def _sweep(self) -> None:
        """Ends the largest reads beyond the limit. Their jobs go on."""
        sizes = {one: one.unread_bytes for one in self._exchanges if one.has_news}
        total = 0
        for exchange in sorted(sizes, key=sizes.__getitem__):
            total += sizes[exchange]
            if total > MOST_BYTES:
                text = f"the skill has run, but your clients have over {MOST_BYTES >> 20} MiB of results left to read"
                exchange.discard(PosthouseError(text, CODE))
            if exchange.is_over and not sizes[exchange]:
                self._exchanges.remove(exchange)
        self._timer = asyncio.get_running_loop().call_later(SWEEP_SECONDS, self._sweep) if self._exchanges else None
