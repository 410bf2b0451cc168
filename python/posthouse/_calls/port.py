"""An agent's calls and workers in one event loop: frames to and from the library, as ``posthouse.h`` has them."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import time
from collections import deque
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any

from .._agent.requests import AgentRequests
from .._backend import frames as _frames
from .._backend import library
from .._backend.events import HEAD, Event, new_event, parse, read_failure
from ..errors import CallError, PosthouseError, closed_error

if TYPE_CHECKING:
    from ..question import Question

_LAST_EVENTS = {
    _frames.EVENT_ACCEPTED,
    _frames.EVENT_CANCELLED,
    _frames.EVENT_CHILD,
    _frames.EVENT_JOBS,
    _frames.EVENT_QUEUE,
    _frames.EVENT_STATUS,
    _frames.EVENT_STOPPED,
}
# A first piece that is also the last, and has one of these forms, is the whole request or result.
_WHOLE_FORMS = {_frames.FORM_BYTES, _frames.FORM_TEXT, _frames.FORM_JSON}
_NO_GRACE = _frames.encode_end()
_AS_ERROR = _frames.encode_add(is_error=True)
_DEAD_LETTER_REMEDY = "find the cause with `posthouse queue call ID` and in the worker's log"

PIECE_BYTES = 1 << 20
# Bytes that a sender may be ahead of the relay, and what a piece counts besides its data.
WINDOW_BYTES = 4 << 20
PIECE_COST = 256
# Waiting results leave before the next handler begins, as that may block the loop. This happens at most so many times a
# second, so that a busy worker still sends in batches.
EARLY_FLUSHES = 256
# A reader with further pieces at hand reports those that it has taken after so many bytes.
_UNREPORTED_BYTES = 16 << 10
# A batch leaves with so much data, so that one of many large calls fits the WebAssembly module's memory.
_BATCH_BYTES = 4 << 20
# The end of a request or a result counts as so many bytes of a batch. Without that, all open calls would travel as one
# batch, so caller, relay and worker would only take turns.
_PAYLOAD_COST = _BATCH_BYTES // 24 + 1
# A lease and its request are two events.
_EVENTS_OF_ONE_CALL = 2

_open_ports: set[Port] = set()


def _read_error(event: Event) -> PosthouseError:
    failed = _frames.FailedEvent(event.fields)
    error = read_failure(failed, event.data)
    if error.code == "dead_letter" and not error.remedy:
        error.remedy = _DEAD_LETTER_REMEDY
    if isinstance(error, CallError):
        error.type = failed.error_type
        # The data is a peer's text, or empty.
        with contextlib.suppress(ValueError, RecursionError):
            error.data = json.loads(failed.error_data)
    return error._of_call(failed.call_id)


def _loop_closed_error() -> PosthouseError:
    remedy = "open the agent again"
    return PosthouseError(f"runtime error: the agent's event loop was closed ({remedy})", "closed", remedy)


class Exchange:
    """One call, lease or worker. One task at a time waits on it.

    Each lease has an exchange, and a short one changes few attributes. So the class has their first values."""

    # No further event comes.
    is_over = False
    error: PosthouseError | None = None
    # The relay is to count this lease's result as a failure.
    is_error = False
    # The address of the worker whose pieces came last, or empty.
    worker = ""
    on_failure: Callable[[], None] | None = None
    # It gets the lease, its fields, and the form and data of the saved state.
    on_lease: Callable[[Exchange, _frames.LeaseEvent, int, bytes], object] | None = None
    # The call's reader runs this function, which answers the question.
    on_question: Callable[[Exchange, Question], Coroutine[Any, Any, None]] | None = None
    on_worker: Callable[[], None] | None = None
    # Those of a result's first piece. They are parsed only for an error.
    piece_fields = b""
    _call_id = ""
    _waiter: asyncio.Future[None] | None = None
    # The sum of `_costs`.
    _unstored = 0
    # The pieces that were taken since the last TAKE, and their cost.
    _taken = 0
    _taken_bytes = 0
    # Each future learns whether its state is stored, in the order of the SAVE commands.
    _saves: deque[asyncio.Future[bool]] | None = None

    def __init__(self, port: Port, handle: int) -> None:
        self._port = port
        self.handle = handle
        self._events: deque[Event] = deque()
        # Of the pieces that the relay has not stored.
        self._costs: list[int] = []

    def __enter__(self) -> Exchange:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        """Ends the exchange. An error gets the call's id."""
        if not self.is_over:
            self.end()
        if isinstance(error, PosthouseError):
            error._of_call(self.call_id)

    @property
    def call_id(self) -> str:
        """The call's id, or empty before the first reply."""
        return self._call_id or _frames.PieceEvent(self.piece_fields).call_id

    @property
    def has_result(self) -> bool:
        """Whether a piece of the call's result has come."""
        return bool(self.piece_fields)

    @property
    def has_news(self) -> bool:
        """Whether an event waits, or the exchange is over."""
        return self.is_over or bool(self._events)

    @property
    def next_bytes(self) -> int:
        return len(self._events[0].data) if self._events else 0

    @property
    def unread_bytes(self) -> int:
        return sum(len(event.data) + PIECE_COST for event in self._events)

    def discard(self, error: PosthouseError) -> None:
        """Ends the exchange. Its reader gets the error in place of the events that wait."""
        self.end()
        self._events.clear()
        self.fail(error)

    def receive(self, event: Event) -> None:
        if event.code == _frames.EVENT_PIECE:
            self._events.append(event)
            # The handles of leases are negative.
            if self.handle > 0:
                self.piece_fields = self.piece_fields or event.fields
                if event.is_last:
                    self._forget()
        elif event.code == _frames.EVENT_STORED:
            was_full = self._unstored > WINDOW_BYTES
            pieces = _frames.StoredEvent(event.fields).pieces
            self._unstored -= sum(self._costs[:pieces])
            del self._costs[:pieces]
            # Only a sender with a full window waits for this event.
            if not was_full:
                return
        elif event.code == _frames.EVENT_FAILED:
            return self.fail(_read_error(event))
        elif event.code == _frames.EVENT_SAVED:
            return self._end_save(is_stored=True)
        elif event.code == _frames.EVENT_WORKER:
            self.worker = _frames.WorkerEvent(event.fields).address
            return self.on_worker() if self.on_worker else None
        else:
            if event.code == _frames.EVENT_QUESTION:
                self._call_id = _frames.QuestionEvent(event.fields).call_id
            elif event.code == _frames.EVENT_ACCEPTED:
                self._call_id = _frames.AcceptedEvent(event.fields).call_id
            self._events.append(event)
            if event.code in _LAST_EVENTS:
                self._forget()
        if self._waiter:
            self._wake()

    def fail(self, error: PosthouseError) -> None:
        self.error = error
        self._call_id = error.call_id or self._call_id
        self._forget()
        self._wake()
        if self.on_failure:
            self.on_failure()

    def _forget(self) -> None:
        self.is_over = True
        self._port.exchanges.pop(self.handle, None)
        while self._saves:
            self._end_save(is_stored=False)

    def _end_save(self, is_stored: bool) -> None:
        if self._saves and not (saved := self._saves.popleft()).done():
            saved.set_result(is_stored)

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return self._port.loop

    async def save(self, form: int, data: bytes) -> bool:
        """Sends a lease's state. Returns whether it is stored before the lease has ended."""
        if self.is_over:
            return False
        saved: asyncio.Future[bool] = self.loop.create_future()
        self._saves = self._saves or deque()
        self._saves.append(saved)
        self._port.send(self.handle, _frames.COMMAND_SAVE, b"", form, data)
        return await saved

    def _wake(self) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)
        self._waiter = None

    def change(self) -> asyncio.Future[None]:
        """Returns a future that the next event ends. Raises the exchange's failure."""
        if self.error:
            raise self.error
        self._waiter = waiter = self._port.loop.create_future()
        return waiter

    def poll_whole(self, most: float) -> Event | None:
        """A lease's first piece, if it has arrived, and is the whole request of at most so many bytes."""
        if self._events:
            piece = self._events[0]
            if piece.is_last and piece.form in _WHOLE_FORMS and len(piece.data) <= most:
                return self._events.popleft()
        return None

    def poll(self) -> Event | None:
        """The next event, if it has arrived."""
        if not self._events:
            if self._taken:
                self._report_taken()
            return None
        event = self._events.popleft()
        if event.code == _frames.EVENT_PIECE and not event.is_last:
            self._taken += 1
            self._taken_bytes += len(event.data) + PIECE_COST
            if not self._events or self._taken_bytes >= _UNREPORTED_BYTES:
                self._report_taken()
        return event

    def _report_taken(self) -> None:
        if not self.is_over:
            self._port.repeat(self.handle, _frames.COMMAND_TAKE, self._taken)
        self._taken = self._taken_bytes = 0

    async def next(self) -> Event:
        """The next event; raises the failure behind the last one."""
        while not (event := self.poll()):
            await self.change()
        return event

    def command(self, code: int, fields: bytes = b"") -> None:
        if not self.is_over:
            self._port.send(self.handle, code, fields)

    def end(self, code: int = _frames.COMMAND_END, fields: bytes = _NO_GRACE, data: bytes = b"", form: int = 0) -> None:
        """Sends the last command. By default that gives up the call, or gives back the lease."""
        if not self.is_over:
            self._port.send(self.handle, code, fields, form, data)
            self._forget()

    def claim(self) -> bool:
        """Whether this lease's attempt may start. It must start before the next await."""
        self._port.flush_early()
        if not self.is_over and self._port.link.claim(self.handle):
            return True
        self._forget()
        return False

    def report_progress(self, form: int, data: bytes) -> None:
        """Any thread may call this."""
        library.check_fork()
        if not self.is_over:
            head = HEAD.pack(self.handle, 0, len(data), _frames.COMMAND_PROGRESS, form, False)
            self._port.link.send(head + data)

    def try_send(self, form: int, data: bytes, is_last: bool) -> bool:
        """Sends a payload if it is one piece and need not wait, which is much cheaper than ``send``."""
        if self.is_over or self._unstored > WINDOW_BYTES or len(data) > PIECE_BYTES:
            return False
        self._port.send(self.handle, _frames.COMMAND_ADD, _AS_ERROR if self.is_error else b"", form, data, is_last)
        if not is_last:
            cost = len(data) + PIECE_COST
            self._costs.append(cost)
            self._unstored += cost
        elif self.handle < 0:
            self._forget()
        return True

    async def send(self, form: int, data: bytes, is_last: bool) -> None:
        """Sends a payload in pieces; waits while the relay is a window behind. Stops once the exchange is over."""
        for start in range(0, len(data) or 1, PIECE_BYTES):
            piece = data[start : start + PIECE_BYTES]
            is_end = start + PIECE_BYTES >= len(data)
            while not self.try_send(form if is_end else form | _frames.FORM_CONTINUED, piece, is_last and is_end):
                if self.is_over:
                    return
                await self.change()


class Port:
    """Commands of one turn of the event loop leave together. The port closes itself when its agent is closed."""

    def __init__(self, opened: dict[str, Any]) -> None:
        self.loop = asyncio.get_running_loop()
        self.exchanges: dict[int, Exchange] = {}
        # The small calls that have had no reply yet. None of them has an exchange.
        self._replies: dict[int, asyncio.Future[Event | Exchange]] = {}
        self.is_closed = False
        self._closed_error: Callable[[], PosthouseError] = closed_error
        self._handles = itertools.count(1)
        self._output: list[bytes] = []
        # After so many further bytes the commands leave, without waiting for the end of the turn.
        self._batch_space = _PAYLOAD_COST
        self._is_flush_scheduled = False
        self._early_flushes_left = 0
        self._next_refill = 0.0
        self.link = library.loaded().link_port(opened, self)
        _open_ports.add(self)

    @classmethod
    async def open(cls, requests: AgentRequests) -> Port:
        for port in _open_ports.copy():
            # The workers of a closed event loop would take calls that no handler can run.
            if port.loop.is_closed():
                port.close(_loop_closed_error)
        fields = await requests.request("open_port", lambda answer: answer.fields, version=_frames.VERSION).run_async()
        return cls(fields)

    def check_usable(self) -> None:
        library.check_fork()
        if self.is_closed:
            raise self._closed_error()
        if asyncio.get_running_loop() is not self.loop:
            advice = "BlockingAgent is for threads" if self.loop.is_running() else "open the agent again in this one"
            raise RuntimeError(f"an agent is used in the event loop that has opened it; {advice}")

    def begin(self, code: int, fields: bytes, form: int = 0, data: bytes = b"") -> Exchange:
        self.check_usable()
        handle = next(self._handles)
        self.send(handle, code, fields, form, data)
        exchange = self.exchanges[handle] = Exchange(self, handle)
        return exchange

    async def call(self, fields: bytes, form: int, data: bytes) -> Event | Exchange:
        """Makes a call whose request is one piece, and waits for its first reply.

        Returns the result's piece if that is whole. Otherwise returns an exchange, which the caller ends."""
        self.check_usable()
        handle = next(self._handles)
        reply: asyncio.Future[Event | Exchange] = self.loop.create_future()
        self._replies[handle] = reply
        try:
            self._output += (HEAD.pack(handle, len(fields), 0, _frames.COMMAND_CALL, 0, False), fields)
            self.send(handle, _frames.COMMAND_ADD, b"", form, data, True)
            return await reply
        except BaseException:
            if self._replies.pop(handle, None) or self.exchanges.pop(handle, None):
                self.send(handle, _frames.COMMAND_END, _NO_GRACE)
            raise

    def _continue_call(self, first: Event) -> Exchange:
        exchange = self.exchanges[first.handle] = Exchange(self, first.handle)
        exchange.receive(first)
        return exchange

    def send(
        self, handle: int, code: int, fields: bytes, form: int = 0, data: bytes = b"", is_last: bool = False
    ) -> None:
        size = len(data)
        self._output += (HEAD.pack(handle, len(fields), size, code, form, is_last), fields, data)
        self._batch_space -= size + _PAYLOAD_COST if is_last else size
        if self._batch_space <= 0:
            self.flush()
        elif not self._is_flush_scheduled:
            self.loop.call_soon(self._end_turn)
            self._is_flush_scheduled = True

    def repeat(self, handle: int, code: int, count: int) -> None:
        """Sends a command without fields one or more times."""
        self._output.append(HEAD.pack(handle, 0, 0, code, 0, False) * (count - 1))
        self.send(handle, code, b"")

    def _end_turn(self) -> None:
        self._is_flush_scheduled = False
        self.flush()

    def flush(self) -> None:
        if frames := self._output:
            self._output = []
            self._batch_space = _BATCH_BYTES
            self.link.send(b"".join(frames))

    def flush_early(self) -> None:
        """Sends the waiting commands before the end of the loop's turn, within ``EARLY_FLUSHES``."""
        if not self._output:
            return
        if (now := time.monotonic()) >= self._next_refill:
            self._next_refill = now + 1
            self._early_flushes_left = EARLY_FLUSHES
        if self._early_flushes_left:
            self._early_flushes_left -= 1
            self.flush()

    def health(self) -> dict[int, _frames.HealthEvent]:
        """The health of the live workers, by their handles. Any thread may ask."""
        library.check_fork()
        return {event.handle: _frames.HealthEvent(event.fields) for event in parse(self.link.health())}

    def receive(self, frames: bytes) -> None:
        """Hands out each event as it is parsed."""
        size = len(frames)
        count = end = 0
        while end < size:
            handle, field_bytes, data_bytes, code, form, is_last = HEAD.unpack_from(frames, end)
            start = end + HEAD.size
            middle = start + field_bytes
            end = middle + data_bytes
            count += 1
            if code == _frames.EVENT_LEASE:
                fields = _frames.LeaseEvent(frames[start:middle])
                lease = Exchange(self, fields.handle)
                self.exchanges[lease.handle] = lease
                if (worker := self.exchanges.get(handle)) and worker.on_lease:
                    worker.on_lease(lease, fields, form, frames[middle:end])
                else:
                    lease.end()
                continue
            event = new_event((handle, code, form, is_last, frames[start:middle], frames[middle:end]))
            if handle in self.exchanges:
                self.exchanges[handle].receive(event)
            elif code != _frames.EVENT_STORED and (reply := self._replies.pop(handle, None)):
                is_whole = is_last and code == _frames.EVENT_PIECE and form in _WHOLE_FORMS
                outcome = event if is_whole else self._continue_call(event)
                if not reply.done():
                    reply.set_result(outcome)
            elif handle == 0 and code == _frames.EVENT_STOPPED:
                self.close()
        if count <= _EVENTS_OF_ONE_CALL:
            # No batch is likely to form.
            self._batch_space = min(self._batch_space, _PAYLOAD_COST)

    def close(self, error: Callable[[], PosthouseError] = closed_error) -> None:
        if self.is_closed:
            return
        self.is_closed = True
        self._closed_error = error
        library.check_fork()
        _open_ports.discard(self)
        self.link.close()
        if self.loop.is_closed():
            self.exchanges.clear()
            self._replies.clear()
        while self._replies:
            handle, reply = self._replies.popitem()
            self.exchanges[handle] = Exchange(self, handle)
            if not reply.done():
                reply.set_result(self.exchanges[handle])
        for exchange in list(self.exchanges.values()):
            exchange.fail(error())
