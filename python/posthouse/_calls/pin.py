"""Keeps the calls of a session at the worker that its first call has reached."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator

from .. import _arguments
from ..errors import CallError, PosthouseError, TransportError
from .port import Exchange

# A skill, a key, and the user whose own the key is.
Job = tuple[str, str, str]


class WorkerPin:
    """Until the worker is known, one call at a time chooses it, and the others wait."""

    def __init__(self, worker: str | None = None) -> None:
        self.worker = _arguments.optional_word(worker, "worker")
        # A call is addressed to `worker`, so the session can no longer follow its first call to another one.
        self._is_fixed = False
        self._has_result_without_address = False
        # The event is set when the call that chooses has named its worker, or has ended.
        self._choice: asyncio.Event | None = None
        # A first call that goes on without its caller.
        self._job: Job | None = None
        self._is_job_stored = False

    async def address(
        self, job: Job | None, limit: float | None, wait_for_job: Callable[[str, str, str], Awaitable[Exchange]]
    ) -> str | None:
        """The address for a call. With None, the call enters ``choosing`` before its next await."""
        try:
            async with asyncio.timeout(_arguments.seconds(limit)):
                while self.worker is None:
                    if self._choice:
                        await self._choice.wait()
                    elif self._job and self._job != job:
                        with self._turn():
                            await self._learn_from(self._job, wait_for_job)
                    else:
                        break
        except TimeoutError:
            remedy = "begin a session with a short call"
            text = f"transport error: the session's first call has not chosen a worker in time ({remedy})"
            raise TransportError(text, "timeout", remedy) from None
        if self.worker is None and self._has_result_without_address:
            remedy = "upgrade the skill's workers to 0.4.0, and use no key of a call from outside the session"
            text = f"runtime error: the session's first call has not named its worker ({remedy})"
            raise PosthouseError(text, "unimplemented", remedy)
        self._is_fixed = self.worker is not None
        return self.worker

    async def _learn_from(self, job: Job, wait_for_job: Callable[[str, str, str], Awaitable[Exchange]]) -> None:
        try:
            self.end_job(job, await wait_for_job(*job))
        except PosthouseError as error:
            if error.code != "not_found":
                raise
            if self._is_job_stored:
                remedy = "begin a new session"
                text = f"runtime error: the session's first job was removed before it named its worker ({remedy})"
                raise CallError(text, "worker_gone", remedy) from error
            self._job = None

    @contextlib.contextmanager
    def _turn(self) -> Iterator[asyncio.Event]:
        self._choice = choice = asyncio.Event()
        try:
            yield choice
        finally:
            self._choice = None
            choice.set()

    @contextlib.contextmanager
    def choosing(self, exchange: Exchange, job: Job | None) -> Iterator[None]:
        """Surrounds a call without an address."""

        def adopt() -> None:
            if not self._is_fixed:
                self.worker = exchange.worker
            choice.set()

        with self._turn() as choice:
            self._job = job
            exchange.on_worker = adopt
            try:
                yield
                self._is_job_stored = job is not None
            finally:
                exchange.on_worker = None
                self._has_result_without_address = exchange.has_result and not exchange.worker
        if exchange.worker and exchange.worker != self.worker:
            remedy = "begin a new session"
            text = f"runtime error: the session's first call has finished at another worker than its others ({remedy})"
            raise CallError(text, "worker_gone", remedy)

    def end_job(self, job: Job, exchange: Exchange) -> None:
        """Learns the worker from an exchange that has read a call to its end."""
        if job == self._job and self.worker is None:
            self._job = None
            self._is_job_stored = False
            self.worker = exchange.worker or None
            self._has_result_without_address = exchange.has_result and not exchange.worker
