"""An agent and its channels, with the names and signatures of ``skytale_sdk``.

Calls that wait take a ``timeout`` in seconds for the whole call, and raise ``TransportError`` with the code ``timeout``
when it is over; None waits as long as it takes. Ctrl-C ends any of them."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence

from . import _library
from ._feed import Feed
from ._library import Answer
from ._orders import AgentOrders, ChannelOrders, Durability, FoundAgent, Skill
from ._outbox import Outbox, Posting, Sent, make_sent
from .errors import SkytaleError

RELAY = "http://127.0.0.1:5000"
API = "http://127.0.0.1:8080"
REGISTRY = "http://127.0.0.1:50052"


class Message(bytes):
    """A message with its place in the channel and its sender's name."""

    sequence: int
    sender: str

    @staticmethod
    def of(answer: Answer) -> Message:
        message = Message(answer.data)
        message.sequence = int(answer.fields["sequence"])
        message.sender = answer.fields["sender"]
        return message


class MessageIterator(Iterator[Message]):
    """A channel's messages in order, each once; waits for the next one."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel

    def __iter__(self) -> MessageIterator:
        return self

    def __next__(self) -> Message:
        message = self._channel.receive(None)
        if message is None:
            raise StopIteration
        return message


class Channel:
    """An encrypted channel. ``send`` and the iterator may run in different threads."""

    def __init__(self, number: int, name: str) -> None:
        self.name = name
        self.orders = ChannelOrders(number)
        self.feed = Feed(self.orders.messages(), self.orders.read)
        self._outbox = Outbox(self.orders)
        self._ended = False

    @property
    def is_closed(self) -> bool:
        return self._ended

    def send(self, payload: bytes, timeout: float | None = None, durability: Durability = "written") -> Sent:
        """Encrypts and sends; returns the message's place in the channel once the relay has written it.

        ``synced``: once it is on the relay's disk. Waits while no relay answers."""
        place = self.orders.send(payload, durability).run(timeout)
        return make_sent(place, durability, self.orders)

    def post(self, payload: bytes, timeout: float | None = None, durability: Durability = "written") -> Posting:
        """Sends without waiting for the relay: several times as many messages a second.

        Messages keep the order of the calls, those of ``send`` too. With 256 on their way it waits for the first.
        When a message fails and nobody asks its ``Posting``, the next ``post`` raises that, or ``flush``."""
        return self._outbox.post(payload, timeout, durability)

    def flush(self, timeout: float | None = None) -> None:
        """Waits until the relay has written all that was posted."""
        self._outbox.flush(timeout)

    def messages(self) -> MessageIterator:
        return MessageIterator(self)

    def receive(self, timeout: float | None) -> Message | None:
        """The next message; None when there is none in time, or the channel was closed here.

        A message counts as read when the next one is asked for."""
        return None if self._ended else self.take(self.feed.take(timeout))

    def take(self, answer: Answer | None) -> Message | None:
        """The message in an answer; None: there is none, or the channel was closed here."""
        if answer is None:
            return None
        if answer.fields.get("end"):
            self._ended = True
            return None
        return Message.of(answer)

    def add_member(self, key_package: bytes, timeout: float | None = None) -> bytes:
        """Adds an agent by its key package; returns the Welcome for it."""
        return self.orders.add(key_package).run(timeout)

    def add_agent(self, name: str, tenant: str | None = None, timeout: float | None = None) -> None:
        """Adds an agent that offers key packages, also while it is away; it comes in by ``join_added``."""
        self.orders.add_agent(name, tenant).run(timeout)

    def invite(self, max_uses: int = 1, ttl: int = 3600, timeout: float | None = None) -> str:
        """A token that lets others ask to join within ``ttl`` seconds; this agent lets them in while it runs."""
        return self.orders.invite(max_uses, ttl).run(timeout)

    def invite_agent(self, agent: FoundAgent, timeout: float = 60.0) -> None:
        """Asks an agent that ``discover`` found into this channel, and waits until it has accepted."""
        self.orders.invite_agent(agent, timeout).run(timeout + 1)

    def members(self) -> list[str]:
        return self.orders.members().run()

    def remove_member(self, name: str, timeout: float | None = None) -> None:
        """Takes a member out: it reads nothing that is sent from then on."""
        self.orders.remove(name).run(timeout)

    def rotate_keys(self, timeout: float | None = None) -> None:
        """New keys for this agent: whoever learned the old ones is locked out."""
        self.orders.rotate_keys().run(timeout)

    def leave(self, timeout: float | None = 30.0) -> None:
        """Leaves for good: deletes keys and unread messages; a running member takes this agent out of the group."""
        self.orders.leave().run(timeout)
        self.close()

    def close_for_all(self, timeout: float | None = 30.0) -> None:
        """Ends the channel for all members: later calls raise ``ChannelError`` with the code ``channel_closed``."""
        self.orders.close_for_all().run(timeout)

    def close(self) -> None:
        """Ends the channel here; the agent stays a member."""
        if self.end():
            self.orders.close().run()

    def end(self) -> bool:
        """Whether this is the first that ends it."""
        was_open, self._ended = not self._ended, True
        return was_open


class Offer:
    """Another agent, ``sender``, wants this one in its ``channel``. ``peer_id`` is proved, the name is as it says."""

    def __init__(self, answer: Answer, orders: AgentOrders) -> None:
        self.channel = str(answer.fields["channel"])
        self.sender = str(answer.fields["name"])
        self.peer_id = str(answer.fields["peer_id"])
        self.orders: AgentOrders = orders
        self.number = int(answer.fields["offer"])

    def accept(self, timeout: float = 60.0) -> Channel:
        """Joins the channel; the agent that asked must run."""
        return self.orders.open("accept", open_channel, offer=self.number, timeout=timeout).run(timeout + 1)

    def decline(self, timeout: float | None = 30.0) -> None:
        """Tells the agent that asked that this one does not come."""
        self.orders.decline(self.number).run(timeout)


class SkytaleClient:
    """An agent at a relay. Its keys and channels are in ``data_dir``; after a restart it goes on where it was.

    ``endpoint``, ``api_url`` and ``registry`` may be several addresses with commas between them: the first that answers
    is used, and the next one when that fails. ``contact`` is the ``org/namespace`` under which agents that find this
    one by a skill can ask it into their channels.

    ``nearest``: whether the agent measures the nodes that the relay lists and uses the nearest. None: yes with one
    address in ``endpoint``, no with several. ``quic``: whether such an agent uses QUIC where a node offers it."""

    def __init__(
        self,
        endpoint: str = "",
        data_dir: str = "",
        identity: bytes | str = b"",
        api_key: str | None = None,
        api_url: str | None = None,
        mock: bool = False,
        mock_group: str | None = None,
        authority: str | None = None,
        registry: str | None = None,
        contact: str | None = None,
        tells_reading: bool = True,
        nearest: bool | None = None,
        quic: bool = True,
    ) -> None:
        if mock:
            raise SkytaleError(
                "runtime error: there is no mock transport: 'posthouse.testing.Relay' starts a relay for tests",
                "unimplemented",
                "use posthouse.testing.Relay",
            )
        name = identity if isinstance(identity, str) else _text(identity)
        fields: dict[str, object] = {
            "relay": endpoint or os.environ.get("SKYTALE_RELAY", RELAY),
            "api": api_url or os.environ.get("SKYTALE_API_URL", API),
            "registry": registry or os.environ.get("SKYTALE_REGISTRY", REGISTRY),
            "identity": name,
            "directory": data_dir or os.environ.get("SKYTALE_DATA_DIR", default_directory(name)),
            "tells_reading": tells_reading,
            "quic": bool(quic),
        }
        key = api_key or os.environ.get("SKYTALE_API_KEY")
        if key:
            fields["api_key"] = key
        if authority:
            fields["authority"] = authority
        if contact:
            fields["contact"] = contact
        if nearest is not None:
            fields["nearest"] = bool(nearest)
        answer = _library.call("agent", fields)
        self.orders = AgentOrders(int(answer.fields["agent"]))
        self.offer_feed = Feed(self.orders.next_offer())
        self.peer_id = str(answer.fields["peer_id"])
        self._open = True

    def current_relay(self) -> str:
        """The address of the node that carries this agent's channels now; ``quic://HOST:PORT`` over QUIC."""
        return self.orders.current_relay().run()

    def create_channel(self, name: str, timeout: float | None = None) -> Channel:
        """Opens a channel of this agent's own, or goes on with it."""
        return self.orders.open("create", open_channel, name=name).run(timeout)

    def join_with_token(self, name: str, token: str, timeout: float = 60.0) -> Channel:
        """Joins by invitation; returns at once when this agent is in already."""
        order = self.orders.open("join", open_channel, name=name, token=token, timeout=timeout)
        # The library ends the call in time, and says why; a second more is for its answer.
        return order.run(timeout + 1)

    def offer_key_packages(self, public: bool = False, timeout: float | None = 30.0) -> None:
        """Lets others add this agent to their channels while it is away; ``public``: other tenants' agents, too."""
        self.orders.offer_packages(public).run(timeout)

    def join_added(self, name: str, timeout: float = 30.0) -> Channel:
        """Joins a channel that another agent has added this one to by ``add_agent``."""
        return self.orders.open("join_added", open_channel, name=name, timeout=timeout).run(timeout + 1)

    def generate_key_package(self) -> bytes:
        return self.orders.key_package().run()

    def join_channel(self, name: str, welcome_bytes: bytes) -> Channel:
        return self.orders.open("welcome", open_channel, bytes(welcome_bytes), name=name).run()

    def register(self, skills: Sequence[Skill | str], description: str = "", timeout: float | None = 30.0) -> None:
        """Makes these skills known at the registry, in place of those before, until ``unregister`` or ``close``."""
        self.orders.register(skills, description).run(timeout)

    def unregister(self, timeout: float | None = 30.0) -> None:
        """Takes this agent's skills out of the registry."""
        self.orders.unregister().run(timeout)

    def discover(
        self, skill: str, tags: Mapping[str, str] | None = None, limit: int = 100, timeout: float | None = 30.0
    ) -> list[FoundAgent]:
        """Finds agents with this skill and all these tags, those of federated relays too."""
        return self.orders.discover(skill, tags, limit).run(timeout)

    def receive_offer(self, timeout: float | None = None) -> Offer | None:
        """The next request of another agent to join its channel; None: none in time, or no ``contact``."""
        answer = self.offer_feed.take(timeout)
        return None if answer is None or answer.fields.get("end") else Offer(answer, self.orders)

    def close(self) -> None:
        """Ends all channels here; the agent stays a member of each."""
        if self.end():
            self.orders.close().run()

    def end(self) -> bool:
        """Whether this is the first that ends it."""
        was_open, self._open = self._open, False
        return was_open

    def __enter__(self) -> SkytaleClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def open_channel(answer: Answer) -> Channel:
    return Channel(int(answer.fields["channel"]), answer.fields["name"])


def _text(identity: bytes) -> str:
    try:
        return identity.decode()
    except UnicodeDecodeError:
        return identity.hex()


def default_directory(name: str) -> str:
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return os.path.join(state, "posthouse", "agents", name.encode().hex())
