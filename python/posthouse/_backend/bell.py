"""Lets any thread wake a task."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress

Bell = asyncio.Future[None]


def _set(bell: Bell) -> None:
    if not bell.done():
        bell.set_result(None)


def ring(bell: Bell) -> None:
    """Wakes the task that sleeps on it. For any thread."""
    # A loop that was closed meanwhile waits for nothing.
    with suppress(RuntimeError):
        bell.get_loop().call_soon_threadsafe(_set, bell)


async def sleep(bell: Bell, end: float | None) -> None:
    """Until the bell rings, or the time ``end`` of ``time.monotonic``."""
    timer = None if end is None else bell.get_loop().call_later(end - time.monotonic(), _set, bell)
    try:
        await bell
    finally:
        if timer:
            timer.cancel()
