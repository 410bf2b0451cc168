"""Starts threads, waits for them, and notices the forks that leave them behind."""

from __future__ import annotations

import concurrent.futures
import contextlib
import os
import sys
import threading
from collections.abc import Callable
from typing import TypeVar

from .signals import POLL_SECONDS

T = TypeVar("T")

# The usual stack with glibc, for which Python's limits of recursion are made.
_STACK_BYTES = 8 << 20
# Guards the size of new stacks, which is a setting of the whole process.
_sizing = threading.RLock()


def _has_small_stacks() -> bool:
    """musl gives a thread 128 KiB by default, which a peer's deeply nested JSON would overflow."""
    if sys.platform == "linux":
        with contextlib.suppress(ValueError, OSError):
            return not os.confstr("CS_GNU_LIBC_VERSION")
    return sys.platform == "linux"


_HAS_SMALL_STACKS = _has_small_stacks()


def start_thread(work: Callable[[], object], name: str) -> threading.Thread:
    """Starts a daemon thread whose stack holds the deepest recursion that Python allows."""
    thread = threading.Thread(target=work, name=name, daemon=True)
    if not _HAS_SMALL_STACKS:
        thread.start()
        return thread
    with _sizing:
        chosen = threading.stack_size(_STACK_BYTES)
        try:
            threading.stack_size(max(chosen, _STACK_BYTES))
            thread.start()
        finally:
            threading.stack_size(chosen)
    return thread


def result_of(outcome: concurrent.futures.Future[T]) -> T:
    """Waits for another thread's result. Signal handlers run meanwhile, so Ctrl-C ends the wait."""
    while POLL_SECONDS and not outcome.done():
        with contextlib.suppress(TimeoutError):
            outcome.exception(POLL_SECONDS)
    return outcome.result()


def after_fork(reset: Callable[[], None]) -> None:
    """Has each forked child run the function. Windows does not fork."""
    if sys.platform != "win32":
        os.register_at_fork(after_in_child=reset)
