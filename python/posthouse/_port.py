"""An agent's calls and workers in one event loop: frames to and from the library, as ``posthouse.h`` has them."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import struct
import time
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from . import _frames, _library
from ._requests import AgentRequests
from .errors import CallError, PosthouseError, closed_error, make_error

_HEAD = struct.Struct("<qIIBB?")
_LAST_EVENTS = {
    _frames.EVENT_ACCEPTED,
    _frames.EVENT_CANCELLED,
    _frames.EVENT_QUEUE,
    _frames.EVENT_STATUS,
    _frames.EVENT_STOPPED,
}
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


@dataclass(slots=True)
class Event:
    handle: int
    code: int
    form: int
    is_last: bool
    # The classes of `_frames` parse these.
    fields: bytes
    data: bytes


def _parse(frames: bytes) -> Iterator[Event]:
    end = 0
    while end < len(frames):
        handle, field_bytes, data_bytes, code, form, is_last = _HEAD.unpack_from(frames, end)
        fields = end + _HEAD.size
        data = fields + field_bytes
        end = data + data_bytes
        yield Event(handle, code, form, is_last, frames[fields:data], frames[data:end])


def _read_error(event: Event) -> PosthouseError:
    failed = _frames.FailedEvent(event.fields)
    error = make_error(failed.kind, failed.code, event.data.decode(errors="replace"), failed.remedy)
    if error.code == "dead_letter" and not error.remedy:
        error.remedy = _DEAD_LETTER_REMEDY
    if isinstance(error, CallError):
        error.type = failed.error_type
        # The data is a peer's text, or empty.
        with contextlib.suppress(ValueError, RecursionError):
            error.data = json.loads(failed.error_data)
    return error._of_call(failed.call_id)


class Exchange:
    """One call, lease or worker. One task at a time waits on it."""

    __slots__ = (
        "_costs",
        "_events",
        "_piece_fields",
        "_port",
        "_unstored",
        "_waiter",
        "error",
        "handle",
        "is_error",
        "is_over",
        "on_failure",
        "on_lease",
    )

    def __init__(self, port: Port, handle: int) -> None:
        self._port = port
        self.handle = handle
        self._events: deque[Event] = deque()
        self._waiter: asyncio.Future[None] | None = None
        # Of the pieces that the relay has not stored.
        self._costs: deque[int] = deque()
        self._unstored = 0
        # Those of a result's first piece. They are parsed only for an error.
        self._piece_fields = b""
        # The relay is to count this lease's result as a failure.
        self.is_error = False
        # No further event comes.
        self.is_over = False
        self.error: PosthouseError | None = None
        self.on_failure: Callable[[], None] | None = None
        self.on_lease: Callable[[Exchange, _frames.LeaseEvent], None] | None = None

    def __enter__(self) -> Exchange:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        """Ends the exchange. An error gets the call's id."""
        self.end()
        if isinstance(error, PosthouseError):
            error._of_call(self.call_id)

    @property
    def call_id(self) -> str:
        """The id of a call whose result has begun, otherwise empty."""
        return _frames.PieceEvent(self._piece_fields).call_id

    def receive(self, event: Event) -> None:
        if event.code == _frames.EVENT_STORED:
            was_full = self._unstored > WINDOW_BYTES
            for _ in range(min(_frames.StoredEvent(event.fields).pieces, len(self._costs))):
                self._unstored -= self._costs.popleft()
            # Only a sender with a full window waits for this event.
            if not was_full:
                return
        elif event.code == _frames.EVENT_FAILED:
            return self.fail(_read_error(event))
        else:
            self._events.append(event)
            if event.fields and event.code == _frames.EVENT_PIECE:
                self._piece_fields = event.fields
            if event.code in _LAST_EVENTS or (event.is_last and self.handle > 0):
                self._forget()
        self._wake()

    def fail(self, error: PosthouseError) -> None:
        self.error = error
        self._forget()
        self._wake()
        if self.on_failure:
            self.on_failure()

    def _forget(self) -> None:
        self.is_over = True
        self._port.exchanges.pop(self.handle, None)

    def _wake(self) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)

    async def _wait(self) -> None:
        if self.error:
            raise self.error
        self._waiter = self._port.loop.create_future()
        await self._waiter

    async def next(self) -> Event:
        """The next event; raises the failure behind the last one."""
        while not self._events:
            await self._wait()
        event = self._events.popleft()
        if event.code == _frames.EVENT_PIECE and not event.is_last:
            self.command(_frames.COMMAND_TAKE)
        return event

    def command(self, code: int, fields: bytes = b"") -> None:
        if not self.is_over:
            self._port.send(self.handle, code, fields)

    def end(self, code: int = _frames.COMMAND_END, fields: bytes = _NO_GRACE, data: bytes = b"") -> None:
        """Sends the last command. By default that gives up the call, or gives back the lease."""
        if not self.is_over:
            self._port.send(self.handle, code, fields, 0, data)
            self._forget()

    def claim(self) -> bool:
        """Whether this lease's handler may start. It must start before the next await."""
        self._port.flush_early()
        if _library.begin_handler(self._port.number, self.handle):
            return True
        self._forget()
        return False

    def report_progress(self, form: int, data: bytes) -> None:
        """Any thread may call this."""
        _library.check_fork()
        if not self.is_over:
            head = _HEAD.pack(self.handle, 0, len(data), _frames.COMMAND_PROGRESS, form, False)
            _library.send_frames(self._port.number, head + data)

    async def send(self, form: int, data: bytes, is_last: bool) -> None:
        """Sends a payload in pieces; waits while the relay is a window behind. Stops once the exchange is over."""
        start = 0
        is_end = False
        while not is_end:
            while self._unstored > WINDOW_BYTES and not self.is_over:
                await self._wait()
            if self.is_over:
                return
            piece = data[start : start + PIECE_BYTES]
            start += PIECE_BYTES
            is_end = start >= len(data)
            cost = len(piece) + PIECE_COST
            self._costs.append(cost)
            self._unstored += cost
            piece_form = form if is_end else form | _frames.FORM_CONTINUED
            fields = _AS_ERROR if self.is_error else b""
            self._port.send(self.handle, _frames.COMMAND_ADD, fields, piece_form, piece, is_last and is_end)
        if is_last and self.handle < 0:
            self._forget()


class Port:
    """Commands of one turn of the event loop leave together. The port closes itself when its agent is closed."""

    def __init__(self, number: int, descriptor: int) -> None:
        self.loop = asyncio.get_running_loop()
        self.exchanges: dict[int, Exchange] = {}
        self.is_closed = False
        self.number = number
        self._descriptor = descriptor
        self._handles = itertools.count(1)
        self._output: list[bytes] = []
        self._early_flushes_left = 0
        self._next_refill = 0.0
        self.loop.add_reader(descriptor, self._read)

    @classmethod
    async def open(cls, requests: AgentRequests) -> Port:
        fields = await requests.request("open_port", lambda answer: answer.fields, version=_frames.VERSION).run_async()
        return cls(int(fields["port"]), int(fields["fd"]))

    def check_usable(self) -> None:
        _library.check_fork()
        if self.is_closed:
            raise closed_error()
        if asyncio.get_running_loop() is not self.loop:
            raise RuntimeError("an agent is used in the event loop that has opened it; BlockingAgent is for threads")

    def begin(self, code: int, fields: bytes) -> Exchange:
        self.check_usable()
        exchange = Exchange(self, next(self._handles))
        self.send(exchange.handle, code, fields)
        self.exchanges[exchange.handle] = exchange
        return exchange

    def send(
        self, handle: int, code: int, fields: bytes, form: int = 0, data: bytes = b"", is_last: bool = False
    ) -> None:
        if not self._output:
            self.loop.call_soon(self.flush)
        self._output += (_HEAD.pack(handle, len(fields), len(data), code, form, is_last), fields, data)

    def flush(self) -> None:
        frames = self._output
        self._output = []
        if frames:
            _library.send_frames(self.number, b"".join(frames))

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
        return {event.handle: _frames.HealthEvent(event.fields) for event in _parse(_library.health(self.number))}

    def _read(self) -> None:
        for event in _parse(_library.take_frames(self.number)):
            exchange = self.exchanges.get(event.handle)
            if event.code == _frames.EVENT_LEASE:
                self._lease(exchange, _frames.LeaseEvent(event.fields))
            elif exchange:
                exchange.receive(event)
            elif event.handle == 0 and event.code == _frames.EVENT_STOPPED:
                self.close()

    def _lease(self, worker: Exchange | None, fields: _frames.LeaseEvent) -> None:
        lease = self.exchanges[fields.handle] = Exchange(self, fields.handle)
        if worker and worker.on_lease:
            worker.on_lease(lease, fields)
        else:
            lease.end()

    def close(self) -> None:
        if self.is_closed:
            return
        self.is_closed = True
        self.loop.remove_reader(self._descriptor)
        _library.Call(_library.begin("close_port", {"port": self.number})).cancel()
        for exchange in list(self.exchanges.values()):
            exchange.fail(closed_error())
