"""An agent and its channels, with the names and signatures of ``skytale_sdk``.

Calls that wait take a ``timeout`` in seconds for the whole call, and raise ``TransportError`` with the code ``timeout``
when it is over; None waits as long as it takes. Ctrl-C ends any of them."""

from __future__ import annotations

import hashlib
import os
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from types import TracebackType

from . import _closing, _events, _holder, _input, _issuer, _library
from ._closing import FLUSH_SECONDS, ChannelState, Closing
from ._connection import Connection, ConnectionState
from ._feed import OfferFeed
from ._library import Answer, Call
from ._members import Invitation, Member, MemberEvent, Protection, Role
from ._message import Message as Message
from ._orders import AgentOrders, ChannelOrders, Durability, FoundAgent, Order, Skill
from ._outbox import Posting, Sent, make_sent
from ._reader import Loop
from .errors import SkytaleError

RELAY = "http://127.0.0.1:5000"
API = "http://127.0.0.1:8080"
REGISTRY = "http://127.0.0.1:50052"
# The library ends some calls in time itself, and says why. So many seconds more are for its answer.
ANSWER_SECONDS = 1.0
KEY_UPDATE_SECONDS = 86_400.0


class MessageIterator(Iterator[Message]):
    """A channel's messages in order, each once; waits for the next one. Several threads may each loop over one."""

    def __init__(self, channel: Channel) -> None:
        self._inbox = channel._inbox
        self._loop = Loop()
        # The thread whose `for` loop this is. Any other calls `next` itself, perhaps for another thread.
        self._thread = 0

    def __iter__(self) -> MessageIterator:
        self._thread = threading.get_ident()
        return self

    def __next__(self) -> Message:
        found = self._inbox.take(None, 1, loop=self._loop if self._thread == threading.get_ident() else None)
        if not found:
            raise StopIteration
        return found[0]


class Channel:
    """An encrypted channel. ``send`` and the iterator may run in different threads."""

    def __init__(self, number: int, name: str, connection: Connection | None = None, marks_path: str = "") -> None:
        self.name = name
        self.orders = ChannelOrders(number, connection or Connection())
        self._state = ChannelState(self.orders, name, marks_path)
        self._inbox, self._outbox = self._state.inbox, self._state.outbox
        # Acquired by the first close, for good.
        self._closing = threading.Lock()
        self._on_close: Callable[[Channel], None] = lambda _: None
        _closing.open_channels.add(self._state)

    @property
    def is_closed(self) -> bool:
        return self._inbox.is_closed

    def send(self, payload: bytes, timeout: float | None = None, durability: Durability = "written") -> Sent:
        """Encrypts and sends; returns the message's place in the channel once the relay has written it.

        ``synced``: once it is on the relay's disk. Waits while no relay answers."""
        place = self.orders.send(payload, durability).run(timeout)
        return make_sent(place, durability, self.orders)

    def post(self, payload: bytes, timeout: float | None = None, durability: Durability = "written") -> Posting:
        """Sends without waiting for the relay: several times as many messages a second.

        Messages keep the order of the calls, those of ``send`` too. With 256 on their way it waits for the first.
        When a message fails and nobody asks its ``Posting``, a later ``post``, ``flush`` or ``close`` raises."""
        return self._outbox.post(payload, timeout, durability)

    def flush(self, timeout: float | None = None) -> None:
        """Waits until the relay has written all that was posted."""
        self._outbox.flush(_input.deadline(timeout))

    def messages(self) -> MessageIterator:
        return MessageIterator(self)

    def receive(self, timeout: float | None) -> Message | None:
        """The next message; None when there is none in time, or the channel was closed here.

        A message counts as read when the next one is asked for, by any thread, or at a clean ``close``. The
        ``ChannelError`` with the code ``messages_lost`` marks a gap: the next call goes on behind it."""
        found = self._inbox.take(timeout, 1)
        return found[0] if found else None

    def add_member(
        self,
        key_package: bytes,
        timeout: float | None = None,
        *,
        tenant: str | None = None,
        role: Role | None = None,
        fingerprint: str | None = None,
    ) -> bytes:
        """Adds an agent by its key package; returns the Welcome for it.

        With that agent's ``fingerprint`` it is verified, and a package with another key is refused.
        ``invite_verified`` explains ``tenant`` and ``role``."""
        return self.orders.add(key_package, tenant, role, fingerprint).run(timeout)

    def add_agent(
        self,
        name: str,
        tenant: str | None = None,
        timeout: float | None = None,
        *,
        role: Role | None = None,
        fingerprint: str | None = None,
    ) -> None:
        """Adds an agent that offers key packages, also while it is away; it comes in by ``join_added``.

        With its ``fingerprint`` it is verified. Without, its key is the relay's word, and is pinned on first use."""
        self.orders.add_agent(name, tenant, role, fingerprint).run(timeout)

    def invite(self, max_uses: int = 1, ttl: int = 3600, timeout: float | None = None) -> str:
        """A token that lets others ask to join within ``ttl`` seconds; a running admin lets them in, unverified."""
        return self.orders.invite(max_uses, ttl).run(timeout)

    def invite_verified(
        self,
        tenant: str | None = None,
        role: Role | None = None,
        max_uses: int = 1,
        ttl: int = 3600,
        timeout: float | None = None,
    ) -> Invitation:
        """An invitation that the relay can neither use nor redirect: its holder joins as a verified member.

        ``tenant`` is the joiner's; None: the channel's own. A ``role`` of None is ``admin`` for the channel's own
        tenant and ``member`` for others."""
        return self.orders.invite_verified(tenant, role, max_uses, ttl).run(timeout)

    def invite_agent(self, agent: FoundAgent, timeout: float = 60.0) -> None:
        """Asks an agent that ``discover`` found into this channel, and waits until it has accepted."""
        seconds = _input.seconds(timeout)
        self.orders.invite_agent(agent, seconds).run(seconds + ANSWER_SECONDS)

    def members(self) -> list[str]:
        return self.orders.members().run()

    def roster(self) -> list[Member]:
        """The members, this agent among them, with their tenants, keys and roles."""
        return self.orders.roster().run()

    def protection(self) -> Protection:
        """Whether roles are enforced, and whether members must be verified."""
        return self.orders.protection().run()

    def member_events(self, after: int = 0, timeout: float | None = 0.0) -> list[MemberEvent]:
        """The events with a ``number`` above ``after``; waits for the first, and returns none at the timeout.

        The last 256 are stored, also over restarts. Reading does not consume them."""
        return self.orders.member_events(after, timeout).run()

    def require_verified(self, timeout: float | None = None) -> None:
        """From now on, and for good, only verified members can be in this channel."""
        self.orders.require_verified().run(timeout)

    def set_role(self, name: str, role: Role, timeout: float | None = None) -> None:
        """Admins add, remove, invite and close. Members send, update their own keys and leave."""
        self.orders.set_role(name, role).run(timeout)

    def verify_member(self, name: str, fingerprint: str, timeout: float | None = None) -> None:
        """Marks a member as verified if its key has this fingerprint, which must not come by way of the relay."""
        self.orders.verify(name, fingerprint).run(timeout)

    def remove_member(self, name: str, timeout: float | None = None) -> None:
        """Takes a member out: it reads nothing that is sent from then on."""
        self.orders.remove(name).run(timeout)

    def rotate_keys(self, timeout: float | None = None) -> None:
        """New keys for this agent: whoever learned the old ones is locked out."""
        self.orders.rotate_keys().run(timeout)

    def leave(self, timeout: float | None = 30.0) -> None:
        """Leaves for good: deletes keys and unread messages; a running member takes this agent out of the group."""
        end = _input.deadline(timeout)
        self._outbox.wait(end)
        self.orders.leave().run(_input.remaining(end))
        self._inbox.delete()
        self.close()

    def close_for_all(self, timeout: float | None = 30.0) -> None:
        """Ends the channel for all members: later calls raise ``ChannelError`` with the code ``channel_closed``."""
        end = _input.deadline(timeout)
        self._outbox.wait(end)
        self.orders.close_for_all().run(_input.remaining(end))

    def close(self, timeout: float | None = FLUSH_SECONDS) -> None:
        """Ends the channel here; the agent stays a member. ``SkytaleClient.close`` says what becomes of messages."""
        if closing := self._begin_close(timeout, sys.exception()):
            closing.run()

    def _begin_close(self, timeout: float | None, error: BaseException | None) -> Closing | None:
        end = _input.deadline(timeout)
        _library.check_fork()
        return Closing([self._state], self.orders.close, end, error) if self._end() else None

    def _end(self) -> bool:
        """Whether this is the first that ends it."""
        if not self._closing.acquire(blocking=False):
            return False
        _closing.open_channels.discard(self._state)
        self._on_close(self)
        return True


class _ChannelTable:
    """An agent's open channels: one ``Channel`` for each, whichever call opened it."""

    def __init__(self, orders: AgentOrders, directory: str, peer_id: str) -> None:
        self.orders = orders
        self.by_name: dict[str, Channel] = {}
        self._directory = directory
        self._peer_id = peer_id
        self._lock = threading.RLock()
        self._is_closed = False

    def open(self, name: str) -> Order[Channel]:
        return self.orders.order("open", self._keep, name=name)

    def create(self, name: str, replace: bool) -> Order[Channel]:
        if replace:
            return self.join("create", name, replace=True)
        return self.orders.order("create", self._keep, name=name)

    def join(self, method: str, name: str, data: bytes = b"", **fields: object) -> Order[Channel]:
        """A call that may put a new membership in the place of one that has ended."""
        _library.check_fork()
        if known := self.by_name.get(name):
            known._inbox.finish_all()
        return self.orders.order(method, self._keep, data, name=name, **fields)

    def join_invited(self, name: str, token: str | Invitation, secret: str | None, seconds: float) -> Order[Channel]:
        if isinstance(token, Invitation):
            if secret is not None:
                raise TypeError("pass an Invitation, or a token and a secret")
            secret, token = _input.word(token.secret, "secret"), token.token
        return self.join("join", name, token=token, secret=_input.optional_word(secret, "secret"), timeout=seconds)

    def _keep(self, answer: Answer) -> Channel:
        number, name = int(answer.fields["channel"]), str(answer.fields["name"])
        with self._lock:
            if self._is_closed:
                raise SkytaleError("runtime error: the agent was closed here", "closed")
            known = self.by_name.get(name)
            # Numbers grow: a lower one is the late answer to an earlier call.
            if known and known.orders.number >= number:
                return known
            if known and known._end():
                _closing.retire(known._state)
            digest = hashlib.sha256(f"{self._peer_id} {name}".encode()).hexdigest()
            marks = os.path.join(self._directory, f"unread-{digest[:32]}")
            channel = self.by_name[name] = Channel(number, name, self.orders.connection, marks)
            channel._on_close = self._forget
            return channel

    def _forget(self, channel: Channel) -> None:
        with self._lock:
            if not self._is_closed and self.by_name.get(channel.name) is channel:
                del self.by_name[channel.name]

    def end(self) -> list[ChannelState] | None:
        """The channels that are left to close; None when the agent was closed before."""
        with self._lock:
            if self._is_closed:
                return None
            self._is_closed = True
            # They stay in the table: a bridge may have a message in hand for one of them.
            return [channel._state for channel in self.by_name.values() if channel._end()]


class Offer:
    """Another agent, ``sender``, wants this one in its ``channel``. ``peer_id`` is proved, the name is as it says."""

    def __init__(self, answer: Answer, orders: _ChannelTable) -> None:
        self.channel = str(answer.fields["channel"])
        self.sender = str(answer.fields["name"])
        self.peer_id = str(answer.fields["peer_id"])
        self._table = orders
        self.orders = orders.orders
        self.number = int(answer.fields["offer"])

    def accept(self, timeout: float = 60.0) -> Channel:
        """Joins the channel; the agent that asked must run."""
        seconds = _input.seconds(timeout)
        return self._table.join("accept", self.channel, offer=self.number, timeout=seconds).run(
            seconds + ANSWER_SECONDS
        )

    def decline(self, timeout: float | None = 30.0) -> None:
        """Tells the agent that asked that this one does not come."""
        self.orders.decline(self.number).run(timeout)


class SkytaleClient:
    """An agent at a relay. Its keys and channels are in ``data_dir``; after a restart it goes on where it was.

    ``endpoint``, ``api_url`` and ``registry`` may be several addresses with commas between them: the first that answers
    is used, and the next one when that fails. ``contact`` is the ``org/namespace`` under which agents that find this
    one by a skill can ask it into their channels. ``authority`` is a file with the CA certificates to trust.

    ``nearest``: whether the agent measures the nodes that the relay lists and uses the nearest. None: yes with one
    address in ``endpoint``, no with several. ``quic``: whether such an agent uses QUIC where a node offers it.

    ``requires_verified``: the channels that this agent creates require verified members, and it joins no others.
    ``key_update_interval``: seconds after which it updates its keys in a channel by itself; None: never.
    ``registration``: "tenant" makes its entry in the registry its tenant's, and "private" also hides it from others;
    both find the tenant's private entries, and send a token to the registry, whose port has no TLS.
    ``skill_secret``: as for ``Agent``. ``fingerprint`` identifies this agent's key to others."""

    def __init__(
        self,
        endpoint: str = "",
        data_dir: str | os.PathLike[str] = "",
        identity: bytes | str = b"",
        api_key: str | _issuer.IssuerToken | None = None,
        api_url: str | None = None,
        mock: bool = False,
        mock_group: str | None = None,
        authority: str | os.PathLike[str] | None = None,
        registry: str | None = None,
        contact: str | None = None,
        tells_reading: bool = True,
        nearest: bool | None = None,
        quic: bool = True,
        requires_verified: bool = False,
        key_update_interval: float | None = KEY_UPDATE_SECONDS,
        registration: str = "open",
        skill_secret: str | None = None,
    ) -> None:
        if mock:
            raise SkytaleError(
                "runtime error: there is no mock transport: 'posthouse.testing.Relay' starts a relay for tests",
                "unimplemented",
                "use posthouse.testing.Relay",
            )
        name = identity if isinstance(identity, str) else _text(_input.data(identity, "identity"))
        addresses = {
            "relay": _input.setting(endpoint, "SKYTALE_RELAY", RELAY),
            "api": _input.setting(api_url, "SKYTALE_API_URL", API),
            "registry": _input.setting(registry, "SKYTALE_REGISTRY", REGISTRY),
        }
        directory = _input.path(data_dir, "SKYTALE_DATA_DIR") or default_directory(name)
        fields: dict[str, object] = {
            **addresses,
            "identity": name,
            "directory": directory,
            "tells_reading": bool(tells_reading),
            "quic": bool(quic),
            "requires_verified": bool(requires_verified),
            "key_update_seconds": _input.interval(key_update_interval, "key_update_interval"),
            "registration": str(registration),
        }
        credential = _issuer.credential(api_key, "SKYTALE_API_KEY")
        fields |= _issuer.fields(credential)
        if certificates := _input.path(authority):
            fields["authority"] = certificates
        if contact:
            fields["contact"] = contact
        if skill_secret is not None:
            fields["skill_secret"] = skill_secret
        if nearest is not None:
            fields["nearest"] = bool(nearest)
        call = Call(_library.begin("agent", fields))
        call.finish(None)
        answer = call.answer()
        self.peer_id = str(answer.fields["peer_id"])
        self.fingerprint = str(answer.fields["fingerprint"])
        self.requires_verified = bool(requires_verified)
        self.orders = AgentOrders(Connection(int(answer.fields["agent"]), **addresses))
        _issuer.keep_alive(credential, self.orders.connection)
        self._table = _ChannelTable(self.orders, os.path.realpath(answer.fields["directory"]), self.peer_id)
        self._offers = OfferFeed(self.orders)
        _events.start()
        _holder.watch_threads()
        _closing.watch_worker_exit()

    def connection_state(self) -> ConnectionState:
        """Whether the agent is connected to its relay, at which address, and the last cause of a failure."""
        return self.orders.connection_state().run()

    def current_relay(self) -> str:
        """The address of the node that carries this agent's channels now; ``quic://HOST:PORT`` over QUIC."""
        return self.orders.current_relay().run()

    def create_channel(self, name: str, timeout: float | None = None, replace: bool = False) -> Channel:
        """Opens a channel of this agent's own, or goes on with it.

        Raises ``ChannelError`` with the code ``channel_taken`` when an agent of another name created it. ``replace``
        starts the group over even so, which ends the channel for its members."""
        return self._table.create(name, replace).run(timeout)

    def open_channel(self, name: str, timeout: float | None = None) -> Channel:
        """Goes on with a channel that this agent is in; else raises ``ChannelError`` with the code ``not_found``."""
        return self._table.open(name).run(timeout)

    open = open_channel

    def channels(self) -> list[str]:
        """The names of the channels that this agent stores, open or not."""
        return self.orders.channels().run()

    def join_with_token(
        self, name: str, token: str | Invitation, timeout: float = 60.0, *, secret: str | None = None
    ) -> Channel:
        """Joins by invitation; returns at once when this agent is in already.

        For a verified invitation pass the ``Invitation``, or its token and its ``secret``."""
        seconds = _input.seconds(timeout)
        return self._table.join_invited(name, token, secret, seconds).run(seconds + ANSWER_SECONDS)

    def trust(self, name: str, tenant: str, fingerprint: str) -> None:
        """Pins the key of another agent as verified. The fingerprint must not come by way of the relay."""
        self.orders.trust(name, tenant, fingerprint).run()

    def offer_key_packages(self, public: bool = False, timeout: float | None = 30.0) -> None:
        """Lets others add this agent to their channels while it is away; ``public``: other tenants' agents, too."""
        self.orders.offer_packages(public).run(timeout)

    def join_added(self, name: str, timeout: float = 30.0) -> Channel:
        """Joins a channel that another agent has added this one to by ``add_agent``."""
        seconds = _input.seconds(timeout)
        return self._table.join("join_added", name, timeout=seconds).run(seconds + ANSWER_SECONDS)

    def generate_key_package(self) -> bytes:
        return self.orders.key_package().run()

    def join_channel(self, name: str, welcome_bytes: bytes, timeout: float | None = None) -> Channel:
        return self._table.join("welcome", name, _input.data(welcome_bytes, "the Welcome")).run(timeout)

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
        answer = self._offers.take(timeout)
        return None if answer is None else Offer(answer, self._table)

    def close(self, timeout: float | None = FLUSH_SECONDS) -> None:
        """Ends all channels here; the agent stays a member of each.

        Waits ``timeout`` seconds for posted messages, and raises if one is not confirmed; the agent is closed even
        then. The messages that the program got last count as read, unless an exception is under way or the thread or
        task that got them has failed or was cancelled: then they come again. So does the message of another thread's or
        task's loop over the channel, if its body does not end within a second."""
        if closing := self._begin_close(timeout, sys.exception()):
            closing.run()

    def _begin_close(self, timeout: float | None, error: BaseException | None) -> Closing | None:
        end = _input.deadline(timeout)
        _library.check_fork()
        if (channels := self._table.end()) is None:
            return None
        self._offers.close()
        return Closing(channels, self.orders.close, end, error)

    def __enter__(self) -> SkytaleClient:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if closing := self._begin_close(FLUSH_SECONDS, error):
            closing.run()


def _text(identity: bytes) -> str:
    try:
        return identity.decode()
    except UnicodeDecodeError:
        return identity.hex()


def default_directory(name: str) -> str:
    state = _input.path(None, "XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return os.path.join(state, "posthouse", "agents", name.encode().hex())
