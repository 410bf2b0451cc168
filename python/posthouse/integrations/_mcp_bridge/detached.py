"""The sessions of HTTP clients. No call holds such a session open, so it outlives the gateway that has begun it.

A worker has at most 2,048 sessions, of which one gateway's users get 1,536, and one user 1,024. Beyond that, the
tenant's user with the most sessions loses the one that has been idle longest. If none can go, the status is 429. A
session ends after 30 minutes without a request or a stream. It stores the newest 64 KiB of messages for a closed GET
stream. An ``initialize`` request has at most 256 KiB."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import json
from collections import Counter, deque
from collections.abc import AsyncGenerator, Callable, Iterator

from ..._calls.worker import current_lease
from ...call import Caller
from .._bridge.server import WAITING_UNIT_BYTES, Request
from .._bridge.tables import Quota
from .._bridge.wire import Json
from . import messages
from .connection import Connection, Lifespan
from .messages import Detached

SESSIONS = 2_048
# Seconds without an open request or stream after which a session ends. The SDK's HTTP server has the same default.
IDLE_SECONDS = 1_800.0
# Bytes of a session's latest messages that are stored for a stream that resumes.
OUTBOX_BYTES = 64 << 10

# A session's owner and name.
_Name = tuple[str, str]


class Outbox:
    """Numbers the messages that belong to no request. Without a reader, the oldest make way for new ones."""

    def __init__(self) -> None:
        # The messages from the number `_first` on. Those before `_next` have gone to a reader.
        self._texts: deque[str] = deque()
        self._first = 0
        self._next = 0
        self._bytes = 0
        self._reader: object | None = None
        self._changed = asyncio.Event()

    async def put(self, message: Json) -> None:
        self._texts.append(json.dumps(message))
        self._bytes += len(self._texts[-1])
        self._notify()
        while self._bytes > OUTBOX_BYTES:
            if self._reader and self._next == self._first:
                await self._changed.wait()
            else:
                self._bytes -= len(self._texts.popleft())
                self._first += 1
                self._next = max(self._next, self._first)

    async def read(self, after: object) -> AsyncGenerator[Json, None]:
        """Replaces the last reader, whose gateway may be dead. The first part has only the position."""
        reader = self._reader = object()
        if isinstance(after, int):
            self._next = min(max(after, self._first), self._first + len(self._texts))
        self._notify()
        try:
            yield {"after": self._next}
            while self._reader is reader:
                if self._next == self._first + len(self._texts):
                    await self._changed.wait()
                    continue
                text = self._texts[self._next - self._first]
                self._next += 1
                self._notify()
                yield {"after": self._next, "message": json.loads(text)}
        finally:
            if self._reader is reader:
                self.end_reading()

    def end_reading(self) -> None:
        self._reader = None
        self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed.clear()


class _Session:
    def __init__(self, caller: Caller, lifespan: Lifespan, on_close: Callable[[], None]) -> None:
        self.caller = caller
        self.connection = Connection(lifespan, is_session=True)
        self.outbox = Outbox()
        # The timer runs only while the session is idle.
        self.expiry: asyncio.TimerHandle | None = None
        self._uses = 0
        self._is_closed = False
        self._on_close = on_close
        self._filling = asyncio.create_task(self._fill())
        self.connection.task.add_done_callback(lambda _: self.close())

    @contextlib.contextmanager
    def in_use(self) -> Iterator[None]:
        self._stop_timer()
        self._uses += 1
        try:
            yield
        finally:
            self._uses -= 1
            if not self._uses and not self._is_closed:
                # The current context would keep the last request in memory.
                loop = asyncio.get_running_loop()
                self.expiry = loop.call_later(IDLE_SECONDS, self.close, context=contextvars.Context())

    def close(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        self._stop_timer()
        self._filling.cancel()
        self.outbox.end_reading()
        self.connection.unrelated.close()
        self.connection.close()
        self._on_close()

    def _stop_timer(self) -> None:
        if self.expiry:
            self.expiry.cancel()
            self.expiry = None

    async def _fill(self) -> None:
        async for message in self.connection.unrelated:
            await self.outbox.put(message)


class DetachedSessions:
    """A session ends at its client's word, when it has been idle for long, or when a new one needs its place."""

    def __init__(self) -> None:
        self._sessions: dict[_Name, _Session] = {}
        self._quota = Quota(SESSIONS)

    async def answer(
        self,
        name: _Name,
        request: Request,
        lifespan: Lifespan,
        answer_on: Callable[[Connection, Request], AsyncGenerator[Json, None]],
    ) -> AsyncGenerator[Json, None]:
        step = request.body["detached"]
        message = messages.member(request.body, "message")
        if step == Detached.OPEN:
            yield await self._open(name, request, lifespan)
            return
        if not (session := self._sessions.get(name)):
            yield messages.UNKNOWN_SESSION
            return
        with session.in_use():
            if step == Detached.CLOSE:
                session.close()
            elif message.get("method") == messages.CANCELLED:
                session.connection.cancel(messages.member(message, "params").get("requestId"))
            # The worker has completed the handshake itself.
            elif message.get("method") != messages.INITIALIZED:
                after = request.body.get("after")
                parts = session.outbox.read(after) if step == Detached.READ else answer_on(session.connection, request)
                async with contextlib.aclosing(parts):
                    async for part in parts:
                        yield part

    async def _open(self, name: _Name, request: Request, lifespan: Lifespan) -> Json:
        caller = request.call.caller
        greeting = request.body["request"]
        if request.weight > 1:
            text = f"an initialize request must have less than {WAITING_UNIT_BYTES} bytes"
            return messages.error(greeting, messages.INVALID_REQUEST, text)
        if lost_attempt := self._sessions.get(name):
            lost_attempt.close()
        if not self._make_space(caller):
            return messages.TOO_MANY_SESSIONS

        def forget() -> None:
            del self._sessions[name]
            self._quota.add(caller, -1)

        # Calls that the session makes must not end with this one.
        context = contextvars.copy_context()
        context.run(current_lease.set, 0)
        session = self._sessions[name] = context.run(_Session, caller, lifespan, forget)
        self._quota.add(caller, 1)
        response: Json = {}
        try:
            with session.in_use():
                response = await session.connection.greet(greeting)
        finally:
            if "result" not in response:
                session.close()
        return response

    def _make_space(self, caller: Caller) -> bool:
        """Closes idle sessions in the caller's tenant: the oldest of the owner with the most, if not with fewer."""
        while not self._quota.admits(caller):
            counts = Counter(owner for owner, _ in self._sessions)
            idle = [
                (-counts[name[0]], session.expiry.when(), name)
                for name, session in self._sessions.items()
                if session.expiry and session.caller.tenant == caller.tenant and counts[name[0]] >= counts[caller.id]
            ]
            if not idle:
                return False
            self._sessions[min(idle)[2]].close()
        return True
