"""Tells whether the thread or task that got some messages has dealt with them."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import threading
import weakref
from typing import Any

Holder = threading.Thread | asyncio.Task[Any]

_failed_threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()
_watching = threading.Lock()


def watch_threads() -> None:
    """Notes from now on which threads end by an exception. The previous ``threading.excepthook`` still runs."""
    if not _watching.acquire(blocking=False):
        return
    previous = threading.excepthook

    def note(failure: threading.ExceptHookArgs) -> None:
        if failure.thread is not None:
            _failed_threads.add(failure.thread)
        previous(failure)

    threading.excepthook = note


def current() -> list[Holder | None]:
    """This thread, and its running task if it has one."""
    with contextlib.suppress(RuntimeError):
        return [threading.current_thread(), asyncio.current_task()]
    return [threading.current_thread()]


def is_running(holder: Holder | None) -> bool:
    if isinstance(holder, threading.Thread):
        return holder.is_alive()
    return holder is not None and not holder.done()


def has_failed(holder: Holder | None) -> bool:
    """Whether it has ended by an exception or a cancellation."""
    if isinstance(holder, threading.Thread):
        return holder in _failed_threads
    # A failed task has a stack. Asking for its exception would keep asyncio from logging it.
    return holder is not None and holder.done() and (holder.cancelled() or bool(holder.get_stack(limit=1)))


def is_interrupted(holder: Holder | None) -> bool:
    """At a close: whether it has failed, is being cancelled, or is cut off by the interpreter's exit."""
    main = threading.main_thread()
    this = threading.current_thread()
    is_exiting = this is main and not main.is_alive()
    # `last_value` is the exception that nothing caught.
    if has_failed(holder) or (is_exiting and getattr(sys, "last_value", None) is not None):
        return True
    if isinstance(holder, threading.Thread):
        return is_exiting and holder.daemon and holder.is_alive()
    return holder is not None and not holder.done() and (is_exiting or holder.cancelling() > 0)
