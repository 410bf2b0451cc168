"""The worker's end of a bridge, for any protocol: subscriptions, lost attempts and drains."""

from __future__ import annotations

import abc
import asyncio
import contextlib
import dataclasses
import enum
import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping

from ..._calls import service
from ..._calls.listing import Profile
from ..._calls.payload import Value
from ..._calls.worker import CLEANUP_SECONDS, MOST_SLOTS
from ...call import Call, Handler, Retry
from ...errors import PosthouseError
from .feed import Feed
from .legacy import Backlog
from .tables import Quota, Recent
from .wire import MEMBER, NO_OBJECT, Envelope, Json, Signal, plain_json, unwrap

# Subscriptions leave a third of the control slots to cancellations and answers.
CONTROL_SLOTS = 3_072
SUBSCRIPTIONS = 2_048
# So many requests may wait in a replica's memory, for a person's answer or in the backlog.
WAITING_REQUESTS = 1_024
# The relay cannot bound the control requests that come as ordinary calls.
OLDER_CONTROL_REQUESTS = 512
# The relay cannot tell a gateway's users apart either, and a control request such as `tasks/result` can wait for long.
USER_CONTROL_REQUESTS = 2_048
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


@dataclasses.dataclass(eq=False)
class Request:
    call: Call
    body: Json
    # None if the client speaks as 0.2.0 did, and so does not return to a replica.
    envelope: Envelope | None
    server: BridgeServer
    # The caller is no client of the protocol, so the body is empty, and the one part is the call's result.
    is_plain: bool = False
    # This replica has had the call before. After a restore, the number of its attempt does not show that.
    was_seen: bool = False

    @property
    def owner(self) -> str:
        return self.call.caller.id

    @property
    def weight(self) -> int:
        return 1 + self.call._reader.held // WAITING_UNIT_BYTES

    @property
    def is_repeat(self) -> bool:
        """Whether the request may have run before, here or at another replica."""
        return self.call.attempt > 1 or self.was_seen or bool(self.envelope and self.envelope.is_repeat)


class Backend(abc.ABC):
    """A protocol's server at one worker."""

    # The tags of the skill's record.
    tags: Mapping[str, str] = {}

    async def start(self) -> None:  # noqa: B027 - optional
        """Runs before the first request."""

    async def stop(self) -> None:  # noqa: B027 - optional
        """Runs after the last request, in another task than ``start``."""

    async def describe(self) -> Profile:
        """Gives the words of the skill's record, after ``start``."""
        return Profile()

    def is_plain(self, given: Value) -> bool:
        """Whether this input is that of an ordinary caller, and the backend serves such callers."""
        return False

    @abc.abstractmethod
    def kind(self, request: Request) -> Kind:
        """Sees each request first. An exception fails the call."""

    async def has_state(self, name: str, carrier: Request) -> bool:
        """Answers a ``Lookup``. If no replica has the state, any of them must answer the request."""
        return False

    async def holds(self, request: Request) -> bool:
        """The same for a request that names no replica. False makes the client search by affinity keys."""
        return True

    @abc.abstractmethod
    def answer(self, request: Request) -> AsyncGenerator[Json, None]:
        """Yields the parts. If ``request.is_repeat`` and that is unsafe, it reports ``OutcomeUnknown`` instead."""

    def expects_sequel(self) -> bool:
        """Whether a drain should wait, within its grace period, for something that no running request shows."""
        return False


class BridgeServer:
    """The ``Service`` of one worker."""

    control_slots = CONTROL_SLOTS

    def __init__(self, backend: Backend, concurrency: int, tags: Mapping[str, str], origin: object) -> None:
        self.origin = origin
        self.tags = backend.tags
        self.keeps_state = "session" in tags
        self._backend = backend
        self._concurrency = concurrency
        self._worker: service.Host | None = None
        self._backlog = Backlog(concurrency, self._offer_slots)
        # The requests with a slot, and those that have lent theirs.
        self._running: set[Request] = set()
        self._paused: set[Request] = set()
        self._waiting = Quota(WAITING_REQUESTS)
        self._controls = Quota(OLDER_CONTROL_REQUESTS)
        self._user_controls = Quota(USER_CONTROL_REQUESTS)
        self._subscriptions = Quota(SUBSCRIPTIONS)
        self._seen: Recent[bool] = Recent(REMEMBERED_CALLS)
        # By owner and name.
        self._feeds: dict[tuple[str, str], Feed] = {}
        self._feed_tasks: set[asyncio.Task[None]] = set()
        self._start_lock = asyncio.Lock()
        self._has_started = False
        self.loop = asyncio.get_running_loop()
        self._draining: asyncio.Future[None] = self.loop.create_future()

    async def start(self) -> None:
        async with self._start_lock:
            if not self._has_started:
                await self._backend.start()
                self._has_started = True

    async def describe(self) -> Profile:
        return await self._backend.describe()

    def bind(self, worker: service.Host) -> None:
        self._worker = worker
        if self._backlog.is_in_use:
            self._offer_slots()

    def unwrap(self, given: object) -> object:
        return unwrap(given)

    def has_one_result(self, given: Value) -> bool:
        return self._backend.is_plain(given)

    def _offer_slots(self) -> None:
        # A draining replica takes the work that waits for its address, so that the clients can move at once.
        accepts_all = self._backlog.is_in_use or self._draining.done()
        if self._worker:
            self._worker.resize(MOST_SLOTS if accepts_all else min(self._concurrency + len(self._paused), MOST_SLOTS))

    def pause(self, request: Request) -> None:
        """Lends the slot of a request that waits for a person, unless too many do."""
        if request in self._running and request not in self._paused and self._waiting.admits(request.call.caller):
            self._paused.add(request)
            self._lend(request, 1)

    def resume(self, request: Request) -> None:
        """Takes the slot back at once. A wait could deadlock, as the borrower may need a lock of this request."""
        if request in self._paused:
            self._paused.remove(request)
            self._lend(request, -1)

    def _lend(self, request: Request, slots: int) -> None:
        self._waiting.add(request.call.caller, slots * request.weight)
        self._backlog.add_slots(slots)
        self._offer_slots()

    async def wind_down(self) -> None:
        if not self._draining.done():
            self._draining.set_result(None)
            # An older client could not reach a retiring worker.
            if self._worker and not self._backlog.is_in_use:
                self._worker.retire()
                self._offer_slots()
        try:
            # Only a client with an envelope can return with an answer or a cancellation.
            while any(one.envelope for one in self._running) or self._backend.expects_sequel():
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
        # A relay that stores no states has no addresses either.
        is_current = request.is_plain or (
            request.envelope and request.envelope.uses_addresses and request.call.can_save
        )
        with contextlib.nullcontext() if is_current else self._backlog.serving_older_client():
            async with contextlib.aclosing(self._serve(request)) as parts:
                async for part in parts:
                    yield part

    async def _serve(self, request: Request) -> AsyncGenerator[Json, None]:
        call = request.call
        kind = self._backend.kind(request)
        if call.is_control and kind in (Kind.WORK, Kind.SEQUEL):
            raise ValueError(f"this request for {call.skill} is work, so it cannot be a control call")
        if request.envelope and request.envelope.seeks:
            miss = Signal.GONE if self._draining.done() else Signal.ELSEWHERE
            is_here = await self._backend.has_state(request.envelope.seeks, request)
            yield self._signal(Signal.ACCEPTED if is_here else miss, call)
            return
        if kind is not Kind.SUBSCRIPTION:
            # A call that has asked a question is meant to come again, with another state.
            name = f"{request.owner} {call.id} {hash(repr(call.state))}"
            request.was_seen = bool(self._seen.get(name))
            self._seen.put(name, True)
        if refusal := await self._check_place(request):
            yield self._signal(refusal, call)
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
                    yield self._signal(part, call)
                elif part is Signal.GONE:
                    raise Retry(counts=False)
                elif part is Signal.BUSY:
                    raise PosthouseError("the worker has too many open requests", "quota_exceeded")

    def _signal(self, signal: Signal, call: Call) -> Json:
        traits = {"has_address": call.can_save, "keeps_state": self.keeps_state, "concurrency": self._concurrency}
        return {MEMBER: {"signal": signal.value, "replica": call.worker, **traits}}

    async def _check_place(self, request: Request) -> Signal | None:
        envelope = request.envelope
        if envelope is None:
            return None
        # The client repeats the request in a new call, as this call's stream would diverge.
        if request.call.attempt > 1 or request.was_seen:
            return Signal.LOST
        if envelope.replica:
            return None if envelope.replica == request.call.worker else Signal.ELSEWHERE
        return None if envelope.is_final or await self._backend.holds(request) else Signal.ELSEWHERE

    async def _control(self, request: Request) -> AsyncGenerator[Json | Signal, None]:
        call = request.call
        quota = self._user_controls if call.is_control else self._controls
        is_counted = bool(call.caller.user) or not call.is_control
        if is_counted and not quota.admits(call.caller):
            yield Signal.BUSY
            return
        with quota.holding(call.caller, int(is_counted)):
            yield Signal.ACCEPTED
            async with contextlib.aclosing(self._backend.answer(request)) as parts:
                async for part in parts:
                    yield part

    async def _work(self, request: Request, kind: Kind) -> AsyncGenerator[Json | Signal, None]:
        if refusal := await self._take_slot(request, kind):
            yield refusal
            return
        self._running.add(request)
        try:
            yield Signal.ACCEPTED
            async with contextlib.aclosing(self._backend.answer(request)) as parts:
                async for part in parts:
                    yield part
        finally:
            self.resume(request)
            self._running.remove(request)
            self._backlog.add_slots(1)

    async def _take_slot(self, request: Request, kind: Kind) -> Signal | None:
        caller = request.call.caller
        envelope = request.envelope
        can_leave = envelope and kind is Kind.WORK and not (self.keeps_state and envelope.replica)
        if can_leave and self._draining.done():
            return Signal.GONE
        may_move = self._backlog.is_in_use and envelope and envelope.may_move and not self.keeps_state
        if self._backlog.free <= 0 and (may_move or not self._waiting.admits(caller)):
            return Signal.BUSY
        with self._waiting.holding(caller, request.weight):
            return None if await self._backlog.take_slot(self._draining if can_leave else None) else Signal.GONE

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
        server = call._service
        if not (isinstance(server, BridgeServer) and server.origin is answer):
            if hidden is None or hidden.loop is not asyncio.get_running_loop():
                hidden = BridgeServer(make_backend(), MOST_SLOTS, {}, answer)
            server = hidden
            await server.start()
        # A request that is still wrapped names no user, or has passed a function that could not read its body.
        if server.has_one_result(call.input) and unwrap(call.input) is call.input:
            request = Request(call, {}, None, server, is_plain=True)
        elif isinstance(call.input, dict):
            envelope = Envelope.parse(call.input[MEMBER]) if MEMBER in call.input and server is not hidden else None
            request = Request(call, plain_json(call.input), envelope, server)
        else:
            raise ValueError(f"a request for {call.skill} {NO_OBJECT}")
        async with contextlib.aclosing(server.serve(request)) as parts:
            async for part in parts:
                yield part

    service.attach(answer, lambda concurrency, tags: BridgeServer(make_backend(), concurrency, tags, answer))
    return answer
