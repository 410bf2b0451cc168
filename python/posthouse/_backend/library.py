"""Calls of the client core, on whichever back end this process has."""

from __future__ import annotations

import json
import threading
from typing import Any

from .base import LONG_TURN, SHORT_TURN, Answer, Backend, BackendError, Call, turn
from .choice import open_backend
from .process import check_fork, check_threads, is_forked, note_threads

__all__ = ["LONG_TURN", "SHORT_TURN", "Answer", "Call", "check_fork", "check_threads", "is_forked", "turn"]

_choosing = threading.RLock()
_chosen: Backend | None = None


def chosen() -> Backend:
    """The back end, which may still be loading.

    It is loaded at its first use and no sooner, so that a program can fork until then. Swift's runtime remembers the id
    of each thread that it has seen, and a forked child, whose thread has another one, would wait for itself."""
    global _chosen
    check_fork()
    if backend := _chosen:
        return backend
    with _choosing:
        backend = _chosen = _chosen or open_backend()
        note_threads()
    return backend


def loaded() -> Backend:
    """The back end, once it is ready. After a failure, the next use tries again."""
    global _chosen
    backend = chosen()
    if loading := backend.loading:
        loading.finish(None)
        try:
            loading.answer()
        except BackendError:
            with _choosing:
                if _chosen is backend:
                    _chosen = None
            raise
        backend.loading = None
    return backend


def backend_name() -> str:
    """``native`` or ``wasm``. This makes the choice, but does not wait for the module to compile."""
    return (_chosen or chosen()).name


def check_may_wait() -> None:
    """Raises if this thread would wait for ever for an agent."""
    check_fork()
    if backend := _chosen:
        backend.check_may_wait()


def begin(method: str, fields: dict[str, Any], data: bytes = b"") -> Call:
    return loaded().begin(method, fields, data)


def run(method: str, fields: dict[str, Any]) -> Answer:
    """Makes a call that does not wait for the network."""
    check_threads()
    call = begin(method, fields)
    call.finish(None)
    return call.answer()


def compile_schema(text: bytes) -> int:
    """Returns the number of the compiled JSON Schema."""
    return loaded().compile_schema(text)


def check_schema(schema: int, text: bytes) -> dict[str, str] | None:
    """The ``path`` and ``message`` of a violation, or None if the JSON fits."""
    violation = (_chosen or loaded()).check_schema(schema, text)
    return json.loads(violation.decode(errors="replace")) if violation else None


def release_schema(schema: int) -> None:
    if _chosen and not is_forked():
        _chosen.release_schema(schema)
