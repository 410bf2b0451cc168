"""Saves the changes of a run's context if the graph has its own checkpointer, whose checkpoints have no context."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from collections.abc import Iterator

from langchain_core.callbacks import AsyncCallbackHandler
from langchain_core.tracers.context import register_configure_hook

from ..._calls.payload import Value
from .._toolkit.saved_context import SavedContext
from .._toolkit.served_run import ServedRun

_current: contextvars.ContextVar[ContextSaver | None] = contextvars.ContextVar("posthouse context", default=None)
register_configure_hook(_current, inheritable=True)


class ContextSaver(AsyncCallbackHandler):  # type: ignore[misc]
    raise_error = True

    def __init__(self, run: ServedRun, context: SavedContext) -> None:
        self._run = run
        self._context = context
        self._stored = run.record.context

    async def on_chain_end(self, outputs: Value, **_: Value) -> None:
        """A node's run ends before LangGraph stores its writes."""
        # What a blocking node runs in its thread is saved at that node's end.
        if asyncio.get_running_loop() is self._run.loop:
            self._context.capture()
            if (changes := self._run.record.context) != self._stored:
                await self._run.save()
                self._stored = changes


@contextlib.contextmanager
def saving(saver: ContextSaver | None) -> Iterator[None]:
    token = _current.set(saver)
    try:
        yield
    finally:
        _current.reset(token)
