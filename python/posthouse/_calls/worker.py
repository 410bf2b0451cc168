"""Runs a skill's handler for each call that the relay leases to this agent."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import logging
import math
import time
import weakref
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from dataclasses import dataclass
from types import CoroutineType
from typing import TYPE_CHECKING, Any

from .. import _arguments
from .._arguments import milliseconds
from .._backend import frames
from ..call import Call, Handler, RetryPolicy, running_call
from ..call import current_lease as current_lease
from ..errors import PosthouseError
from . import handler_errors, questions, trace
from .payload import PLAIN_TYPES, Reader, Value, decode, encode, end_parts, send_blocking_parts, send_parts
from .port import Exchange, Port
from .request_check import RequestCheck
from .service import Service
from .threads import in_thread

if TYPE_CHECKING:
    from .children import Children

logger = logging.getLogger("posthouse")

# Seconds for cancelled handlers to clean up. With the default grace period that is half of Kubernetes' 30 s.
CLEANUP_SECONDS = 5.0
# Seconds for a stop hook.
HOOK_SECONDS = 30.0
# After a request has taken so long to load, its handler starts only if the lease still holds.
SLOW_LOAD_SECONDS = 0.05
# The most leases that the relay gives one worker.
MOST_SLOTS = 4_096

DEFAULT_LEASE_MS = 10_000

_PARTS_SENT = object()


@dataclass(frozen=True, kw_only=True)
class SkillOptions:
    """How a skill is served. ``Agent.skill`` explains the fields."""

    concurrency: int = 16
    control_slots: int = 0
    rate: float | None = None
    max_running: int | None = None
    max_waiting: int | None = None
    callers: Sequence[str] = ()
    requires_verified: bool | None = None
    attempts: int = 5
    lease: float | None = None
    keep: float = 86_400.0
    stream_input: bool = False
    max_input: int = 64 << 20
    retry: RetryPolicy | None = None
    attempt_timeout: float | None = None
    idle_life: float | None = None
    on_abort: Handler | None = None
    # The fields of the command LIST. Without them, the catalogue has the skill's name alone.
    list_fields: bytes = b""
    check: RequestCheck | None = None
    service: Service | None = None

    def __post_init__(self) -> None:
        if not isinstance(self.retry, RetryPolicy | None):
            raise TypeError(f"retry must be a RetryPolicy, not {type(self.retry).__name__}")
        _arguments.interval(self.attempt_timeout, "attempt_timeout")
        _arguments.interval(self.idle_life, "idle_life")
        # Invalid limits raise where the skill is declared.
        self.limit_fields()

    def limit_fields(self) -> bytes:
        return frames.encode_limit(
            rate=_arguments.rate(self.rate),
            max_running=_arguments.limit(self.max_running, "max_running"),
            max_waiting=_arguments.limit(self.max_waiting, "max_waiting"),
            max_input=0 if self.stream_input else _arguments.count(self.max_input, "max_input"),
            is_lease_default=self.lease is None,
            control_slots=_arguments.limit(self.control_slots or None, "control_slots", MOST_SLOTS),
        )

    def serve_fields(self, skill: str) -> bytes:
        return frames.encode_serve(
            queue=skill,
            concurrency=_arguments.count(self.concurrency, "concurrency"),
            attempts=_arguments.count(self.attempts, "attempts"),
            lease_ms=DEFAULT_LEASE_MS if self.lease is None else milliseconds(self.lease, "lease"),
            keep_ms=milliseconds(self.keep, "keep"),
            idle_life_ms=math.ceil(_arguments.interval(self.idle_life, "idle_life") * 1000),
            requires_verified=bool(self.requires_verified),
            callers=[str(one) for one in self.callers],
        )

    def supervise_fields(self) -> bytes:
        timeout = _arguments.limit_milliseconds(self.attempt_timeout, "attempt_timeout")
        allows_unverified = self.requires_verified is False
        checks = f"{'parts' if self.stream_input else 'whole'} {self.max_input}"
        has_hook = self.on_abort is not None
        if self.retry is None:
            return frames.encode_supervise(
                attempt_timeout_ms=timeout, allows_unverified=allows_unverified, checks=checks, has_abort_hook=has_hook
            )
        return frames.encode_supervise(
            backoff_initial_ms=_arguments.limit_milliseconds(self.retry.initial, "initial"),
            backoff_percent=round(self.retry.factor * 100),
            backoff_maximum_ms=_arguments.limit_milliseconds(self.retry.maximum, "maximum"),
            attempt_timeout_ms=timeout,
            allows_unverified=allows_unverified,
            checks=checks,
            has_abort_hook=has_hook,
        )


class Worker:
    """Serves one skill. ``serving`` gets the skill's fingerprint; ``ended`` is done when the worker has stopped."""

    def __init__(
        self, port: Port, skill: str, handler: Handler, options: SkillOptions, children: Children | None
    ) -> None:
        self.port = port
        self.children = children
        self.skill = skill
        self.handler = handler
        self.options = options
        self.is_async = inspect.iscoroutinefunction(handler) or inspect.isasyncgenfunction(handler)
        # The library bounds these by the skill's concurrency.
        self.attempts: set[Attempt] = set()
        # Made for a stop, as an event takes a kilobyte of each idle skill.
        self._became_idle: asyncio.Event | None = None
        self._wind_downs: list[asyncio.Task[None]] = []
        self.exchange = port.begin(frames.COMMAND_SERVE, options.serve_fields(skill))
        self.exchange.command(frames.COMMAND_SUPERVISE, options.supervise_fields())
        self.exchange.command(frames.COMMAND_LIMIT, options.limit_fields())
        if options.list_fields:
            self.exchange.command(frames.COMMAND_LIST, options.list_fields)
        self.exchange.on_lease = functools.partial(Attempt, self)
        self.serving: asyncio.Future[str] = port.loop.create_future()
        self.ended = port.loop.create_task(self._watch())
        if options.service:
            options.service.bind(self)

    async def _watch(self) -> None:
        while (event := await self.exchange.next()).code != frames.EVENT_STOPPED:
            if event.code == frames.EVENT_SERVING:
                self.serving.set_result(frames.ServingEvent(event.fields).fingerprint)

    async def wait_until_serving(self) -> None:
        """Raises why the skill cannot be served."""
        if self.serving.done():
            return
        either: list[asyncio.Future[Any]] = [self.serving, self.ended]
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        if not self.serving.done():
            self.ended.result()

    def resize(self, concurrency: int) -> None:
        self.exchange.command(frames.COMMAND_RESIZE, frames.encode_resize(concurrency=concurrency))

    def retire(self) -> None:
        """Accepts only the calls that are addressed to this worker from now on."""
        self.exchange.command(frames.COMMAND_RETIRE)

    def drain(self, grace: float) -> None:
        """Accepts no more calls, and cancels those that still run after so many seconds. It can only shorten them."""
        if self.options.service and grace > 0 and self.serving.done():
            winding = self.port.loop.create_task(self._wind_down(self.options.service, self.port.loop.time() + grace))
            self._wind_downs.append(winding)
            self.ended.add_done_callback(lambda _: winding.cancel())
        else:
            self._end(grace)

    async def _wind_down(self, service: Service, deadline: float) -> None:
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(deadline):
                    await service.wind_down()
        finally:
            self._end(max(deadline - self.port.loop.time(), 0))

    def _end(self, grace: float) -> None:
        self.exchange.command(frames.COMMAND_END, frames.encode_end(grace_ms=milliseconds(grace)))

    async def wait_until_stopped(self) -> None:
        """Waits for the end of a drain, and then for the cancelled handlers."""
        with contextlib.suppress(PosthouseError):
            if not self.ended.cancelled():
                await asyncio.shield(self.ended)
        try:
            async with asyncio.timeout(CLEANUP_SECONDS):
                while self.attempts:
                    self._became_idle = self._became_idle or asyncio.Event()
                    self._became_idle.clear()
                    await self._became_idle.wait()
        except TimeoutError:
            text = "%d handlers of %s still run %g s after they were cancelled"
            logger.warning(text, len(self.attempts), self.skill, CLEANUP_SECONDS)

    async def stop(self, grace: float) -> None:
        self.drain(grace)
        await self.wait_until_stopped()

    def remove(self, attempt: Attempt) -> None:
        self.attempts.discard(attempt)
        if self._became_idle and not self.attempts:
            self._became_idle.set()


class Attempt:
    """One run of a handler. It holds its slot until its task and its thread have both ended."""

    _has_task = True
    _has_thread = False

    def __init__(
        self, worker: Worker, lease: Exchange, fields: frames.LeaseEvent, state_form: int, state: bytes
    ) -> None:
        self._worker = worker
        self._lease = lease
        reader = Reader(lease, worker.options.max_input)
        self._call: Call[Any] = Call(worker.skill, fields, reader, worker.options.check, worker.children)
        self._task = worker.port.loop.create_task(self._answer(fields, state_form, state))
        self._task.add_done_callback(self._end_task)
        lease.on_failure = self._cancel
        worker.attempts.add(self)

    def _cancel(self) -> None:
        self._call.is_cancelled = True
        self._task.cancel()

    async def _answer(self, fields: frames.LeaseEvent, state_form: int, state: bytes) -> None:
        call = self._call
        options = self._worker.options
        is_loaded = False
        try:
            # A call whose download is cut short uses up no attempt. Decoding and checking it belong to the attempt.
            if not options.stream_input and not call._reader.gather_whole():
                await call._reader.gather()
            if not self._lease.claim():
                return
            claimed_at = time.monotonic()
            abort_code = fields.abort_code
            if not options.stream_input and not abort_code:
                call.input = call._reader.value(joins=True)
                if options.service and call.caller.user:
                    call.input = options.service.unwrap(call.input)
                if options.check:
                    call.input = options.check.load(call.input)
            is_loaded = True
            if state_form:
                call.state = decode(state_form & frames.FORM_KIND, state)
            if fields.answer:
                call.answer = questions.read_answer(fields.answer, fields.answer_schema)
            if time.monotonic() - claimed_at > SLOW_LOAD_SECONDS:
                # The lease may have ended meanwhile. The loop reads that news before it runs a timer.
                await asyncio.sleep(0.001)
            current_lease.set(self._lease.handle)
            running_call.set(weakref.ref(call))
            call._service = options.service
            with trace.answering(call):
                await (self._run_abort_hook() if abort_code else self._run())
            # As a callback this would cost another turn of the loop.
            self._task.remove_done_callback(self._end_task)
            self._end_task()
        except (SystemExit, KeyboardInterrupt, GeneratorExit):
            raise
        except BaseException as error:
            # Any other CancelledError comes from something that the handler has awaited, and is its error.
            if isinstance(error, asyncio.CancelledError) and self._task.cancelling():
                call.is_cancelled = True
                raise
            if not self._lease.is_over:
                policy = options.retry if is_loaded else None
                handler_errors.report(self._lease, call, error, policy, is_refusal=not is_loaded)

    async def _run(self) -> None:
        if self._worker.is_async:
            result = self._worker.handler(self._call)
        elif (result := await self._in_thread(self._run_plain)) is _PARTS_SENT:
            return await end_parts(self._lease)
        if type(result) is CoroutineType or inspect.isawaitable(result):
            result = await result
        if type(result) not in PLAIN_TYPES and isinstance(result, AsyncIterator | Iterator):
            service = self._call._service
            if not (service and isinstance(result, AsyncIterator) and service.has_one_result(self._call.input)):
                return await send_parts(self._lease, result, self._in_thread)
            parts = [part async for part in result]
            result = parts[0] if len(parts) == 1 else parts
        form, data = encode(result)
        if not self._lease.try_send(form, data, True):
            await self._lease.send(form, data, True)

    async def _run_abort_hook(self) -> None:
        hook = self._worker.options.on_abort
        assert hook
        work = functools.partial(hook, self._call)
        result = work() if inspect.iscoroutinefunction(hook) else await self._in_thread(work)
        if inspect.isawaitable(result):
            await result
        await end_parts(self._lease)

    def _run_plain(self) -> Value:
        """An iterator is read in the handler's own thread, as it may use that thread's connection to a database."""
        result = self._worker.handler(self._call)
        if not isinstance(result, Iterator) or inspect.isawaitable(result) or self._call.is_cancelled:
            return result
        send_blocking_parts(self._lease, result)
        return _PARTS_SENT

    def _in_thread(self, work: Callable[[], Value]) -> asyncio.Future[Value]:
        outcome = in_thread(work, self._end_thread)
        self._has_thread = True
        return outcome

    def _end_thread(self) -> None:
        self._has_thread = False
        self._release()

    def _end_task(self, _: object = None) -> None:
        self._has_task = False
        self._release()

    def _release(self) -> None:
        if self._has_thread or self._has_task:
            return
        lease = self._lease
        lease.on_failure = None
        if lease.error:
            self._worker.port.send(lease.handle, frames.COMMAND_END, frames.encode_end())
        elif not lease.is_over:
            self._abandon()
        self._worker.remove(self)

    def _abandon(self) -> None:
        """Ends the lease of a task that has neither answered nor failed."""
        if self._task.cancelled() and self._worker.ended.cancelling():
            # The exiting program has cancelled all tasks. That is not this call's fault, so it costs no attempt.
            self._worker.drain(0)
            self._lease.end()
        else:
            self._lease.end(frames.COMMAND_RETRY, frames.encode_retry())
