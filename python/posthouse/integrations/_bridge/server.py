"""The worker's end of a bridge, for any protocol: slots, subscriptions, lost attempts and drains."""

from __future__ import annotations

import abc
import asyncio
import contextlib
import dataclasses
import enum
import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Callable

from ..._calls import service
from ..._calls.worker import CLEANUP_SECONDS, MOST_SLOTS
from ...call import Call, Handler, Retry
from ...errors import PosthouseError
from .client import Recent
from .feed import Feed
from .slots import FairSlots, Quota, owner_of
from .wire import MEMBER, Envelope, Json, Signal

# What a replica holds at a time. Together with 512 running requests, these are the worker's 4,096 leases.
SUBSCRIPTIONS = 2_048
CONTROL_REQUESTS = 512
WAITING_REQUESTS = 1_024
# A waiting request counts once more for each so many bytes.
WAITING_UNIT_BYTES = 256 << 10
# The calls that a replica recognises when a restored relay delivers them again.
REMEMBERED_CALLS = 50_000
# Seconds between a draining replica's checks for unfinished business.
_DRAIN_POLL_SECONDS = 0.05


class Kind(enum.Enum):
    # It needs a slot. A draining replica sends it elsewhere.
    WORK = enum.auto()
    # It needs a slot, and continues something at this replica, so a draining replica accepts it.
    SEQUEL = enum.auto()
    # A cancellation, an answer or a poll. It needs no slot, and a draining replica accepts it.
    CONTROL = enum.auto()
    # It needs no slot and has no deadline.
    SUBSCRIPTION = enum.auto()


@dataclasses.dataclass(frozen=True)
class Request:
    call: Call
    body: Json
    # None if the client speaks as 0.2.0 did, and so does not return to a replica.
    envelope: Envelope | None
    # This replica has had the call before. After a restore, the number of its attempt does not show that.
    was_seen: bool = False

    @property
    def owner(self) -> str:
        return owner_of(self.call.caller)

    @property
    def is_repeat(self) -> bool:
        """Whether the request may have run before, here or at another replica."""
        return self.call.attempt > 1 or self.was_seen or bool(self.envelope and self.envelope.is_repeat)


class Backend(abc.ABC):
    """A protocol's server at one worker."""

    async def start(self) -> None:  # noqa: B027 - optional
        """Runs before the first request."""

    async def stop(self) -> None:  # noqa: B027 - optional
        """Runs after the last request, in another task than ``start``."""

    @abc.abstractmethod
    def kind(self, request: Request) -> Kind:
        """Sees each request first. An exception fails the call."""

    async def holds(self, request: Request) -> bool:
        """False makes the client search the other replicas. If none holds the state, any of them must answer."""
        return True

    @abc.abstractmethod
    def answer(self, request: Request) -> AsyncGenerator[Json, None]:
        """Yields the parts. If ``request.is_repeat`` and that is unsafe, it reports ``OutcomeUnknown`` instead."""

    def expects_sequel(self) -> bool:
        """Whether a drain should wait, within its grace period, for something that no running request shows."""
        return False


class BridgeServer:
    """The ``Service`` of one worker."""

    def __init__(self, backend: Backend, concurrency: int, origin: object) -> None:
        self.origin = origin
        self._backend = backend
        self._id = secrets.token_hex(8)
        self._slots = FairSlots(concurrency)
        self._waiting = Quota(WAITING_REQUESTS)
        self._controls = Quota(CONTROL_REQUESTS)
        self._subscriptions = Quota(SUBSCRIPTIONS)
        self._seen: Recent[bool] = Recent(REMEMBERED_CALLS)
        # By owner and name.
        self._feeds: dict[tuple[str, str], Feed] = {}
        self._feed_tasks: set[asyncio.Task[None]] = set()
        # The running work whose clients can return with an answer or a cancellation.
        self._working = 0
        self._start_lock = asyncio.Lock()
        self._has_started = False
        self.loop = asyncio.get_running_loop()
        self._draining: asyncio.Future[None] = self.loop.create_future()

    async def start(self) -> None:
        async with self._start_lock:
            if not self._has_started:
                await self._backend.start()
                self._has_started = True

    async def wind_down(self) -> None:
        if not self._draining.done():
            self._draining.set_result(None)
        try:
            while self._working or self._backend.expects_sequel():
                await asyncio.sleep(_DRAIN_POLL_SECONDS)
        finally:
            self._close_feeds()

    async def stop(self) -> None:
        self._close_feeds()
        if self._feed_tasks:
            await asyncio.wait(self._feed_tasks, timeout=CLEANUP_SECONDS)
        await self._backend.stop()

    def _close_feeds(self) -> None:
        for feed in list(self._feeds.values()):
            feed.close()

    async def serve(self, request: Request) -> AsyncGenerator[Json, None]:
        kind = self._backend.kind(request)
        if kind is not Kind.SUBSCRIPTION:
            name = f"{request.owner} {request.call.id}"
            request = dataclasses.replace(request, was_seen=bool(self._seen.get(name)))
            self._seen.put(name, True)
        if refusal := await self._check_place(request):
            yield self._signal(refusal)
            return
        if kind is Kind.SUBSCRIPTION:
            parts = self._subscribe(request)
        else:
            parts = self._control(request) if kind is Kind.CONTROL else self._work(request, kind)
        async with contextlib.aclosing(parts):
            async for part in parts:
                if not isinstance(part, Signal):
                    yield part
                elif request.envelope:
                    yield self._signal(part)
                elif part is Signal.GONE:
                    raise Retry(counts=False)
                elif part is Signal.BUSY:
                    raise PosthouseError("the worker has too many open requests", "quota_exceeded")

    def _signal(self, signal: Signal) -> Json:
        return {MEMBER: {"signal": signal.value, "replica": self._id}}

    async def _check_place(self, request: Request) -> Signal | None:
        envelope = request.envelope
        if envelope is None:
            return None
        # The client repeats the request in a new call, as this call's stream would diverge.
        if request.call.attempt > 1 or request.was_seen:
            return Signal.LOST
        if envelope.replica:
            return None if envelope.replica == self._id else Signal.ELSEWHERE
        return None if envelope.is_final or await self._backend.holds(request) else Signal.ELSEWHERE

    async def _control(self, request: Request) -> AsyncGenerator[Json | Signal, None]:
        if not self._controls.admits(request.call.caller):
            yield Signal.BUSY
            return
        with self._controls.holding(request.call.caller):
            yield Signal.ACCEPTED
            async with contextlib.aclosing(self._backend.answer(request)) as parts:
                async for part in parts:
                    yield part

    async def _work(self, request: Request, kind: Kind) -> AsyncGenerator[Json | Signal, None]:
        if refusal := await self._take_slot(request, kind):
            yield refusal
            return
        self._working += bool(request.envelope)
        try:
            yield Signal.ACCEPTED
            async with contextlib.aclosing(self._backend.answer(request)) as parts:
                async for part in parts:
                    yield part
        finally:
            self._working -= bool(request.envelope)
            self._slots.release()

    async def _take_slot(self, request: Request, kind: Kind) -> Signal | None:
        caller = request.call.caller
        draining = self._draining if request.envelope and kind is Kind.WORK else None
        if draining and draining.done():
            return Signal.GONE
        may_move = request.envelope and request.envelope.may_move
        if not self._slots.free and (may_move or not self._waiting.admits(caller)):
            return Signal.BUSY
        with self._waiting.holding(caller, 1 + request.call._reader.held // WAITING_UNIT_BYTES):
            return None if await self._slots.acquire(caller, unless=draining) else Signal.GONE

    async def _subscribe(self, request: Request) -> AsyncGenerator[Json | Signal, None]:
        envelope = request.envelope or Envelope()
        feed = self._find_feed(request, envelope)
        if isinstance(feed, Signal):
            yield feed
            return
        received = envelope.received
        may_resume = False
        try:
            yield Signal.ACCEPTED
            while not may_resume:
                async with contextlib.aclosing(feed.leg(received)) as parts:
                    async for part in parts:
                        received += 1
                        yield part
                if feed.is_complete(received):
                    return
                if feed.is_closed:
                    yield Signal.GONE
                    return
                # A client that has not named the subscription reads all legs in one call.
                may_resume = bool(envelope.feed)
            yield Signal.RENEW
        finally:
            loss = request.call._reader.exchange.error
            if loss:
                may_resume = bool(envelope.feed) and loss.code != "cancelled"
            if not may_resume:
                feed.close()

    def _find_feed(self, request: Request, envelope: Envelope) -> Feed | Signal:
        caller = request.call.caller
        name = (request.owner, envelope.feed or secrets.token_hex(16))
        if feed := self._feeds.get(name):
            return feed if feed.can_resume(envelope.received) else Signal.GONE
        if envelope.received or self._draining.done():
            return Signal.GONE
        if not self._subscriptions.admits(caller):
            return Signal.BUSY

        def forget() -> None:
            del self._feeds[name]
            self._subscriptions.add(caller, -1)

        self._subscriptions.add(caller, 1)
        feed = self._feeds[name] = Feed(self._backend.answer(request), forget)
        self._feed_tasks.add(feed.task)
        feed.task.add_done_callback(self._feed_tasks.discard)
        return feed


def bridge_handler(make_backend: Callable[[], Backend]) -> Handler:
    """Makes the handler for ``Agent.skill``. Each worker gets a backend of its own."""
    # For calls from a handler that hides this one from the worker. All of those take the worker's slots, so their
    # envelopes are ignored, and the clients keep nothing open that those of 0.2.0 did not.
    hidden: BridgeServer | None = None

    async def answer(call: Call) -> AsyncIterator[Json]:
        nonlocal hidden
        if not isinstance(call.input, dict):
            raise ValueError(f"a request for {call.skill} must be a JSON object from its protocol's transport")
        server = call._service
        if isinstance(server, BridgeServer) and server.origin is answer:
            envelope = Envelope.parse(call.input[MEMBER]) if MEMBER in call.input else None
        else:
            if hidden is None or hidden.loop is not asyncio.get_running_loop():
                hidden = BridgeServer(make_backend(), MOST_SLOTS, answer)
            server = hidden
            envelope = None
            await server.start()
        async with contextlib.aclosing(server.serve(Request(call, call.input, envelope))) as parts:
            async for part in parts:
                yield part

    service.attach(answer, lambda concurrency: BridgeServer(make_backend(), concurrency, answer))
    return answer
