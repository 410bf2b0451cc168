"""The signals that ask a process to stop."""

from __future__ import annotations

import asyncio
import signal
import sys
from collections.abc import Callable

# The longest wait of the main thread, if a signal does not interrupt it. On Windows that is so for locks and `select`.
POLL_SECONDS = 0.05 if sys.platform == "win32" else None

if sys.platform == "win32":
    # No process can send SIGTERM to another one here. Ctrl-Break can be sent to a single process group.
    TERMINATE = signal.SIGBREAK
    _STOPS = (TERMINATE, signal.SIGINT)
else:
    TERMINATE = signal.SIGTERM
    _STOPS = (TERMINATE, signal.SIGINT, signal.SIGHUP)


def on_stop(callback: Callable[[], object]) -> None:
    """Runs the callback in the running event loop at each signal to stop, except those that the process ignores."""
    on_stop_signal(lambda _: callback())


def on_stop_signal(callback: Callable[[int], object]) -> None:
    """Does the same as ``on_stop``, and passes the signal's number."""
    loop = asyncio.get_running_loop()
    for number in _STOPS:
        if signal.getsignal(number) is signal.SIG_IGN:
            continue
        if sys.platform == "win32":
            signal.signal(number, lambda received, _: loop.is_closed() or loop.call_soon_threadsafe(callback, received))
        else:
            loop.add_signal_handler(number, callback, number)
