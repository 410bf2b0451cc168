"""Waits for the back end without blocking the event loop."""

from __future__ import annotations

import asyncio

from . import library
from .base import Call
from .bell import Bell, ring, sleep

__all__ = ["Bell", "finish", "load", "ring", "sleep"]


async def finish(call: Call, end: float | None) -> bool:
    """Whether the call has ended by the time ``end``. It goes on when this task is cancelled."""
    library.check_may_wait()
    bell: Bell = asyncio.get_running_loop().create_future()
    call.listen(bell)
    try:
        if not call.wait(0):
            await sleep(bell, end)
        return call.wait(0)
    finally:
        call.forget(bell)


async def load() -> None:
    """Waits until the back end is ready. That takes seconds if the module has to be compiled."""
    library.check_threads()
    if loading := library.chosen().loading:
        await finish(loading, None)
        library.loaded()
