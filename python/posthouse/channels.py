"""Channels by name: for frameworks whose tools must not wait. Unread messages wait on disk."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from types import TracebackType

from . import _input, _library
from ._closing import FLUSH_SECONDS
from ._connection import ConnectionState
from ._inbox import BATCH, BATCH_BYTES
from ._issuer import IssuerToken
from ._members import Invitation, Member, MemberEvent, Protection, Role
from ._message import Message, as_envelope, as_text
from ._orders import FoundAgent, Skill
from ._outbox import Posting, Sent
from .client import KEY_UPDATE_SECONDS, Channel, Offer, SkytaleClient
from .envelope import Envelope, Protocol
from .errors import ChannelError, SkytaleError, UnknownChannelError

# Names of channels that the error for an unknown one lists.
LISTED = 20


def _payload(message: str | bytes) -> bytes:
    return message.encode() if isinstance(message, str) else message


class SkytaleChannelManager:
    """An agent whose channels are used by name. Arguments go before ``SKYTALE_RELAY``, ``SKYTALE_API_URL``,
    ``SKYTALE_API_KEY``, ``SKYTALE_DATA_DIR`` and ``SKYTALE_REGISTRY``; ``SkytaleClient`` explains the others.

    A channel that the agent stores is opened when its name is first used. Any other name raises
    ``UnknownChannelError``, which is a ``KeyError``."""

    def __init__(
        self,
        identity: bytes | str,
        endpoint: str | None = None,
        data_dir: str | os.PathLike[str] | None = None,
        api_key: str | IssuerToken | None = None,
        api_url: str | None = None,
        mock: bool = False,
        registry: str | None = None,
        contact: str | None = None,
        nearest: bool | None = None,
        quic: bool = True,
        authority: str | os.PathLike[str] | None = None,
        requires_verified: bool = False,
        key_update_interval: float | None = KEY_UPDATE_SECONDS,
        registration: str = "open",
    ) -> None:
        self._client = SkytaleClient(
            endpoint or "",
            data_dir or "",
            identity,
            api_key,
            api_url,
            mock,
            authority=authority,
            registry=registry,
            contact=contact,
            nearest=nearest,
            quic=quic,
            requires_verified=requires_verified,
            key_update_interval=key_update_interval,
            registration=registration,
        )
        self.peer_id = self._client.peer_id
        self.fingerprint = self._client.fingerprint
        self.is_closed = False

    def _check_open(self) -> None:
        _library.check_fork()
        if self.is_closed:
            raise SkytaleError("runtime error: the agent was closed here", "closed")

    def _channel(self, name: str, timeout: float | None = None) -> Channel:
        self._check_open()
        if known := self._client._table.by_name.get(name):
            return known
        if not isinstance(name, str):
            raise self._unknown(name)
        try:
            return self._client.open_channel(name, timeout)
        except ChannelError as error:
            if error.code not in ("not_found", "bad_channel_name"):
                raise
        raise self._unknown(name)

    def _unknown(self, name: object) -> UnknownChannelError:
        names = self.list_channels()
        known = ", ".join(names[:LISTED]) + ", ..." * (len(names) > LISTED) or "none"
        remedy = "check the name, which is org/namespace/service; else create the channel or join it with an invitation"
        text = f"runtime error: this agent is in no channel {name!r}; its channels: {known} ({remedy})"
        return UnknownChannelError(text, "not_found", remedy)

    def _check_channel(self, channel: Channel) -> None:
        """Raises when a wait has ended because the channel was closed here, and no rejoin has replaced it."""
        self._check_open()
        if channel.is_closed and self._client._table.by_name.get(channel.name, channel) is channel:
            raise SkytaleError(f"runtime error: {channel.name} was closed here", "closed")

    def _take(
        self,
        name: str,
        timeout: float | None,
        most: int = BATCH,
        most_bytes: int = BATCH_BYTES,
        protocol: Protocol | None = None,
    ) -> list[Message]:
        """The messages that wait. With a ``protocol`` only its envelopes: the others stay unread."""
        channel = self._channel(name)
        inbox = channel._inbox
        found = inbox.take(timeout, most, most_bytes, inbox.reader(protocol) if protocol else None)
        if not found:
            self._check_channel(channel)
        return found

    def connection_state(self) -> ConnectionState:
        """Whether the agent is connected to its relay, at which address, and the last cause of a failure."""
        return self._client.connection_state()

    def create(self, channel_name: str, timeout: float | None = None, replace: bool = False) -> None:
        """Opens a channel of this agent's own, or goes on with it; ``SkytaleClient.create_channel`` says more."""
        self._client.create_channel(channel_name, timeout, replace)

    def open(self, channel_name: str, timeout: float | None = None) -> None:
        """Goes on with a stored channel: from now on its messages are fetched and its invitations answered."""
        self._channel(channel_name, timeout)

    def join(self, channel_name: str, welcome: bytes, timeout: float | None = None) -> None:
        self._client.join_channel(channel_name, welcome, timeout)

    def join_with_token(
        self, channel_name: str, token: str | Invitation, timeout: float = 60.0, *, secret: str | None = None
    ) -> None:
        """For a verified invitation pass the ``Invitation``, or its token and its ``secret``."""
        self._client.join_with_token(channel_name, token, timeout, secret=secret)

    def trust(self, name: str, tenant: str, fingerprint: str) -> None:
        """Pins the key of another agent as verified. The fingerprint must not come by way of the relay."""
        self._client.trust(name, tenant, fingerprint)

    def key_package(self) -> bytes:
        return self._client.generate_key_package()

    def add_member(
        self,
        channel_name: str,
        key_package: bytes,
        timeout: float | None = None,
        *,
        tenant: str | None = None,
        role: Role | None = None,
        fingerprint: str | None = None,
    ) -> bytes:
        channel = self._channel(channel_name)
        return channel.add_member(key_package, timeout, tenant=tenant, role=role, fingerprint=fingerprint)

    def remove_member(self, channel_name: str, name: str, timeout: float | None = None) -> None:
        self._channel(channel_name).remove_member(name, timeout)

    def members(self, channel_name: str) -> list[str]:
        return self._channel(channel_name).members()

    def roster(self, channel_name: str) -> list[Member]:
        """The members, this agent among them, with their tenants, keys and roles."""
        return self._channel(channel_name).roster()

    def protection(self, channel_name: str) -> Protection:
        """Whether roles are enforced, and whether members must be verified."""
        return self._channel(channel_name).protection()

    def member_events(self, channel_name: str, after: int = 0, timeout: float | None = 0.0) -> list[MemberEvent]:
        """The events with a ``number`` above ``after``; ``Channel.member_events`` says more."""
        return self._channel(channel_name).member_events(after, timeout)

    def require_verified(self, channel_name: str, timeout: float | None = None) -> None:
        """From now on, and for good, only verified members can be in the channel."""
        self._channel(channel_name).require_verified(timeout)

    def set_role(self, channel_name: str, name: str, role: Role, timeout: float | None = None) -> None:
        self._channel(channel_name).set_role(name, role, timeout)

    def verify_member(self, channel_name: str, name: str, fingerprint: str, timeout: float | None = None) -> None:
        """Marks a member as verified if its key has this fingerprint, which must not come by way of the relay."""
        self._channel(channel_name).verify_member(name, fingerprint, timeout)

    def rotate_key(self, channel_name: str, timeout: float | None = None) -> None:
        self._channel(channel_name).rotate_keys(timeout)

    def invite(self, channel_name: str, max_uses: int = 1, ttl: int = 3600, timeout: float | None = None) -> str:
        return self._channel(channel_name).invite(max_uses, ttl, timeout)

    def invite_verified(
        self,
        channel_name: str,
        tenant: str | None = None,
        role: Role | None = None,
        max_uses: int = 1,
        ttl: int = 3600,
        timeout: float | None = None,
    ) -> Invitation:
        """An invitation whose holder joins as a verified member; ``Channel.invite_verified`` says more."""
        return self._channel(channel_name).invite_verified(tenant, role, max_uses, ttl, timeout)

    def send(self, channel_name: str, message: str | bytes, timeout: float | None = None) -> Sent:
        return self._channel(channel_name).send(_payload(message), timeout)

    def post(self, channel_name: str, message: str | bytes, timeout: float | None = None) -> Posting:
        """Sends without waiting for the relay; ``Channel.post`` says more."""
        return self._channel(channel_name).post(_payload(message), timeout)

    def flush(self, channel_name: str, timeout: float | None = None) -> None:
        """Waits until the relay has written all that was posted."""
        self._channel(channel_name).flush(timeout)

    def send_envelope(self, channel_name: str, envelope: Envelope, timeout: float | None = None) -> Sent:
        return self._channel(channel_name).send(envelope.serialize(), timeout)

    def receive(self, channel_name: str, timeout: float | None = 5.0) -> list[str]:
        """The messages that wait, up to 10,000 or 16 MiB; waits for the first one when there is none.

        Each is a ``TextMessage``, with ``sender``, ``member`` and ``sequence``. They count as read at the next receive
        on this channel, or at a clean ``close``. An error behind some messages is raised by the next call."""
        return [as_text(message) for message in self._take(channel_name, timeout)]

    def receive_latest(self, channel_name: str, timeout: float | None = 5.0) -> str | None:
        """The newest message that waits; the older ones count as read."""
        channel = self._channel(channel_name)
        if (message := channel._inbox.take_latest(timeout)) is not None:
            return as_text(message)
        self._check_channel(channel)
        return None

    def receive_envelopes(self, channel_name: str, timeout: float | None = 5.0) -> list[Envelope]:
        """As ``receive``, but envelopes; other messages come in one of protocol ``raw``."""
        return [as_envelope(message) for message in self._take(channel_name, timeout)]

    def leave(self, channel_name: str, timeout: float | None = 30.0) -> None:
        """Leaves for good: deletes keys and unread messages; a running member takes this agent out of the group."""
        self._channel(channel_name).leave(timeout)

    def close_for_all(self, channel_name: str, timeout: float | None = 30.0) -> None:
        """Ends the channel for all members."""
        self._channel(channel_name).close_for_all(timeout)

    def register(self, skills: Sequence[Skill | str], description: str = "", timeout: float | None = 30.0) -> None:
        """Makes these skills known at the registry, in place of those before, until ``close``."""
        self._client.register(skills, description, timeout)

    def discover(
        self, skill: str, tags: Mapping[str, str] | None = None, limit: int = 100, timeout: float | None = 30.0
    ) -> list[FoundAgent]:
        """Finds agents with this skill and all these tags."""
        return self._client.discover(skill, tags, limit, timeout)

    def invite_agent(self, channel_name: str, agent: FoundAgent, timeout: float = 60.0) -> None:
        """Asks an agent that ``discover`` found into the channel, and waits until it has accepted."""
        self._channel(channel_name).invite_agent(agent, timeout)

    def receive_offer(self, timeout: float | None = None) -> Offer | None:
        """The next request of another agent to join its channel; None: none in time, or no ``contact``."""
        return self._client.receive_offer(timeout)

    def accept(self, offer: Offer, timeout: float = 60.0) -> None:
        """Joins the channel; the agent that asked must run."""
        offer.accept(timeout)

    def list_channels(self) -> list[str]:
        """The names of the channels that this agent stores, also from earlier runs."""
        return [] if self.is_closed else self._client.channels()

    def close(self, timeout: float | None = FLUSH_SECONDS) -> None:
        """Stops bridges and ends all channels here; ``SkytaleClient.close`` says what becomes of messages."""
        # A wrong timeout raises while the manager is still open.
        _input.seconds(timeout)
        self._close(timeout, sys.exception())

    def _close(self, timeout: float | None, error: BaseException | None) -> None:
        self.is_closed = True
        if closing := self._client._begin_close(timeout, error):
            closing.run()

    def __enter__(self) -> SkytaleChannelManager:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._close(FLUSH_SECONDS, error)
