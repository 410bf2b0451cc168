"""The caller's end of a bridge, for any protocol: it returns to a replica, renews subscriptions and repeats safely."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import random
import secrets
import time
from collections import OrderedDict
from collections.abc import AsyncGenerator
from typing import Generic, TypeVar

from ... import _arguments
from ..._calls.calls import CallOptions
from ..._calls.payload import END, Reader
from ...agent import Agent
from ...errors import CallError, PosthouseError, TransportError
from .wire import LEG_SECONDS, MEMBER, Envelope, Json, OutcomeUnknown, ReplicaLost, Signal

Item = TypeVar("Item")

# Lost attempts after which a request is not sent again. It may be what crashes the workers.
MOST_LOSSES = 3
# Seconds for which a request waits for a known replica that takes no calls, as when it is stalled.
SEARCH_SECONDS = 10.0
# A search has seen all replicas after so many calls for each one that it has met. The relay gives new keys to the
# replicas in turn. If other callers make that random, one of two replicas is missed once in 4,096 searches.
SEARCH_CALLS_EACH = 12
SEARCH_CALLS = 512
# Seconds for which a subscription's next leg may wait for a worker, and by which a leg may be late.
RESUME_SECONDS = 60.0
# The first and the longest pause before a refused request is sent again.
_PAUSE_SECONDS = 0.02
_LONGEST_PAUSE_SECONDS = 2.0
# The errors of calls that may have reached a handler.
_UNCERTAIN = frozenset({"timeout", "dead_letter", "call_lost", "stream_diverged", "cancelled", "closed"})
# Seconds that the relay has after a timeout to say whether it knows the skill.
_PROBE_SECONDS = 1.0


class Recent(Generic[Item]):
    """A table that forgets the entry that was used longest ago."""

    def __init__(self, size: int = 10_000) -> None:
        self._size = size
        self._items: OrderedDict[str, Item] = OrderedDict()

    def get(self, name: str) -> Item | None:
        if name in self._items:
            self._items.move_to_end(name)
        return self._items.get(name)

    def put(self, name: str, item: Item) -> None:
        self._items[name] = item
        self._items.move_to_end(name)
        if len(self._items) > self._size:
            self._items.popitem(last=False)


@dataclasses.dataclass(eq=False)
class Replica:
    id: str
    # The affinity key that has last led to it.
    key: str
    # Its running calls. While it renews their leases it is alive, even if it takes no new call.
    open_calls: int = 0
    # Since when it has been missing, by `time.monotonic`.
    missed_at: float | None = None


class Link:
    """One client's way to a skill. Its requests go to one replica while that takes calls."""

    def __init__(self, agent: Agent, skill: str) -> None:
        self.agent = agent
        self.skill = skill
        self.key = _new_key()
        # A node of 0.2.0 has no affinity keys. A search still finds a replica there, for each request anew.
        self.has_affinity = True
        # Whether a worker may have seen any of its calls.
        self.was_served = False
        self._replicas: Recent[Replica] = Recent(1_024)

    async def check_served(self) -> None:
        """Explains a timeout: raises ``TransportError`` if the relay says that the skill has never had a worker."""
        try:
            if self.was_served or (await self.agent._calls.probe(self.skill, _PROBE_SECONDS)).exists:
                return
        except PosthouseError:
            return
        remedy = "check the skill's name, and that its worker has started"
        # The clients of MCP and A2A show only the text.
        text = f"the request has not run, because no worker has ever served {self.skill}: {remedy}"
        raise TransportError(text, "timeout", remedy) from None

    def meet(self, name: str, key: str) -> Replica:
        replica = self._replicas.get(name) or Replica(name, key)
        replica.key = key
        replica.missed_at = None
        self._replicas.put(name, replica)
        return replica


class Errand:
    """One request of the protocol, over as many calls as it needs.

    After ``ReplicaLost`` the same errand can be sent again. It keeps its deadline, and knows if it may have run.

    Attributes:
        link: The way to the skill.
        replica: The replica that answers, from the first part on. It is None for a worker of 0.2.0.
        is_answered: The reader sets this when it has all that it needs. A later failure is then ignored.
        losses: The number of lost attempts. After a loss, the parts of ``ask`` start over.
        call_id: The id of the last call that has brought a part or an error.
    """

    def __init__(self, link: Link, timeout: float | None) -> None:
        self.replica: Replica | None = None
        self.is_answered = False
        self.losses = 0
        self.call_id: str | None = None
        self.link = link
        self._deadline = time.monotonic() + _arguments.seconds(timeout)
        self._pause = _PAUSE_SECONDS
        # The last call's affinity key, its last signal, and the replica that has sent the signal.
        self._key = link.key
        self._signal: Signal | None = None
        self._sender = ""
        # Whether the last call has brought a part, and whether the relay has dropped it.
        self._has_part = False
        self._was_dropped = False

    @property
    def seconds_left(self) -> float:
        return max(self._deadline - time.monotonic(), 0)

    def ask(self, body: Json, home: Replica | None = None, *, may_move: bool = False) -> AsyncGenerator[Json, None]:
        """Yields the answer's parts.

        Args:
            body: The request, as a worker of 0.2.0 reads it.
            home: The only replica that may answer.
            may_move: Whether another replica is tried if the link's has no free slot.

        Raises:
            ReplicaLost: ``home`` cannot answer.
            OutcomeUnknown: The request has failed, but may have run.
            PosthouseError: The request has not run, or its handler has raised.
        """
        return self._run(body, home, Envelope(may_move=may_move and home is None))

    def subscribe(self, body: Json, home: Replica | None = None) -> AsyncGenerator[Json, None]:
        """Yields each part of a ``Kind.SUBSCRIPTION`` once. The deadline applies only to its start.

        Raises:
            ReplicaLost: The subscription has ended with its replica.
            PosthouseError: The subscription cannot start, or no worker has answered for a minute.
        """
        return self._run(body, home, Envelope(feed=secrets.token_hex(16)))

    async def _run(self, body: Json, home: Replica | None, envelope: Envelope) -> AsyncGenerator[Json, None]:
        try:
            async with contextlib.aclosing(self._call_until_answered(body, home, envelope)) as parts:
                async for part in parts:
                    yield part
        except PosthouseError as error:
            error._of_call(self.call_id)
            raise

    async def _call_until_answered(
        self, body: Json, home: Replica | None, envelope: Envelope
    ) -> AsyncGenerator[Json, None]:
        self._key = home.key if home else self.link.key
        misses: list[str] = []
        while True:
            envelope.replica = home.id if home else ""
            envelope.is_repeat = self.losses > 0
            has_affinity = self.link.has_affinity
            try:
                async with contextlib.aclosing(self._call(body, envelope)) as parts:
                    async for part in parts:
                        yield part
            except PosthouseError as error:
                self.call_id = error.call_id or self.call_id
                if self.is_answered:
                    return
                if error.code == "unimplemented" and has_affinity and self.replica is None:
                    self.link.has_affinity = False
                    continue
                if error.code == "timeout":
                    await self.link.check_served()
                self._signal = self._recover(error, envelope)
            if self._signal in (None, Signal.ACCEPTED):
                return
            if envelope.feed and self.replica:
                home = self.replica
                self._deadline = time.monotonic() + RESUME_SECONDS
                self._pause = _PAUSE_SECONDS
                self.losses = 0
                misses.clear()
            await self._prepare_next(home, envelope, misses)

    async def _call(self, body: Json, envelope: Envelope) -> AsyncGenerator[Json, None]:
        link = self.link
        self.replica = None
        self._signal = None
        self._has_part = False
        self._was_dropped = False
        silence = self.seconds_left if envelope.feed else None
        options = CallOptions(
            timeout=None if envelope.feed else self.seconds_left,
            affinity=self._key if link.has_affinity else None,
            # A call that the library submits again would not be marked as a repetition.
            reports_loss=not envelope.feed,
        )
        parts = self._stream({**body, MEMBER: envelope.to_json()}, options)
        try:
            while (part := await self._next_part(parts, silence)) is not None:
                self._has_part = True
                link.was_served = True
                if MEMBER in part:
                    self._read_signal(part[MEMBER])
                elif envelope.received and envelope.replica and self.replica is None:
                    # A worker of 0.2.0 has taken a later leg for a new subscription.
                    self._signal = Signal.ELSEWHERE
                    return
                else:
                    envelope.received += bool(envelope.feed)
                    yield part
                silence = LEG_SECONDS + RESUME_SECONDS if envelope.feed and self._signal else None
        finally:
            if self.replica:
                self.replica.open_calls -= 1
            await parts.aclose()

    async def _stream(self, request: Json, options: CallOptions) -> AsyncGenerator[object, None]:
        async with self.link.agent._calls.streaming(self.link.skill, request, options) as exchange:
            reader = Reader(exchange)
            while (part := await reader.next()) is not END:
                self.call_id = exchange.call_id
                yield part

    async def _next_part(self, parts: AsyncGenerator[object, None], seconds: float | None) -> Json | None:
        try:
            async with asyncio.timeout(seconds):
                part = await anext(parts)
        except StopAsyncIteration:
            return None
        except TimeoutError:
            raise TransportError(f"no worker of {self.link.skill} has answered in time", "timeout") from None
        if not isinstance(part, dict):
            raise self._invalid_result()
        return part

    def _invalid_result(self) -> CallError:
        return CallError(f"the skill {self.link.skill} does not speak this protocol", "invalid_result")

    def _read_signal(self, fields: Json) -> None:
        try:
            self._signal = Signal(fields["signal"])
            self._sender = str(fields["replica"])
        except (KeyError, TypeError, ValueError):
            raise self._invalid_result() from None
        if self._signal is Signal.ACCEPTED and self.replica is None:
            self.replica = self.link.meet(self._sender, self._key)
            self.replica.open_calls += 1

    def _recover(self, error: PosthouseError, envelope: Envelope) -> Signal:
        """Returns the signal that a failed call stands for, or raises the errand's error."""
        if self._signal and self._signal is not Signal.ACCEPTED:
            return self._signal
        if error.code == "overloaded" and envelope.feed and envelope.replica:
            # A subscription outlasts a full backlog between two of its calls.
            return Signal.BUSY
        if self.replica and (error.code == "stream_diverged" or (envelope.feed and error.code in _UNCERTAIN)):
            return Signal.LOST
        self._was_dropped = error.reason == "caller_lapsed" or error.code == "call_lost"
        # A worker of 0.2.0, whose parts come without a signal, would not heed the mark of a repetition.
        if self._was_dropped and (self.replica or not self._has_part):
            self.link.was_served = True
            return Signal.LOST
        is_uncertain = error.code in _UNCERTAIN and error.reason != "call_unsent"
        may_have_run = self.losses or is_uncertain or (self.replica and error.code != "call_failed")
        if may_have_run and not envelope.feed:
            raise OutcomeUnknown(str(error), error.code) from error
        raise error

    async def _prepare_next(self, home: Replica | None, envelope: Envelope, misses: list[str]) -> None:
        """Chooses the next call's key and time from the last signal, or gives up."""
        if self._signal is Signal.LOST:
            self.losses += 1
            if self.losses >= MOST_LOSSES:
                raise OutcomeUnknown(f"{self.losses} attempts were lost")
            if home and not self._was_dropped:
                # The relay has already waited for the replica, for a whole lease.
                home.missed_at = time.monotonic() - SEARCH_SECONDS
        elif self._signal is Signal.ELSEWHERE:
            misses.append(self._sender)
            await self._search(home, envelope, misses)
        elif self._signal is Signal.GONE:
            if home:
                raise ReplicaLost(self.link.skill)
            if self._key == self.link.key:
                self.link.key = _new_key()
            await self._back_off("its workers are stopping")
            self._key = self.link.key
        elif self._signal is Signal.BUSY:
            if not envelope.may_move:
                await self._back_off("its worker has too many open requests")
            envelope.may_move = False
            self._key = home.key if home else _new_key()

    async def _search(self, home: Replica | None, envelope: Envelope, misses: list[str]) -> None:
        self._key = _new_key()
        if home and home.missed_at is None:
            home.missed_at = time.monotonic()
        if len(misses) < min(SEARCH_CALLS_EACH * len(set(misses)), SEARCH_CALLS):
            return
        del misses[SEARCH_CALLS:]
        if home is None:
            envelope.is_final = True
        elif home.missed_at and not home.open_calls and time.monotonic() - home.missed_at >= SEARCH_SECONDS:
            raise ReplicaLost(self.link.skill)
        await self._back_off("the worker with its state accepts no calls")

    async def _back_off(self, reason: str) -> None:
        pause = self._pause * random.uniform(0.5, 1)
        self._pause = min(self._pause * 2, _LONGEST_PAUSE_SECONDS)
        if 2 * pause >= self.seconds_left:
            text = f"a request for {self.link.skill} has timed out: {reason}"
            raise OutcomeUnknown(text, "timeout") if self.losses else TransportError(text, "timeout")
        await asyncio.sleep(pause)


def _new_key() -> str:
    return secrets.token_hex(12)
