"""The same for asyncio. No call needs a thread; cancelling a task gives its call up, and loses no message."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from types import TracebackType

from . import _input
from ._closing import FLUSH_SECONDS
from ._connection import ConnectionState
from ._members import Invitation, Member, MemberEvent, Protection, Role
from ._orders import Durability, FoundAgent, Order, Readers, Skill
from ._outbox import Sent, make_sent
from ._reader import Loop
from .client import ANSWER_SECONDS, Message, Offer, SkytaleClient
from .client import Channel as BlockingChannel


class Channel:
    """An encrypted channel: ``async for message in channel``."""

    def __init__(self, channel: BlockingChannel) -> None:
        self._channel = channel
        self._orders = channel.orders
        self._state = channel._state
        self.name = channel.name

    async def send(self, payload: bytes, timeout: float | None = None, durability: Durability = "written") -> Sent:
        """Returns the message's place in the channel once the relay has written it, or ``synced`` it to its disk.

        Sends of several tasks go out together, in the order in which they began: ``asyncio.gather`` keeps it."""
        self._state.sending += 1
        try:
            place = await self._orders.send(payload, durability).run_async(timeout)
        finally:
            self._state.sending -= 1
        return make_sent(place, durability, self._orders)

    async def receive(self, timeout: float | None = None) -> Message | None:
        """The next message; None when there is none in time, or the channel was closed here.

        A message counts as read when the next one is asked for, by any task, or at a clean ``close``."""
        found = await self._state.inbox.take_async(timeout, 1)
        return found[0] if found else None

    async def __aiter__(self) -> AsyncIterator[Message]:
        loop = Loop()
        while found := await self._state.inbox.take_async(None, 1, loop=loop):
            yield found[0]

    async def readers(self, place: int) -> Readers:
        """How many members have read past the message at this place, as far as they tell."""
        return await self._orders.readers(place).run_async()

    async def wait_for_readers(self, place: int, count: int = 1, timeout: float | None = 60.0) -> Readers:
        """Waits until so many members have read past the message at this place."""
        return await self._orders.wait_for_readers(place, count, timeout).run_async(timeout)

    async def add_member(
        self,
        key_package: bytes,
        timeout: float | None = None,
        *,
        tenant: str | None = None,
        role: Role | None = None,
        fingerprint: str | None = None,
    ) -> bytes:
        return await self._orders.add(key_package, tenant, role, fingerprint).run_async(timeout)

    async def add_agent(
        self,
        name: str,
        tenant: str | None = None,
        timeout: float | None = None,
        *,
        role: Role | None = None,
        fingerprint: str | None = None,
    ) -> None:
        """Adds an agent that offers key packages, also while it is away; it comes in by ``join_added``."""
        await self._orders.add_agent(name, tenant, role, fingerprint).run_async(timeout)

    async def invite(self, max_uses: int = 1, ttl: int = 3600, timeout: float | None = None) -> str:
        return await self._orders.invite(max_uses, ttl).run_async(timeout)

    async def invite_verified(
        self,
        tenant: str | None = None,
        role: Role | None = None,
        max_uses: int = 1,
        ttl: int = 3600,
        timeout: float | None = None,
    ) -> Invitation:
        """An invitation whose holder joins as a verified member; the blocking ``Channel`` says more."""
        return await self._orders.invite_verified(tenant, role, max_uses, ttl).run_async(timeout)

    async def invite_agent(self, agent: FoundAgent, timeout: float = 60.0) -> None:
        """Asks an agent that ``discover`` found into this channel, and waits until it has accepted."""
        seconds = _input.seconds(timeout)
        await self._orders.invite_agent(agent, seconds).run_async(seconds + ANSWER_SECONDS)

    async def members(self) -> list[str]:
        return await self._orders.members().run_async()

    async def roster(self) -> list[Member]:
        """The members, this agent among them, with their tenants, keys and roles."""
        return await self._orders.roster().run_async()

    async def protection(self) -> Protection:
        """Whether roles are enforced, and whether members must be verified."""
        return await self._orders.protection().run_async()

    async def member_events(self, after: int = 0, timeout: float | None = 0.0) -> list[MemberEvent]:
        """The events with a ``number`` above ``after``; waits for the first, and returns none at the timeout."""
        return await self._orders.member_events(after, timeout).run_async()

    async def require_verified(self, timeout: float | None = None) -> None:
        """From now on, and for good, only verified members can be in this channel."""
        await self._orders.require_verified().run_async(timeout)

    async def set_role(self, name: str, role: Role, timeout: float | None = None) -> None:
        await self._orders.set_role(name, role).run_async(timeout)

    async def verify_member(self, name: str, fingerprint: str, timeout: float | None = None) -> None:
        """Marks a member as verified if its key has this fingerprint, which must not come by way of the relay."""
        await self._orders.verify(name, fingerprint).run_async(timeout)

    async def remove_member(self, name: str, timeout: float | None = None) -> None:
        await self._orders.remove(name).run_async(timeout)

    async def rotate_keys(self, timeout: float | None = None) -> None:
        await self._orders.rotate_keys().run_async(timeout)

    async def leave(self, timeout: float | None = 30.0) -> None:
        """Leaves for good: deletes keys and unread messages; a running member takes this agent out of the group."""
        await self._orders.leave().run_async(await self._wait_for_posted(timeout))
        self._state.inbox.delete()
        await self.close()

    async def close_for_all(self, timeout: float | None = 30.0) -> None:
        """Ends the channel for all members."""
        await self._orders.close_for_all().run_async(await self._wait_for_posted(timeout))

    async def _wait_for_posted(self, timeout: float | None) -> float | None:
        """Waits for what was posted through the blocking channel; returns the rest of the timeout."""
        end = _input.deadline(timeout)
        if self._state.outbox:
            await asyncio.to_thread(self._state.outbox.wait, end)
        return _input.remaining(end)

    async def close(self, timeout: float | None = FLUSH_SECONDS) -> None:
        """Ends the channel here; the agent stays a member. ``SkytaleClient.close`` says what becomes of messages."""
        if closing := self._channel._begin_close(timeout, sys.exception()):
            await closing.run_async()


class Client:
    """An agent: ``Client(SkytaleClient(...))``."""

    def __init__(self, client: SkytaleClient) -> None:
        self._client = client
        self._orders = client.orders
        self._table = client._table
        self.peer_id = client.peer_id
        self.fingerprint = client.fingerprint

    async def _open(self, order: Order[BlockingChannel], timeout: float | None) -> Channel:
        return Channel(await order.run_async(timeout))

    async def connection_state(self) -> ConnectionState:
        """Whether the agent is connected to its relay, at which address, and the last cause of a failure."""
        return await self._orders.connection_state().run_async()

    async def current_relay(self) -> str:
        """The address of the node that carries this agent's channels now."""
        return await self._orders.current_relay().run_async()

    async def create_channel(self, name: str, timeout: float | None = None, replace: bool = False) -> Channel:
        """Opens a channel of this agent's own, or goes on with it; ``SkytaleClient.create_channel`` says more."""
        return await self._open(self._table.create(name, replace), timeout)

    async def open_channel(self, name: str, timeout: float | None = None) -> Channel:
        """Goes on with a channel that this agent is in; else raises ``ChannelError`` with the code ``not_found``."""
        return await self._open(self._table.open(name), timeout)

    open = open_channel

    async def channels(self) -> list[str]:
        """The names of the channels that this agent stores, open or not."""
        return await self._orders.channels().run_async()

    async def join_with_token(
        self, name: str, token: str | Invitation, timeout: float = 60.0, *, secret: str | None = None
    ) -> Channel:
        """For a verified invitation pass the ``Invitation``, or its token and its ``secret``."""
        seconds = _input.seconds(timeout)
        return await self._open(self._table.join_invited(name, token, secret, seconds), seconds + ANSWER_SECONDS)

    async def trust(self, name: str, tenant: str, fingerprint: str) -> None:
        """Pins the key of another agent as verified. The fingerprint must not come by way of the relay."""
        await self._orders.trust(name, tenant, fingerprint).run_async()

    async def offer_key_packages(self, public: bool = False, timeout: float | None = 30.0) -> None:
        """Lets others add this agent to their channels while it is away; ``public``: other tenants' agents, too."""
        await self._orders.offer_packages(public).run_async(timeout)

    async def join_added(self, name: str, timeout: float = 30.0) -> Channel:
        """Joins a channel that another agent has added this one to by ``add_agent``."""
        seconds = _input.seconds(timeout)
        return await self._open(self._table.join("join_added", name, timeout=seconds), seconds + ANSWER_SECONDS)

    async def generate_key_package(self) -> bytes:
        return await self._orders.key_package().run_async()

    async def join_channel(self, name: str, welcome_bytes: bytes, timeout: float | None = None) -> Channel:
        return await self._open(self._table.join("welcome", name, _input.data(welcome_bytes, "the Welcome")), timeout)

    async def register(
        self, skills: Sequence[Skill | str], description: str = "", timeout: float | None = 30.0
    ) -> None:
        """Makes these skills known at the registry, in place of those before, until ``unregister`` or ``close``."""
        await self._orders.register(skills, description).run_async(timeout)

    async def unregister(self, timeout: float | None = 30.0) -> None:
        await self._orders.unregister().run_async(timeout)

    async def discover(
        self, skill: str, tags: Mapping[str, str] | None = None, limit: int = 100, timeout: float | None = 30.0
    ) -> list[FoundAgent]:
        """Finds agents with this skill and all these tags, those of federated relays too."""
        return await self._orders.discover(skill, tags, limit).run_async(timeout)

    async def receive_offer(self, timeout: float | None = None) -> Offer | None:
        """The next request of another agent to join its channel; ``accept`` it here. None: none in time."""
        answer = await self._client._offers.take_async(timeout)
        return None if answer is None else Offer(answer, self._table)

    async def accept(self, offer: Offer, timeout: float = 60.0) -> Channel:
        """Joins the channel; the agent that asked must run."""
        seconds = _input.seconds(timeout)
        order = self._table.join("accept", offer.channel, offer=offer.number, timeout=seconds)
        return await self._open(order, seconds + ANSWER_SECONDS)

    async def decline(self, offer: Offer, timeout: float | None = 30.0) -> None:
        """Tells the agent that asked that this one does not come."""
        await self._orders.decline(offer.number).run_async(timeout)

    async def close(self, timeout: float | None = FLUSH_SECONDS) -> None:
        """Ends all channels here; ``SkytaleClient.close`` says what becomes of messages."""
        if closing := self._client._begin_close(timeout, sys.exception()):
            await closing.run_async()

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if closing := self._client._begin_close(FLUSH_SECONDS, error):
            await closing.run_async()
