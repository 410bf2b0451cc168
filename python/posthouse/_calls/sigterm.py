"""Tells each running ``serve()`` of SIGTERM, or of Ctrl-Break on Windows, unless the program handles or ignores it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import threading
import time
from typing import Self

from .. import _arguments
from .._backend import async_wait
from .._system.signals import POLL_SECONDS, TERMINATE
from .._system.threads import after_fork
from .worker import CLEANUP_SECONDS, HOOK_SECONDS

logger = logging.getLogger("posthouse")

# Seconds for the program to exit by itself after the drain.
EXIT_SECONDS = 10.0

_listeners: list[SigtermListener] = []


class SigtermListener:
    """Listens during a ``with`` block. Python lets only the main thread install the signal's handler."""

    def __init__(self, grace: float) -> None:
        self._drain_seconds = _arguments.seconds(grace, "grace") + CLEANUP_SECONDS
        self._has_signal = False
        self._waiter: asyncio.Future[None] | None = None
        self._is_noticed = threading.Event()
        self._has_left = threading.Event()

    def __enter__(self) -> Self:
        _listeners.append(self)
        if _is_main_thread() and signal.getsignal(TERMINATE) is signal.SIG_DFL:
            signal.signal(TERMINATE, _receive)
        return self

    def __exit__(self, *_: object) -> None:
        self._is_noticed.set()
        self._has_left.set()
        # A forked child has no listeners.
        with contextlib.suppress(ValueError):
            _listeners.remove(self)
        if not _listeners and _is_main_thread():
            _uninstall()

    async def wait(self) -> None:
        """Returns once the signal has come."""
        self._waiter = asyncio.get_running_loop().create_future()
        while not self._has_signal:
            await asyncio.wait([self._waiter], timeout=POLL_SECONDS)
        self._is_noticed.set()

    def notify(self) -> None:
        # A supervisor may signal both the process and its group, so a second signal does not cut the drain short.
        if self._has_signal:
            return
        self._has_signal = True
        if self._waiter:
            async_wait.ring([self._waiter])
        threading.Thread(target=self._ensure_exit, name="posthouse sigterm", daemon=True).start()

    def _ensure_exit(self) -> None:
        """The signal would have ended the process, so neither a blocked loop nor other work may keep it alive."""
        if not self._is_noticed.wait(self._drain_seconds):
            cause = "its event loop is blocked"
        elif not self._has_left.wait(self._drain_seconds + HOOK_SECONDS):
            cause = "the drain has not ended in time"
        elif any(other._has_signal and not other._has_left.is_set() for other in _listeners.copy()):
            # The last drain to end takes over.
            return
        else:
            time.sleep(EXIT_SECONDS)
            cause = f"it still runs {EXIT_SECONDS:g} s after serve() has returned"
        # A program that has installed a handler meanwhile decides for itself.
        if signal.getsignal(TERMINATE) in (_receive, signal.SIG_DFL):
            logger.error("the process is ended after %s, as %s", TERMINATE.name, cause)
            os._exit(128 + TERMINATE)


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def _receive(*_: object) -> None:
    listeners = _listeners.copy()
    for listener in listeners:
        listener.notify()
    # The last listener was in another thread, or a library has restored this handler after the listener's end.
    if not listeners and _uninstall():
        signal.raise_signal(TERMINATE)


def _uninstall() -> bool:
    """Restores the default action, unless the program has installed a handler meanwhile. Returns whether it did."""
    if signal.getsignal(TERMINATE) is not _receive:
        return False
    signal.signal(TERMINATE, signal.SIG_DFL)
    return True


def _reset_in_child() -> None:
    """``multiprocessing`` ends its forked workers with SIGTERM."""
    _listeners.clear()
    _uninstall()


after_fork(_reset_in_child)
