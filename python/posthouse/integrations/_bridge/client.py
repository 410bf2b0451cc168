"""The caller's end of a bridge, for any protocol: it returns to a replica, renews subscriptions and repeats safely."""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
import secrets
import time
from collections.abc import AsyncGenerator

from ... import _arguments
from ..._calls.calls import CallOptions
from ..._calls.payload import END
from ...errors import PosthouseError, TransportError
from . import legacy
from .link import Link, Lookup, Replica
from .wire import LEG_SECONDS, MEMBER, Envelope, Json, OutcomeUnknown, ReplicaLost, SessionLost, Signal, plain_json

# Lost attempts after which a request is not sent again. It may be what crashes the workers.
MOST_LOSSES = 3
# Seconds for which a subscription's next leg may wait for a worker, and by which a leg may be late.
RESUME_SECONDS = 60.0
# The first and the longest pause before a refused request is sent again.
_PAUSE_SECONDS = 0.02
_LONGEST_PAUSE_SECONDS = 2.0
# The errors of calls that may have reached a handler.
_UNCERTAIN = frozenset({"timeout", "dead_letter", "call_lost", "stream_diverged", "cancelled", "closed"})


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
        seconds = _arguments.seconds(timeout)
        self._deadline = time.monotonic() + seconds if seconds < _arguments.FOREVER else math.inf
        self._pause = _PAUSE_SECONDS
        # The last call's affinity key, its last signal, and the replica that has sent the signal.
        self._key = link.key
        self._signal: Signal | None = None
        self._sender = ""
        self._is_control = False
        # A lookup skips these replicas.
        self._lost: set[str] = set()
        # Whether the last call has brought a part, and whether the relay has dropped it.
        self._has_part = False
        self._was_dropped = False

    @property
    def seconds_left(self) -> float:
        return max(self._deadline - time.monotonic(), 0)

    def ask(
        self, body: Json, home: Replica | Lookup | None = None, *, is_control: bool = False, may_move: bool = False
    ) -> AsyncGenerator[Json, None]:
        """Yields the answer's parts.

        Args:
            body: The request, as a worker of 0.2.0 reads it.
            home: The only replica that may answer, or the way to find it.
            is_control: Whether the request needs no slot. The worker checks that.
            may_move: Whether any replica will do while the link's own requests fill its usual one.

        Raises:
            ReplicaLost: ``home`` cannot answer.
            SessionLost: ``home`` cannot answer, and no other replica may.
            OutcomeUnknown: The request has failed, but may have run.
            PosthouseError: The request has not run, or its handler has raised.
        """
        self._is_control = is_control
        return self._run(body, home, Envelope(uses_addresses=True, may_move=may_move and home is None))

    def subscribe(self, body: Json, home: Replica | Lookup | None = None) -> AsyncGenerator[Json, None]:
        """Yields each part of a ``Kind.SUBSCRIPTION`` once. The deadline applies only to its start.

        Raises:
            ReplicaLost: The subscription has ended with its replica.
            PosthouseError: The subscription cannot start, or no worker has answered for a minute.
        """
        self._is_control = True
        return self._run(body, home, Envelope(uses_addresses=True, feed=secrets.token_hex(16)))

    async def _run(self, body: Json, home: Replica | Lookup | None, envelope: Envelope) -> AsyncGenerator[Json, None]:
        link = self.link
        self._key = None if envelope.may_move and link.fills_its_replica else link.key
        needs_slot = bool(self._key) and not self._is_control
        link.open_work += needs_slot
        try:
            if isinstance(home, Lookup):
                home = await link.look_up(home, self._lost, self.seconds_left)
            async with contextlib.aclosing(self._call_until_answered(body, home or link.pinned, envelope)) as parts:
                async for part in parts:
                    yield part
        except PosthouseError as error:
            error._of_call(self.call_id)
            raise
        finally:
            link.open_work -= needs_slot

    async def _call_until_answered(
        self, body: Json, home: Replica | None, envelope: Envelope
    ) -> AsyncGenerator[Json, None]:
        misses: list[str] = []
        while True:
            envelope.replica = home.id if home else ""
            envelope.is_repeat = self.losses > 0
            if home and (home.has_address or not misses):
                self._key = None if home.has_address else home.trail.key
            options = CallOptions(
                timeout=None if envelope.feed else self.seconds_left,
                worker=home.id if home and home.has_address else None,
                affinity=self._key if self.link.has_affinity else None,
                is_control=self._is_control,
                # A call that the library submits again would not be marked as a repetition.
                reports_loss=not envelope.feed,
            )
            try:
                async with contextlib.aclosing(self._call(body, envelope, options)) as parts:
                    async for part in parts:
                        yield part
            except PosthouseError as error:
                self.call_id = error.call_id or self.call_id
                if self.is_answered:
                    return
                if error.code == "unimplemented" and self.replica is None and (options.worker or options.affinity):
                    # The queue has moved to an older node.
                    self.link.has_affinity = bool(options.worker)
                    if home:
                        home.has_address = False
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

    async def _call(self, body: Json, envelope: Envelope, options: CallOptions) -> AsyncGenerator[Json, None]:
        link = self.link
        self.replica = None
        self._signal = None
        self._has_part = False
        self._was_dropped = False
        silence = self.seconds_left if envelope.feed else None
        parts = self._stream(link.request(body, envelope), options)
        try:
            while (part := await self._next_part(parts, silence)) is not None:
                self._has_part = True
                link.was_served = True
                if MEMBER in part:
                    self._read_signal(part)
                elif envelope.received and envelope.replica and self.replica is None:
                    # A worker of 0.2.0 has taken a later leg for a new subscription.
                    self._signal = Signal.ELSEWHERE
                    return
                else:
                    envelope.received += bool(envelope.feed)
                    yield plain_json(part)
                silence = LEG_SECONDS + RESUME_SECONDS if envelope.feed and self._signal else None
        finally:
            if self.replica:
                self.replica.trail.open_calls -= 1
            await parts.aclose()

    async def _stream(self, request: object, options: CallOptions) -> AsyncGenerator[object, None]:
        async with self.link.agent._calls.streaming(self.link.skill, request, options) as exchange:
            reader = self.link.make_reader(exchange)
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
            raise self.link.invalid_result()
        return part

    def _read_signal(self, part: Json) -> None:
        self._signal, replica = self.link.read_signal(part)
        self._sender = replica.id
        if self._signal is Signal.ACCEPTED and self.replica is None:
            self.replica = replica
            replica.trail.key = self._key or replica.trail.key
            replica.trail.missed_at = None
            replica.trail.open_calls += 1
            if self._key and self._key == self.link.key and not self.link.pinned:
                self.link.usual = replica

    def _recover(self, error: PosthouseError, envelope: Envelope) -> Signal:
        """Returns the signal that a failed call stands for, or raises the errand's error."""
        if self._signal and self._signal is not Signal.ACCEPTED:
            return self._signal
        if self.replica is None and not self.losses:
            self.link.check_accepts_users(error)
        if error.code == "worker_gone":
            self.losses += not envelope.feed and error.reason != "call_unstarted"
            return Signal.GONE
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
        self.losses += self._signal is Signal.LOST
        if self.losses >= MOST_LOSSES:
            raise OutcomeUnknown(f"{self.losses} attempts were lost")
        if self._signal is Signal.LOST and home and not self._was_dropped:
            # The relay has already waited for the replica, for a whole lease.
            home.trail.skip_wait()
        elif self._signal is Signal.ELSEWHERE and not (home and home.has_address):
            misses.append(self._sender)
            await self._search(home, envelope, misses)
        elif self._signal in (Signal.GONE, Signal.ELSEWHERE):
            if home:
                raise self._lose(home)
            if self._key and self._key == self.link.key:
                self.link.key = legacy.new_key()
            await self._back_off("its workers are stopping")
            self._key = self.link.key or legacy.new_key()
        elif self._signal is Signal.BUSY:
            if not envelope.may_move:
                await self._back_off("its worker has too many open requests")
            envelope.may_move = False
            self._key = self._key if home else legacy.new_key()

    def _lose(self, home: Replica) -> PosthouseError:
        self._lost.add(home.id)
        if not home.keeps_state:
            return ReplicaLost(self.link.skill)
        error = SessionLost(self.link.skill)
        return OutcomeUnknown(str(error), error.code) if self.losses else error

    async def _search(self, home: Replica | None, envelope: Envelope, misses: list[str]) -> None:
        self._key = legacy.new_key()
        if home:
            home.trail.note_miss()
        if not legacy.has_seen_all(misses):
            return
        if home is None:
            envelope.is_final = True
        elif home.trail.is_cold:
            raise self._lose(home)
        await self._back_off("the worker with its state accepts no calls")

    async def _back_off(self, reason: str) -> None:
        pause = self._pause * random.uniform(0.5, 1)
        self._pause = min(self._pause * 2, _LONGEST_PAUSE_SECONDS)
        if 2 * pause >= self.seconds_left:
            text = f"a request for {self.link.skill} has timed out: {reason}"
            raise OutcomeUnknown(text, "timeout") if self.losses else TransportError(text, "timeout")
        await asyncio.sleep(pause)
