"""Lets any thread wake a task."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from contextlib import suppress

Bell = asyncio.Future[None]


def _set(*bells: Bell) -> None:
    for bell in bells:
        if not bell.done():
            bell.set_result(None)


def ring(bells: Iterable[Bell]) -> None:
    """Wakes the tasks that sleep on them. For any thread. Each event loop is woken once, as that is a system call."""
    by_loop: dict[asyncio.AbstractEventLoop, list[Bell]] = {}
    for bell in bells:
        by_loop.setdefault(bell.get_loop(), []).append(bell)
    for loop, its_bells in by_loop.items():
        # A loop that was closed meanwhile waits for nothing.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(_set, *its_bells)


async def sleep(bell: Bell, end: float | None) -> None:
    """Until the bell rings, or the time ``end`` of ``time.monotonic``."""
    timer = None if end is None else bell.get_loop().call_later(end - time.monotonic(), _set, bell)
    try:
        await bell
    finally:
        if timer:
            timer.cancel()
