"""Threads for blocking work, which are used again."""

from __future__ import annotations

import functools
import queue
import threading
from collections.abc import Callable
from typing import NamedTuple

from .._system.threads import start_thread


class Ending(NamedTuple):
    """How a piece of work has ended."""

    report: Callable[[], None]
    # Failed work may have left something half done in its thread, such as a transaction. That thread ends.
    has_failed: bool = False


# Neither the work nor its report raises.
Work = Callable[[], Ending]


class ThreadPool:
    """Has as many threads as there was work at one time, so a worker's slots bound them.

    Work never waits for a thread, as a handler may wait for another one. The threads do not hold up the program's exit,
    unlike those of ``concurrent.futures``.
    """

    def __init__(self, idle_seconds: float = 60.0) -> None:
        self._idle_seconds = idle_seconds
        self._lock = threading.Lock()
        # The inboxes of the idle threads. The newest is used first, so that surplus threads end.
        self._idle: list[queue.SimpleQueue[Work]] = []

    def run(self, work: Work) -> None:
        with self._lock:
            if self._idle:
                return self._idle.pop().put(work)
        inbox: queue.SimpleQueue[Work] = queue.SimpleQueue()
        inbox.put(work)
        start_thread(functools.partial(self._serve, inbox), "posthouse call")

    def _serve(self, inbox: queue.SimpleQueue[Work]) -> None:
        while work := self._wait(inbox):
            report, has_failed = work()
            if has_failed:
                return report()
            # The report frees a slot, whose next call must find this thread.
            with self._lock:
                self._idle.append(inbox)
            report()
            # An idle thread must not hold a request or a result in memory.
            del work, report

    def _wait(self, inbox: queue.SimpleQueue[Work]) -> Work | None:
        """Returns None if the thread is to end."""
        try:
            return inbox.get(timeout=self._idle_seconds)
        except queue.Empty:
            with self._lock:
                if not inbox.empty():
                    return inbox.get()
                self._idle.remove(inbox)
                return None
