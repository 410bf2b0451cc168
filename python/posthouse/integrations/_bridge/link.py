"""A client's view of a skill's replicas, and the lookup of the one that has a task or a conversation.

In the seconds after a failover, a lookup misses the workers that have yet to reconnect."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable
from typing import NamedTuple, Protocol

from ..._calls.calls import CallOptions, Calls
from ..._calls.payload import Reader
from ..._calls.port import Exchange
from ...errors import CallError, PosthouseError, TransportError
from . import legacy
from .tables import Recent
from .wire import FOR_USER, MEMBER, NO_OBJECT, Envelope, Json, Signal, state_name

# Seconds after which a lookup goes on without a stalled replica.
LOOKUP_SECONDS = 10.0
# Seconds that the relay has after a timeout to say whether it knows the skill.
_PROBE_SECONDS = 1.0


@dataclasses.dataclass(eq=False)
class Replica:
    id: str
    # The id is the worker's address, and the relay delivers calls by it.
    has_address: bool = False
    # The skill has the tag `session`, so no other replica may stand in for this one.
    keeps_state: bool = False
    # The number is 0 for a worker of 0.3.0.
    concurrency: int = 0
    trail: legacy.Trail = dataclasses.field(default_factory=legacy.Trail)


class Lookup(NamedTuple):
    # The name comes from `state_name`.
    state: str
    # This request carries the lookup. A handler that ignores the envelope runs it, so it must be harmless.
    carrier: Json
    # The request would begin the state anew at another replica, so the lookup skips no stalled one.
    waits_for_all: bool = False


class Sender(Protocol):
    """An ``Agent``, or a gateway's ``UserAgent``, which also has the attribute ``user``."""

    @property
    def _calls(self) -> Calls: ...


class Link:
    """One client's way to a skill. The requests of a sticky link go to one replica while that takes calls."""

    def __init__(self, agent: Sender, skill: str, *, is_sticky: bool = True) -> None:
        self.agent = agent
        self.skill = skill
        # A gateway sets a reader that limits the size of each part.
        self.make_reader: Callable[[Exchange], Reader] = Reader
        self._is_for_user = hasattr(agent, "user")
        self.key = legacy.new_key() if is_sticky else None
        # The key has last led to this replica, where so many of the link's requests need a slot.
        self.usual: Replica | None = None
        self.open_work = 0
        # A node of 0.2.0 has no affinity keys. A search still finds a replica there, for each request anew.
        self.has_affinity = True
        # Whether a worker may have seen any of its calls.
        self.was_served = False
        self._replicas: Recent[Replica] = Recent(1_024)

    @property
    def pinned(self) -> Replica | None:
        return self.usual if self.usual and self.usual.keeps_state else None

    @property
    def fills_its_replica(self) -> bool:
        return self.usual is not None and 0 < self.usual.concurrency <= self.open_work

    def request(self, body: Json, envelope: Envelope) -> object:
        request = {**body, MEMBER: envelope.to_json()}
        return [FOR_USER, request] if self._is_for_user else request

    def check_accepts_users(self, error: PosthouseError) -> None:
        """Explains a failed call: raises ``CallError`` if the worker has refused a request for a user."""
        if self._is_for_user and error.code == "call_failed" and NO_OBJECT in str(error):
            remedy = "upgrade the worker to 0.4.0, and use functools.wraps in a function that wraps its handler"
            text = f"the request has not run, because the worker of {self.skill} cannot keep users apart: {remedy}"
            raise CallError(text, "unimplemented", remedy) from None

    def invalid_result(self) -> CallError:
        return CallError(f"the skill {self.skill} does not speak this protocol", "invalid_result")

    def read_signal(self, part: Json) -> tuple[Signal, Replica]:
        try:
            fields = part[MEMBER]
            signal = Signal(fields["signal"])
            name = str(fields["replica"])
            concurrency = int(fields.get("concurrency", 0))
        except (KeyError, OverflowError, TypeError, ValueError):
            raise self.invalid_result() from None
        replica = self._replicas.get(name) or Replica(name)
        replica.has_address = fields.get("has_address") is True
        replica.keeps_state = fields.get("keeps_state") is True
        replica.concurrency = concurrency
        self._replicas.put(name, replica)
        return signal, replica

    async def look_up(self, lookup: Lookup, lost: set[str], seconds: float) -> Replica | None:
        """Asks each replica once. If none has the state, all clients choose the same one by rendezvous hashing.

        Returns None if the skill has no replica, or one that cannot be asked and may have the state."""
        queue = await self.agent._calls.probe(self.skill, seconds)
        addresses = set(queue.addresses.split()) - lost
        asked = [asyncio.create_task(self._ask(address, lookup, seconds)) for address in addresses]
        others: list[Replica] = []
        is_complete = not queue.unaddressed
        lookup_timeout = None if lookup.waits_for_all else min(LOOKUP_SECONDS, seconds / 2)
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(lookup_timeout) as limit:
                    for reply in asyncio.as_completed(asked):
                        try:
                            signal, replica = await reply
                        except PosthouseError as error:
                            if error.code in ("timeout", "overloaded"):
                                raise
                            is_complete &= error.code == "worker_gone"
                            continue
                        if signal is Signal.ACCEPTED:
                            return replica
                        if signal is Signal.ELSEWHERE:
                            others.append(replica)
                        if replica.keeps_state:
                            limit.reschedule(None)
        finally:
            for task in asked:
                task.cancel()
            await asyncio.gather(*asked, return_exceptions=True)
        return max(others, key=lambda one: state_name("", lookup.state + one.id)) if others and is_complete else None

    async def _ask(self, address: str, lookup: Lookup, seconds: float) -> tuple[Signal, Replica]:
        request = self.request(lookup.carrier, Envelope(uses_addresses=True, seeks=lookup.state))
        parts = await self.agent._calls.call(self.skill, request, CallOptions(seconds, worker=address, is_control=True))
        return self.read_signal(parts[0] if isinstance(parts, list) and parts else {})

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
