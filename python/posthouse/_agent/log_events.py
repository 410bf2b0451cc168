"""Passes the library's events (connects, losses, retries) to the logger ``posthouse``, in one thread per process."""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator
from typing import Any

from .._backend import library

TURN_SECONDS = 60.0
_LEVELS = {"debug": logging.DEBUG, "info": logging.INFO, "warning": logging.WARNING}

logger = logging.getLogger("posthouse")
_started = threading.Lock()


def start() -> None:
    """Starts the thread unless it runs."""
    if _started.acquire(blocking=False):
        threading.Thread(target=_forward, name="posthouse events", daemon=True).start()


def each(method: str) -> Iterator[dict[str, Any]]:
    """The events of one of the library's queues, without end."""
    while True:
        call = library.begin(method, {})
        while not call.wait(TURN_SECONDS):
            pass
        yield from call.answer().fields["events"]


def _forward() -> None:
    for event in each("events"):
        level = _LEVELS.get(event["level"], logging.WARNING)
        logger.log(level, "%s: %s", event["agent"], event["text"], extra={"agent": event["agent"]})
