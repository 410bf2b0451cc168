"""Calls and workers of one agent in one event loop. ``Agent``, ``send_task`` and the MCP server stand on it."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import io
import math
import time
import uuid
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from .. import _arguments
from .._agent.requests import AgentRequests
from .._agent.search import name_to_call
from .._arguments import call_milliseconds, limit_milliseconds, milliseconds
from .._backend import frames
from .._backend.events import Event
from .._typing.read_back import REQUEST
from .._typing.type_variables import Result
from ..call import Handler
from ..catalogue import FoundSkill
from ..errors import PosthouseError
from ..question import Question, QuestionHandler
from . import trace as _trace
from .payload import (
    END,
    PENDING,
    PLAIN_TYPES,
    Encoded,
    Reader,
    Value,
    decode,
    decoding_problem,
    encode,
    invalid_result,
    send_parts,
)
from .pin import Job, WorkerPin
from .port import PIECE_BYTES, Exchange, Port
from .questions import write_answer
from .threads import run_callback
from .worker import SkillOptions, Worker, current_lease

if TYPE_CHECKING:
    from .children import Children

# A request's form and data, or else its parts.
_Payload = tuple[int, bytes, AsyncIterator[Value] | Iterator[Value] | None]
# A worker ends a call with these errors. They are sealed, so the call's status does not tell them apart.
_WORKER_ERRORS = ("call_failed", "invalid_request", "too_large", "unverified_caller")


@dataclass(slots=True)
class CallOptions:
    """How a call is made. ``Agent.submit`` explains the fields."""

    timeout: float | None
    key: str | None = None
    wait: float | None = None
    affinity: str | None = None
    group: str | None = None
    strict_key: bool = False
    delay: float = 0.0
    attempts: int | None = None
    # If the main queue loses the call, as in a restore, it fails with `call_lost` and is not submitted again.
    reports_loss: bool = False
    # The key replays any outcome of a call that may have started, or was cancelled.
    replays: bool = False
    # The handler may ask, also without `on_question`.
    answers_questions: bool = False
    on_question: QuestionHandler | None = None
    worker: str | None = None
    is_control: bool = False
    # `Exchange.worker` gets the address of the worker that runs the call.
    reports_worker: bool = False
    # The call belongs to this session, which sets `worker` and `reports_worker`.
    pin: WorkerPin | None = None
    # These members of W3C Baggage are sent before those of the trace.
    baggage: str = ""
    # These W3C headers are sent if the program has no span of its own.
    trace: dict[str, str] | None = None
    # The caller claims to act for this user.
    user: str = ""
    # The key, the group and the affinity key are that user's own.
    is_per_user: bool = False
    # The program has made the group or the affinity key the user's own.
    has_users_group: bool = False
    # The lease whose child the call is, or 0.
    parent: int = 0
    # Only the timeout is set. `replace` does not copy this field.
    is_plain: bool = field(default=False, init=False)

    def act_for(self, user: str | None) -> None:
        self.user = user_name(user)
        self.is_per_user = True

    @property
    def key_user(self) -> str:
        """The user whose own the key is, or empty."""
        return self.user if self.is_per_user else ""

    def job(self, skill: str) -> Job | None:
        return (skill, self.key, self.key_user) if self.key else None

    def route(self, worker: str | None, is_control: bool, pin: WorkerPin | None) -> None:
        self.worker = worker
        self.is_control = is_control
        self.pin = pin

    def lookup_limit(self) -> float | None:
        """Seconds that the lookup of the tenant's name may take."""
        if self.wait is None:
            return self.timeout
        return min(_arguments.seconds(self.timeout), _arguments.seconds(self.wait, "wait"))

    def after(self, spent: float) -> CallOptions:
        """The options of a call that has already waited so many seconds."""
        return replace(self, timeout=_less(self.timeout, spent), wait=_less(self.wait, spent))

    def fields(self, skill: str, mode: int, carrier: dict[str, str] | None) -> bytes:
        if self.is_plain and not carrier:
            return _plain_fields(skill, mode, self.timeout, current_lease.get())
        _check_callback(self.on_question)
        carrier = carrier or self.trace or {}
        return frames.encode_call(
            queue=skill,
            mode=mode,
            timeout_ms=call_milliseconds(self.timeout),
            key="" if self.key is None else _arguments.key(self.key, "key"),
            traceparent=carrier.get("traceparent", ""),
            tracestate=carrier.get("tracestate", ""),
            wait_ms=limit_milliseconds(self.wait, "wait"),
            delay_ms=milliseconds(self.delay, "delay") if self.delay else 0,
            affinity="" if self.affinity is None else _arguments.key(self.affinity, "affinity"),
            group="" if self.group is None else _arguments.key(self.group, "group"),
            is_strict=self.strict_key,
            parent=self.parent or current_lease.get(),
            attempts=_arguments.limit(self.attempts, "attempts", _arguments.MOST_ATTEMPTS),
            reports_loss=self.reports_loss,
            answers_questions=self.answers_questions or self.on_question is not None,
            baggage=",".join(filter(None, (self.baggage, carrier.get("baggage")))),
            worker=_arguments.optional_word(self.worker, "worker") or "",
            is_control=self.is_control,
            reports_worker=self.reports_worker,
            user=self.user,
            is_per_user=self.is_per_user,
            has_users_group=self.has_users_group,
            is_child=bool(self.parent),
            replays=self.replays,
        )


@functools.lru_cache(256)
def plain_options(timeout: float) -> CallOptions:
    """The options of calls that have only this timeout. They are shared, so they must not be changed."""
    options = CallOptions(timeout)
    options.is_plain = True
    return options


def user_name(user: str | None) -> str:
    """An empty name must not pass for no user, whose jobs are those of the whole agent."""
    return "" if user is None else _arguments.key(user, "user")


def _check_callback(on_question: QuestionHandler | None) -> None:
    if on_question is not None and not callable(on_question):
        raise TypeError(f"on_question must be a function, not {type(on_question).__name__}")


def _in_tenant(tenant: str | None, name: str) -> str:
    return f"{tenant}/{name}" if tenant else name


def _less(limit: float | None, spent: float) -> float | None:
    return _arguments.seconds(limit) - spent if spent and limit not in (None, math.inf) else limit


@functools.lru_cache(256)
def _plain_fields(skill: str, mode: int, timeout: float, parent: int) -> bytes:
    return frames.encode_call(queue=skill, mode=mode, timeout_ms=call_milliseconds(timeout), parent=parent)


class Delivery:
    """A call's result, and the fields of its first piece."""

    __slots__ = ("_piece_fields", "value")

    def __init__(self, value: Value, piece_fields: bytes) -> None:
        self.value = value
        self._piece_fields = piece_fields

    @classmethod
    async def read(cls, exchange: Exchange) -> Delivery:
        return cls(await Reader(exchange).whole(), exchange.piece_fields)

    def load(self, convert: Callable[[Value], Result]) -> Result:
        """Converts the value, in any thread. An error gets the call's id."""
        try:
            return convert(self.value)
        except PosthouseError as error:
            error._of_call(frames.PieceEvent(self._piece_fields).call_id)
            raise


class Calls:
    def __init__(self, requests: AgentRequests, port: Port, tenant: str | None = None) -> None:
        self.port = port
        self._requests = requests
        self._tenant = tenant
        # Calls that wait for the tenant's name pass this lock in turn, so that a group keeps its order.
        self._lookup = asyncio.Lock()
        self._waiting_lookups = 0

    @classmethod
    async def open(cls, requests: AgentRequests, tenant: str | None = None) -> Calls:
        """``tenant`` is that of the agent's credential. Without one, the first call asks the library."""
        return cls(requests, await Port.open(requests), tenant)

    async def full_name(self, skill: str | FoundSkill, timeout: float | None = None) -> str:
        """``tenant/skill``; a name without a tenant is of the API key's."""
        name, _ = await self._resolve(skill, timeout)
        return name

    async def _resolve(self, skill: str | FoundSkill, timeout: float | None) -> tuple[str, float]:
        """Returns the full name, and the seconds spent on waiting for it."""
        spent = 0.0
        if (name := self._known_name(skill)) is None:
            began = time.monotonic()
            await self._look_up_tenant(timeout)
            spent = time.monotonic() - began
            name = _in_tenant(self._tenant, name_to_call(skill).strip())
        return name, spent

    def _known_name(self, skill: str | FoundSkill) -> str | None:
        """The full name, unless the call has to wait for the lookup of the tenant's name."""
        name = (skill if isinstance(skill, str) else name_to_call(skill)).strip()
        if "/" in name:
            return name
        if self._tenant is None or self._waiting_lookups:
            return None
        return f"{self._tenant}/{name}" if self._tenant else name

    def lookup_problem(self) -> str:
        """Why the lookup of the tenant's name still waits, or empty. Any thread may ask."""
        return self._requests.connection.state().error if self._waiting_lookups else ""

    async def _look_up_tenant(self, timeout: float | None) -> None:
        self.port.check_usable()
        self._waiting_lookups += 1
        try:
            async with asyncio.timeout(_arguments.seconds(timeout)), self._lookup:
                if self._tenant is None:
                    self._tenant = await self._requests.tenant().run_async()
        except TimeoutError:
            raise await self._requests.connection.timed_out_async("tenant") from None
        finally:
            self._waiting_lookups -= 1

    @contextlib.asynccontextmanager
    async def _begin(
        self, mode: int, skill: str | FoundSkill, payload: _Payload, options: CallOptions
    ) -> AsyncIterator[Exchange]:
        name, spent = await self._resolve(skill, options.lookup_limit())
        options = options.after(spent) if spent else options
        if pin := options.pin:
            options = await self._address(pin, name, options)
        with (
            _trace.calling(name) as span,
            self._open_call(mode, name, options, span) as exchange,
            pin.choosing(exchange, options.job(name)) if pin and not options.worker else contextlib.nullcontext(),
        ):
            await _send_request(exchange, payload)
            yield exchange

    def _open_call(self, mode: int, name: str, options: CallOptions, span: _trace.ClientSpan | None) -> Exchange:
        exchange = self.port.begin(frames.COMMAND_CALL, options.fields(name, mode, span.carrier if span else None))
        if span:
            span.call = exchange
        if options.on_question is not None:
            exchange.on_question = functools.partial(self._answer_by, options.on_question, name)
        return exchange

    async def _address(self, pin: WorkerPin, name: str, options: CallOptions) -> CallOptions:
        if options.worker is not None:
            raise ValueError("a session's call cannot name a worker: pass the address to agent.session()")
        began = time.monotonic()
        worker = await pin.address(options.job(name), options.lookup_limit(), self._read_to_end)
        return replace(options.after(time.monotonic() - began), worker=worker, reports_worker=True)

    async def _read_to_end(self, name: str, key: str, user: str) -> Exchange:
        """Waits for the end of a call, and drops its result or its own error. Raises an error of the read."""
        with await self.follow(frames.MODE_COLLECT, name, key, None, user=user) as exchange:
            try:
                while not (await exchange.next()).is_last:
                    continue
            except PosthouseError as error:
                if error.code not in _WORKER_ERRORS and not await self._has_ended_with(name, key, user, error.code):
                    raise
        return exchange

    async def _has_ended_with(self, name: str, key: str, user: str, code: str) -> bool:
        status = frames.StatusEvent((await self.status(name, key, None, user)).fields)
        return code in (status.code, status.state)

    async def _answer_by(self, on_question: QuestionHandler, name: str, call: Exchange, question: Question) -> None:
        answer = write_answer(question, await run_callback(on_question, question))
        fields = frames.encode_answer(queue=name, question_id=question.id, call=call.handle)
        try:
            await self._ask(frames.COMMAND_ANSWER, fields, frames.FORM_JSON, answer)
        except PosthouseError as error:
            # Another answer has won, or the call has ended. The call's own exchange tells how it goes on.
            if error.code not in ("question_closed", "not_found") and not call.is_over:
                raise

    async def answer(
        self, skill: str, key: str, wait: float | None, question: Question, value: Value, user: str = "", by: str = ""
    ) -> None:
        answer = write_answer(question, value)
        name, spent = await self._resolve(skill, wait)
        wait_ms = limit_milliseconds(_less(wait, spent), "wait")
        fields = frames.encode_answer(
            queue=name, key=key, wait_ms=wait_ms, question_id=question.id, user=user, answered_by=by
        )
        await self._ask(frames.COMMAND_ANSWER, fields, frames.FORM_JSON, answer)

    def collecting(
        self, skill: str | FoundSkill, request: Value, options: CallOptions
    ) -> contextlib.AbstractAsyncContextManager[Exchange]:
        """Makes a call whose result the caller reads itself."""
        return self._begin(frames.MODE_COLLECT, skill, _prepare(request), options)

    def streaming(
        self, skill: str | FoundSkill, request: Value, options: CallOptions
    ) -> contextlib.AbstractAsyncContextManager[Exchange]:
        """Makes a call whose parts the caller reads itself."""
        return self._begin(frames.MODE_STREAM, skill, _prepare(request), options)

    async def call(self, skill: str | FoundSkill, request: Value, options: CallOptions) -> Value:
        return (await self.deliver(skill, request, options)).value

    async def deliver(self, skill: str | FoundSkill, request: Value, options: CallOptions) -> Delivery:
        """Makes a call, and collects its result. A small call has no exchange, unless its reply requires one."""
        name = self._known_name(skill)
        payload = _prepare(request)
        is_small = payload[2] is None and len(payload[1]) <= PIECE_BYTES
        if not is_small or name is None or options.pin or options.on_question is not None:
            async with self._begin(frames.MODE_COLLECT, skill, payload, options) as exchange:
                return await Delivery.read(exchange)
        with _trace.calling(name) as span:
            fields = options.fields(name, frames.MODE_COLLECT, span.carrier if span else None)
            reply = await self.port.call(fields, payload[0], payload[1])
            if span:
                span.call = reply
            if isinstance(reply, Exchange):
                with reply:
                    return await Delivery.read(reply)
            try:
                return Delivery(decode(reply.form, reply.data), reply.fields)
            except (RecursionError, ValueError) as error:
                call_id = frames.PieceEvent(reply.fields).call_id
                raise invalid_result(decoding_problem(reply.form, error), call_id) from None

    async def stream(
        self, skill: str | FoundSkill, request: Value, options: CallOptions, load: Callable[[Value], Result]
    ) -> AsyncGenerator[Result, None]:
        async with self.streaming(skill, request, options) as exchange:
            reader = Reader(exchange)
            while (part := reader.poll()) is not END:
                if part is PENDING:
                    await reader.change()
                else:
                    yield load(part)

    async def submit(self, skill: str | FoundSkill, request: Value, options: CallOptions) -> str:
        """Returns the call's key, which is random unless the options have one."""
        key, _ = await self.store(skill, request, options)
        return key

    async def store(self, skill: str | FoundSkill, request: Value, options: CallOptions) -> tuple[str, str]:
        """Submits a call, and returns its key and its id."""
        if options.key is None:
            options.key = uuid.uuid4().hex
        try:
            async with self._begin(frames.MODE_SUBMIT, skill, _prepare(request), options) as exchange:
                await exchange.next()
        except PosthouseError as error:
            error.key = options.key
            raise
        return options.key, exchange.call_id

    async def follow(
        self,
        mode: int,
        skill: str,
        key: str,
        wait: float | None,
        after: str = "",
        on_question: QuestionHandler | None = None,
        user: str = "",
        parent: int = 0,
    ) -> Exchange:
        """Begins to read the result of the call with this key. The caller ends the exchange."""
        _check_callback(on_question)
        name, spent = await self._resolve(skill, wait)
        wait = _less(wait, spent)
        fields = frames.encode_follow(
            queue=name,
            key=key,
            wait_ms=limit_milliseconds(wait, "wait"),
            mode=mode,
            after=after,
            user=user,
            parent=parent,
        )
        exchange = self.port.begin(frames.COMMAND_FOLLOW, fields)
        if on_question is not None:
            exchange.on_question = functools.partial(self._answer_by, on_question, name)
        return exchange

    async def status(self, skill: str, key: str, wait: float | None, user: str = "") -> Event:
        name, spent = await self._resolve(skill, wait)
        wait = _less(wait, spent)
        fields = frames.encode_status(queue=name, key=key, user=user, wait_ms=limit_milliseconds(wait, "wait"))
        return await self._ask(frames.COMMAND_STATUS, fields)

    async def cancel(self, skill: str, key: str, wait: float | None, user: str = "") -> bool:
        name, spent = await self._resolve(skill, wait)
        wait = _less(wait, spent)
        fields = frames.encode_cancel(queue=name, key=key, user=user, wait_ms=limit_milliseconds(wait, "wait"))
        event = await self._ask(frames.COMMAND_CANCEL, fields)
        return frames.CancelledEvent(event.fields).was_found

    async def erase(self, skill: str, key: str, wait: float | None, user: str = "") -> bool:
        name, spent = await self._resolve(skill, wait)
        wait = _less(wait, spent)
        fields = frames.encode_erase(queue=name, key=key, user=user, wait_ms=limit_milliseconds(wait, "wait"))
        event = await self._ask(frames.COMMAND_ERASE, fields)
        return frames.CancelledEvent(event.fields).was_found

    async def jobs(
        self, skill: str, wait: float | None, user: str, states: Sequence[str], limit: int, page_token: str
    ) -> Event:
        name, spent = await self._resolve(skill, wait)
        wait_ms = limit_milliseconds(_less(wait, spent), "wait")
        fields = frames.encode_jobs(
            queue=name, wait_ms=wait_ms, user=user, limit=limit, page_token=page_token, states=states
        )
        return await self._ask(frames.COMMAND_JOBS, fields)

    async def probe(self, skill: str, timeout: float | None) -> frames.QueueEvent:
        name, spent = await self._resolve(skill, timeout)
        fields = frames.encode_probe(queue=name, timeout_ms=milliseconds(_less(timeout, spent)))
        event = await self._ask(frames.COMMAND_PROBE, fields)
        return frames.QueueEvent(event.fields)

    async def _ask(self, command: int, fields: bytes, form: int = 0, data: bytes = b"") -> Event:
        exchange = self.port.begin(command, fields, form, data)
        try:
            return await exchange.next()
        finally:
            exchange.end()

    async def serve(
        self, skill: str, handler: Handler, options: SkillOptions, children: Children | None = None
    ) -> Worker:
        return Worker(self.port, await self.full_name(skill), handler, options, children)


def _prepare(request: Value) -> _Payload:
    if type(request) not in PLAIN_TYPES:
        if type(request) is Encoded:
            return request.kind, request.data, None
        if (parts := _as_parts(request)) is not None:
            return 0, b"", parts
    form, data = encode(request, REQUEST)
    return form, data, None


async def _send_request(exchange: Exchange, payload: _Payload) -> None:
    form, data, parts = payload
    if parts is not None:
        return await _send_until_failure(exchange, parts)
    if not exchange.try_send(form, data, True):
        await exchange.send(form, data, True)


async def _send_until_failure(exchange: Exchange, parts: AsyncIterator[Value] | Iterator[Value]) -> None:
    """Sends a request's parts. A source that stalls does not outlast the call."""
    try:
        async with asyncio.timeout(None) as scope:
            exchange.on_failure = lambda: scope.reschedule(0)
            await send_parts(exchange, parts, encoder=REQUEST)
    except TimeoutError:
        if not scope.expired():
            raise
    finally:
        exchange.on_failure = None


def _as_parts(request: Value) -> AsyncIterator[Value] | Iterator[Value] | None:
    """The parts of a file or an iterator; None for any other request."""
    if isinstance(request, io.IOBase) and hasattr(request, "read"):
        return iter(functools.partial(request.read, PIECE_BYTES), request.read(0))
    return request if isinstance(request, AsyncIterator | Iterator) else None
