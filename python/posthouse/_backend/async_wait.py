"""Answers of the agent library for asyncio: one thread waits for all calls, so that none needs one of its own."""

from __future__ import annotations

import asyncio
import threading
import time
from contextlib import suppress

from . import library
from .library import Call

ALL_CALLS = 0
TURN_SECONDS = 60.0

Bell = asyncio.Future[None]

_lock = threading.Lock()
_waiting: dict[int, list[Bell]] = {}
_thread: threading.Thread | None = None


def _set(bell: Bell) -> None:
    if not bell.done():
        bell.set_result(None)


def ring(bell: Bell) -> None:
    """Wakes the task that sleeps on it. For any thread."""
    # A loop that was closed meanwhile waits for nothing.
    with suppress(RuntimeError):
        bell.get_loop().call_soon_threadsafe(_set, bell)


def _watch() -> None:
    while True:
        call = Call(ALL_CALLS)
        for ticket in call.answer().fields["tickets"] if call.wait(TURN_SECONDS) else ():
            with _lock:
                bells = _waiting.pop(int(ticket), ())
            for bell in bells:
                ring(bell)


def listen(call: Call, bell: Bell) -> None:
    """Rings the bell when the call ends. The caller looks afterwards whether it has ended already."""
    global _thread
    with _lock:
        if _thread is None:
            # From its first question on the library remembers which calls have ended.
            Call(ALL_CALLS).wait(0)
            _thread = threading.Thread(target=_watch, name="posthouse asyncio", daemon=True)
            _thread.start()
        _waiting.setdefault(call.ticket, []).append(bell)


def forget(call: Call, bell: Bell) -> None:
    with _lock:
        bells = _waiting.get(call.ticket, [])
        if bell in bells:
            bells.remove(bell)
            if not bells:
                del _waiting[call.ticket]


async def sleep(bell: Bell, end: float | None) -> None:
    """Until the bell rings, or the time ``end`` of ``time.monotonic``."""
    timer = None if end is None else bell.get_loop().call_later(end - time.monotonic(), _set, bell)
    try:
        await bell
    finally:
        if timer:
            timer.cancel()


async def finish(call: Call, end: float | None) -> bool:
    """Whether the call has ended by the time ``end``. It goes on when this task is cancelled."""
    library.check_fork()
    bell: Bell = asyncio.get_running_loop().create_future()
    listen(call, bell)
    try:
        if not call.wait(0):
            await sleep(bell, end)
        return call.wait(0)
    finally:
        forget(call, bell)
