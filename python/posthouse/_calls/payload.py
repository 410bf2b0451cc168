"""Requests and results: bytes stay bytes, text stays text, and any other value travels as JSON."""

from __future__ import annotations

import asyncio
import functools
import inspect
import json
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from typing import Any, NamedTuple

from .._backend.events import Event
from .._backend.frames import (
    EVENT_PIECE,
    EVENT_QUESTION,
    EVENT_RESTART,
    FORM_BYTES,
    FORM_CONTINUED,
    FORM_JSON,
    FORM_KIND,
    FORM_STREAMED,
    FORM_TEXT,
    PieceEvent,
    QuestionEvent,
)
from .._typing.json_values import to_json
from .._typing.read_back import RESULT
from ..errors import CallError, PosthouseError
from ..file import loads
from ..question import Part, Question, Restart
from .port import PIECE_COST, WINDOW_BYTES, Exchange
from .questions import read_question
from .request_check import InvalidRequest
from .threads import in_thread

# Bytes, text, or what JSON can hold.
Value = Any
STATE_BYTES = 16 << 20
END = object()
# The rest of a part has not arrived.
PENDING = object()
# Values of these types are no streams. Looking a type up here is much cheaper than asking the abstract classes.
PLAIN_TYPES = frozenset({bytes, str, dict, list, int, float, bool, type(None)})
# A producer that has made so many small parts in a row, each within this time, keeps the loop for that time.
_BURST_PARTS = 8
_TURN_SECONDS = 0.0002
# What a gathered part counts besides its data.
_PART_COST = 64
_MALFORMED_REMEDY = "report this to the owner of the skill"


class Encoded(NamedTuple):
    """A payload as it travels, for a program that passes it on. Decoding would round the numbers of its JSON."""

    kind: int
    data: bytes


def encode(value: Value, encoder: json.JSONEncoder = RESULT) -> tuple[int, bytes]:
    if type(value) is bytes:
        return FORM_BYTES, value
    if isinstance(value, (bytes, bytearray, memoryview)):
        return FORM_BYTES, bytes(value)
    if isinstance(value, str):
        return FORM_TEXT, value.encode()
    return FORM_JSON, to_json(value, encoder).encode()


def encode_state(state: Value) -> tuple[int, bytes]:
    form, data = (0, b"") if state is None else encode(state)
    if len(data) > STATE_BYTES:
        raise ValueError(f"a state has at most {STATE_BYTES} bytes, and this one has {len(data)}")
    return form, data


def decode(kind: int, data: bytes) -> Value:
    return data.decode() if kind == FORM_TEXT else loads(data) if kind == FORM_JSON else data


def decoding_problem(kind: int, error: RecursionError | ValueError) -> str:
    """Explains an error of ``decode``."""
    if isinstance(error, RecursionError):
        return "its JSON is nested too deeply"
    return f"its {'text' if kind == FORM_TEXT else 'JSON'} does not decode: {error}"


def invalid_result(problem: str, call_id: str) -> PosthouseError:
    text = f"runtime error: the skill has run, but its result is malformed: {problem} ({_MALFORMED_REMEDY})"
    error = CallError(text, "invalid_result", _MALFORMED_REMEDY)
    error.data = {"path": "", "result": None}
    return error._of_call(call_id)


@functools.lru_cache(256)
def _form_problem(previous: int | None, form: int, is_last: bool) -> str:
    """Why a piece of this form cannot follow one of the previous form, or empty."""
    if form & FORM_KIND > FORM_JSON:
        return "a payload is of an unknown kind"
    if is_last and form & FORM_CONTINUED:
        return "a payload is cut short"
    if previous is None:
        return ""
    if previous & FORM_CONTINUED:
        return "" if form | FORM_CONTINUED == previous else "a payload is cut short"
    if (previous ^ form) & FORM_STREAMED or (form & FORM_KIND and not form & FORM_STREAMED):
        return "it is neither one payload nor a stream"
    return ""


class Reader:
    """Joins the pieces of a request or a result to its parts. Raises ``too_large`` beyond ``most`` bytes in memory.

    With ``has_events``, each part comes whole in a ``Part``, and a ``Restart`` or a ``Question`` comes like a part."""

    # Each lease has a reader, and a small request changes few attributes. So the class has their first values.
    # Bytes that `gather` has read.
    held = 0
    # The next wait answers this question.
    _question: Question | None = None
    # `poll` leaves a piece unread with which the reader would hold more bytes. 0 is no limit.
    _pause_bytes = 0
    _has_all = False
    # The form of the last piece.
    _form: int | None = None
    # The bytes of `_pieces`.
    _size = 0

    def __init__(self, exchange: Exchange, most: float = float("inf"), has_events: bool = False) -> None:
        self.exchange = exchange
        self._has_events = has_events
        self._most = most
        # The kind and data of each part that `gather` has read.
        self._parts: list[tuple[int, bytes]] = []
        # The beginning of the next part.
        self._pieces: list[bytes] = []

    def poll(self, gathers: bool = False) -> Value:
        """The next part, ``END`` or ``PENDING``. More than 4 MiB of bytes come as several parts.

        With ``gathers``, parts are kept for ``value`` instead, whole and not yet decoded.
        """
        while not self._has_all:
            if self._pause_bytes and self._is_paused():
                return PENDING
            if not (event := self.exchange.poll()):
                return PENDING
            if event.code != EVENT_PIECE:
                if (change := self._interpret(event)) and self._has_events:
                    return change
                continue
            self._has_all = event.is_last
            previous = self._form
            self._form = event.form
            if problem := _form_problem(previous, event.form, event.is_last):
                raise self._malformed(problem)
            if not (kind := event.form & FORM_KIND):
                # A request without a payload counts as empty bytes.
                if event.data or (previous is None and not event.form and self._is_result):
                    raise self._malformed("a piece has no payload")
                continue
            data = event.data
            size = self._size + len(data)
            if self.held + size > self._most:
                raise PosthouseError(f"the request has more than {self._most} bytes", "too_large")
            if event.form & FORM_CONTINUED and (
                gathers or self._has_events or kind != FORM_BYTES or size < WINDOW_BYTES
            ):
                self._pieces.append(data)
                self._size = size
                continue
            if self._pieces:
                data = b"".join([*self._pieces, data])
                self._pieces = []
                self._size = 0
            if not gathers:
                part = self._decode(kind, data)
                return Part(part, PieceEvent(event.fields).cursor) if self._has_events else part
            self.held += size + _PART_COST
            self._parts.append((kind, data))
        return END

    def _is_paused(self) -> bool:
        return 0 < self._pause_bytes < self.held + self._size + self.exchange.next_bytes

    def _interpret(self, event: Event) -> Restart | Question | None:
        if event.code == EVENT_RESTART:
            self._pieces = []
            self._parts = []
            self._size = self.held = 0
            self._form = None
            return Restart()
        # A question that another event follows has been answered.
        if event.code == EVENT_QUESTION and not self.exchange.has_news:
            asked = QuestionEvent(event.fields)
            self._question = read_question(asked.id, asked.question, asked.schema, asked.call_id)
            return self._question
        return None

    def change(self) -> Awaitable[None]:
        """Waits after ``PENDING``, and answers the call's question meanwhile. Raises the exchange's failure."""
        if (question := self._question) and self.exchange.on_question:
            self._question = None
            return self._run_until_news(self.exchange.on_question(self.exchange, question))
        return self.exchange.change()

    async def _run_until_news(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        try:
            while not (task.done() or self.exchange.has_news):
                await asyncio.wait([task, self.exchange.change()], return_when=asyncio.FIRST_COMPLETED)
        finally:
            is_finished = not task.cancel()
        if is_finished:
            task.result()

    async def next(self) -> Value:
        """The next part, or ``END``."""
        while (part := self.poll()) is PENDING:
            await self.change()
        return part

    async def next_within(self, seconds: float) -> Value:
        """The same as ``next``, but None if no part is complete after this time."""
        try:
            async with asyncio.timeout(seconds) as limit:
                return await self.next()
        except TimeoutError:
            if not limit.expired():
                raise
        return None

    def gather_whole(self) -> bool:
        """Does the work of ``gather`` in fewer steps, if a request has come as one piece. No read may precede it."""
        if piece := self.exchange.poll_whole(self._most):
            self._parts = [(piece.form, piece.data)]
            self.held = len(piece.data) + _PART_COST
            self._has_all = True
        return self._has_all

    async def gather(self) -> None:
        """Waits for all parts, and decodes none."""
        while self.poll(gathers=True) is PENDING:
            await self.change()

    def value(self, joins: bool = False) -> Value:
        """Follows ``gather``, once. Returns the one payload, or the list of a stream's parts.

        ``joins``: parts of bytes, or of text, become one.
        """
        gathered = self._parts
        self._parts = []
        if gathered and not (self._form or 0) & FORM_STREAMED:
            return self._decode(*gathered[0])
        parts = [self._decode(*part) for part in gathered]
        for kind in (bytes, str) if joins else ():
            if all(isinstance(part, kind) for part in parts):
                return kind().join(parts)
        return parts

    async def whole(self) -> Value:
        await self.gather()
        return self.value()

    @property
    def _is_result(self) -> bool:
        """The handles of leases are negative."""
        return self.exchange.handle > 0

    def _decode(self, kind: int, data: bytes) -> Value:
        try:
            return decode(kind, data)
        except (RecursionError, ValueError) as error:
            raise self._malformed(decoding_problem(kind, error)) from None

    def _malformed(self, problem: str) -> PosthouseError:
        return invalid_result(problem, self.exchange.call_id) if self._is_result else InvalidRequest(problem)


async def send_parts(
    exchange: Exchange,
    parts: AsyncIterator[Value] | Iterator[Value],
    run_in_thread: Callable[[Callable[[], None]], Awaitable[None]] = in_thread,
    encoder: json.JSONEncoder = RESULT,
) -> None:
    """Sends a stream of parts, and its end. An iterator that may block runs in a thread."""
    if isinstance(parts, Iterator):
        await run_in_thread(lambda: send_blocking_parts(exchange, parts, encoder))
    else:
        try:
            await _send_async_parts(exchange, parts, encoder)
        finally:
            if inspect.isasyncgen(parts):
                await parts.aclose()
    await end_parts(exchange)


def send_blocking_parts(exchange: Exchange, parts: Iterator[Value], encoder: json.JSONEncoder = RESULT) -> None:
    """Runs in a thread. ``end_parts`` must follow."""

    async def send(part: Value) -> bool:
        kind, data = encode(part, encoder)
        await exchange.send(kind | FORM_STREAMED, data, False)
        return not exchange.is_over

    try:
        for part in parts:
            if not asyncio.run_coroutine_threadsafe(send(part), exchange.loop).result():
                break
    finally:
        # The generator's cleanup may block, too.
        if inspect.isgenerator(parts):
            parts.close()


async def end_parts(exchange: Exchange) -> None:
    await exchange.send(FORM_STREAMED, b"", True)


async def _send_async_parts(exchange: Exchange, parts: AsyncIterator[Value], encoder: json.JSONEncoder) -> None:
    quick_parts = 0
    # On Windows, `time.monotonic` moves in steps of 16 ms.
    asked_at = turn_began = time.perf_counter()
    async for part in parts:
        kind, data = encode(part, encoder)
        if not exchange.try_send(kind | FORM_STREAMED, data, False):
            await exchange.send(kind | FORM_STREAMED, data, False)
        if exchange.is_over:
            break
        now = time.perf_counter()
        quick_parts = quick_parts + 1 if now - asked_at < _TURN_SECONDS and len(data) < PIECE_COST else 0
        asked_at = now
        # A producer that never waits must not hold its parts back, nor starve other calls.
        if quick_parts < _BURST_PARTS or now - turn_began >= _TURN_SECONDS:
            await asyncio.sleep(0)
            asked_at = turn_began = time.perf_counter()
