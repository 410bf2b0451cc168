"""The same for asyncio. No call needs a thread; cancelling a task gives its call up, and loses no message."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence

from ._feed import SoonFeed
from ._orders import AgentOrders, Durability, FoundAgent, Order, Readers, Skill
from ._outbox import Sent, make_sent
from ._watch import run
from .client import Channel as BlockingChannel
from .client import Message, Offer, SkytaleClient, open_channel


class Channel:
    """An encrypted channel: ``async for message in channel``."""

    def __init__(self, channel: BlockingChannel) -> None:
        self._channel = channel
        self._orders = channel.orders
        self._feed = SoonFeed(channel.feed)
        self.name = channel.name

    async def send(self, payload: bytes, timeout: float | None = None, durability: Durability = "written") -> Sent:
        """Returns the message's place in the channel once the relay has written it, or ``synced`` it to its disk.

        Sends of several tasks go out together, in the order in which they began: ``asyncio.gather`` keeps it."""
        place = await run(self._orders.send(payload, durability), timeout)
        return make_sent(place, durability, self._orders)

    async def receive(self, timeout: float | None = None) -> Message | None:
        """The next message; None when there is none in time, or the channel was closed here."""
        if self._channel.is_closed:
            return None
        return self._channel.take(await self._feed.take(timeout))

    async def __aiter__(self) -> AsyncIterator[Message]:
        while (message := await self.receive()) is not None:
            yield message

    async def readers(self, place: int) -> Readers:
        """How many members have read past the message at this place, as far as they tell."""
        return await run(self._orders.readers(place))

    async def wait_for_readers(self, place: int, count: int = 1, timeout: float | None = 60.0) -> Readers:
        """Waits until so many members have read past the message at this place."""
        return await run(self._orders.wait_for_readers(place, count), timeout)

    async def add_member(self, key_package: bytes, timeout: float | None = None) -> bytes:
        return await run(self._orders.add(key_package), timeout)

    async def add_agent(self, name: str, tenant: str | None = None, timeout: float | None = None) -> None:
        """Adds an agent that offers key packages, also while it is away; it comes in by ``join_added``."""
        await run(self._orders.add_agent(name, tenant), timeout)

    async def invite(self, max_uses: int = 1, ttl: int = 3600, timeout: float | None = None) -> str:
        return await run(self._orders.invite(max_uses, ttl), timeout)

    async def invite_agent(self, agent: FoundAgent, timeout: float = 60.0) -> None:
        """Asks an agent that ``discover`` found into this channel, and waits until it has accepted."""
        await run(self._orders.invite_agent(agent, timeout), timeout + 1)

    async def members(self) -> list[str]:
        return await run(self._orders.members())

    async def remove_member(self, name: str, timeout: float | None = None) -> None:
        await run(self._orders.remove(name), timeout)

    async def rotate_keys(self, timeout: float | None = None) -> None:
        await run(self._orders.rotate_keys(), timeout)

    async def leave(self, timeout: float | None = 30.0) -> None:
        """Leaves for good: deletes keys and unread messages; a running member takes this agent out of the group."""
        await run(self._orders.leave(), timeout)
        await self.close()

    async def close_for_all(self, timeout: float | None = 30.0) -> None:
        """Ends the channel for all members."""
        await run(self._orders.close_for_all(), timeout)

    async def close(self) -> None:
        """Ends the channel here; the agent stays a member."""
        if self._channel.end():
            await run(self._orders.close())


class Client:
    """An agent: ``Client(SkytaleClient(...))``."""

    def __init__(self, client: SkytaleClient) -> None:
        self._client = client
        self._orders: AgentOrders = client.orders
        self._offers = SoonFeed(client.offer_feed)
        self.peer_id = client.peer_id

    async def _open(self, order: Order[BlockingChannel], timeout: float | None) -> Channel:
        return Channel(await run(order, timeout))

    async def current_relay(self) -> str:
        """The address of the node that carries this agent's channels now."""
        return await run(self._orders.current_relay())

    async def create_channel(self, name: str, timeout: float | None = None) -> Channel:
        return await self._open(self._orders.open("create", open_channel, name=name), timeout)

    async def join_with_token(self, name: str, token: str, timeout: float = 60.0) -> Channel:
        order = self._orders.open("join", open_channel, name=name, token=token, timeout=timeout)
        return await self._open(order, timeout + 1)

    async def offer_key_packages(self, public: bool = False, timeout: float | None = 30.0) -> None:
        """Lets others add this agent to their channels while it is away; ``public``: other tenants' agents, too."""
        await run(self._orders.offer_packages(public), timeout)

    async def join_added(self, name: str, timeout: float = 30.0) -> Channel:
        """Joins a channel that another agent has added this one to by ``add_agent``."""
        return await self._open(self._orders.open("join_added", open_channel, name=name, timeout=timeout), timeout + 1)

    async def generate_key_package(self) -> bytes:
        return await run(self._orders.key_package())

    async def join_channel(self, name: str, welcome_bytes: bytes) -> Channel:
        return await self._open(self._orders.open("welcome", open_channel, bytes(welcome_bytes), name=name), None)

    async def register(
        self, skills: Sequence[Skill | str], description: str = "", timeout: float | None = 30.0
    ) -> None:
        """Makes these skills known at the registry, in place of those before, until ``unregister`` or ``close``."""
        await run(self._orders.register(skills, description), timeout)

    async def unregister(self, timeout: float | None = 30.0) -> None:
        await run(self._orders.unregister(), timeout)

    async def discover(
        self, skill: str, tags: Mapping[str, str] | None = None, limit: int = 100, timeout: float | None = 30.0
    ) -> list[FoundAgent]:
        """Finds agents with this skill and all these tags, those of federated relays too."""
        return await run(self._orders.discover(skill, tags, limit), timeout)

    async def receive_offer(self, timeout: float | None = None) -> Offer | None:
        """The next request of another agent to join its channel; ``accept`` it here. None: none in time."""
        answer = await self._offers.take(timeout)
        return None if answer is None or answer.fields.get("end") else Offer(answer, self._orders)

    async def accept(self, offer: Offer, timeout: float = 60.0) -> Channel:
        """Joins the channel; the agent that asked must run."""
        order = self._orders.open("accept", open_channel, offer=offer.number, timeout=timeout)
        return await self._open(order, timeout + 1)

    async def decline(self, offer: Offer, timeout: float | None = 30.0) -> None:
        """Tells the agent that asked that this one does not come."""
        await run(self._orders.decline(offer.number), timeout)

    async def close(self) -> None:
        """Ends all channels here; the agent stays a member of each."""
        if self._client.end():
            await run(self._orders.close())

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
