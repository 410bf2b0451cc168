"""Runs blocking work for an event loop, and coroutines for blocking programs."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import inspect
import logging
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from typing import Any, TypeVar

from .._backend import library
from .._optional import imported
from .._system.threads import result_of, start_thread
from .thread_pool import Ending, ThreadPool

logger = logging.getLogger("posthouse")
T = TypeVar("T")

_pool = ThreadPool()
_starting = threading.Lock()
_background: asyncio.AbstractEventLoop | None = None


def in_thread(work: Callable[[], T], on_end: Callable[[], None] | None = None) -> asyncio.Future[T]:
    """Runs the work in a thread that does not hold up the program's exit.

    Cancelling the future does not stop the thread. ``on_end`` runs in the event loop when the work has really ended."""
    loop = asyncio.get_running_loop()
    outcome: asyncio.Future[T] = loop.create_future()

    def finish(resolve: Callable[[], None]) -> None:
        if not outcome.cancelled():
            resolve()
        if on_end:
            on_end()

    def report(resolve: Callable[[], None]) -> None:
        # The loop may have been closed meanwhile.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(finish, resolve)

    def run() -> Ending:
        try:
            result = _as_in_new_thread(work)
        except BaseException as error:
            # A future refuses StopIteration, and SystemExit would end the event loop.
            is_plain = isinstance(error, Exception) and not isinstance(error, StopIteration)
            fail = functools.partial(outcome.set_exception, error if is_plain else RuntimeError(repr(error)))
            return Ending(functools.partial(report, fail), has_failed=True)
        return Ending(functools.partial(report, functools.partial(outcome.set_result, result)))

    _pool.run(functools.partial(contextvars.copy_context().run, run))
    return outcome


def _as_in_new_thread(work: Callable[[], T]) -> T:
    """Leaves the thread's next work neither a closed event loop nor a broken connection."""
    has_failed = True
    try:
        result = work()
        has_failed = False
        return result
    finally:
        asyncio.set_event_loop(None)
        _close_django_connections(is_thread_ending=has_failed)


def _close_django_connections(is_thread_ending: bool) -> None:
    """Django has a connection for each thread, and closes a broken one only at the end of a web request."""
    if (conf := imported("django.conf")) and conf.settings.configured and (django := imported("django.db")):
        for connection in django.connections.all():
            if is_thread_ending or connection.errors_occurred:
                with contextlib.suppress(django.Error):
                    connection.close()


async def in_loop(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> T:
    """Runs the work in this event loop. A handler in a thread may run an event loop of its own."""
    if asyncio.get_running_loop() is loop:
        return await work
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, loop))


def wait_in_thread(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T], method: str) -> T:
    """Runs the work of an async method in the event loop, for a handler that is a plain function."""
    if asyncio._get_running_loop() is loop:
        work.close()
        raise RuntimeError(f"{method}_blocking would block the event loop: use `await` with `{method}`")
    return asyncio.run_coroutine_threadsafe(work, loop).result()


async def run_callback(function: Callable[..., object], *arguments: object) -> object:
    """Runs a function of the program. A plain one may block, so it gets a thread."""
    work = functools.partial(function, *arguments)
    result = work() if inspect.iscoroutinefunction(function) else await in_thread(work)
    return await result if inspect.isawaitable(result) else result


def _run_forever(made: concurrent.futures.Future[asyncio.AbstractEventLoop]) -> None:
    try:
        # On Windows, a loop that the main thread makes would take the wake-up by signals from the program's own loop.
        loop = asyncio.new_event_loop()
    except Exception as error:
        made.set_exception(error)
        return
    made.set_result(loop)
    while True:
        try:
            loop.run_forever()
        except (SystemExit, KeyboardInterrupt):
            # Only this thread would end, and all blocking agents would hang.
            logger.exception("an async handler of a blocking agent cannot end the program")


def run_blocking(work: Coroutine[Any, Any, T]) -> T:
    """Runs the work in this process's event loop for blocking callers. Ctrl-C cancels it."""
    global _background
    try:
        library.check_may_wait()
    except RuntimeError:
        work.close()
        raise
    with _starting:
        if _background is None:
            made: concurrent.futures.Future[asyncio.AbstractEventLoop] = concurrent.futures.Future()
            start_thread(functools.partial(_run_forever, made), "posthouse calls")
            _background = made.result()
    if asyncio._get_running_loop() is _background:
        work.close()
        raise RuntimeError("an async handler cannot use a blocking agent: make the handler a plain function")
    outcome = asyncio.run_coroutine_threadsafe(work, _background)
    try:
        return result_of(outcome)
    finally:
        outcome.cancel()


def iterate_blocking(parts: AsyncIterator[Any]) -> Iterator[Any]:
    """Yields the parts to a blocking program. Once it is dropped, asyncio closes ``parts`` in the loop that ran it."""
    end = object()

    async def take() -> object:
        return await anext(parts, end)

    while (part := run_blocking(take())) is not end:
        yield part
