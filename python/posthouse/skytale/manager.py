"""Channels by name: for frameworks whose tools must not wait. Unread messages wait on disk."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from types import TracebackType

from .. import _arguments
from .._agent.connection import ConnectionState
from .._agent.issuer import IssuerToken
from .._agent.requests import FoundAgent, Skill
from .._agent.settings import KEY_UPDATE_SECONDS
from .._backend import library
from .._channels.closing import FLUSH_SECONDS
from .._channels.inbox import BATCH, BATCH_BYTES
from .._channels.members import Invitation
from .._channels.message import Message, as_envelope, as_text
from .._channels.outbox import Posting, Sent
from ..channel import Channel
from ..envelope import Envelope, Protocol
from ..errors import ChannelError, PosthouseError, UnknownChannelError, closed_error
from .client import Offer, SkytaleClient
from .membership import MembershipByName

# Names of channels that the error for an unknown one lists.
LISTED = 20
# Seconds for which a receive waits at most for what the other agents of this process have sent.
_CATCH_UP_SECONDS = 5.0


def _payload(message: str | bytes) -> bytes:
    return message.encode() if isinstance(message, str) else message


class SkytaleChannelManager(MembershipByName):
    """An agent whose channels are used by name.

    A channel that the agent stores is opened when its name is first used. Any other name raises
    ``UnknownChannelError``, which is a ``KeyError``.

    The agent always uses a directory, even with a credential. Its state there is encrypted under the file
    ``agent.key``. At ``posthouse dev``, a name outside the tenant ``dev`` is stored below ``dev/skytale/``.

    Attributes:
        peer_id: The agent's id in the registry.
        fingerprint: The fingerprint of the agent's key.
        is_closed: Whether the manager was closed.
    """

    __module__ = "posthouse.channels"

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
        quic: bool | None = None,
        authority: str | os.PathLike[str] | None = None,
        requires_verified: bool = False,
        key_update_interval: float | None = KEY_UPDATE_SECONDS,
        registration: str | None = None,
        credential: str | os.PathLike[str] | None = None,
        carrier: str | None = None,
    ) -> None:
        """Opens the agent's directory, or creates it.

        Args:
            identity: The agent's name. If it is empty, ``POSTHOUSE_IDENTITY``.
            endpoint: The relay's gRPC address, or several with commas. Default: ``POSTHOUSE_RELAY``, else the one that
                the token API at ``POSTHOUSE_URL`` names, else ``http://127.0.0.1:5000``.
            data_dir: The directory for the agent's keys and channels. Default: ``POSTHOUSE_DATA_DIR``, else one under
                ``~/.local/state/posthouse/agents``.
            api_key: An API key or an issuer's token. Default: ``POSTHOUSE_API_KEY``, else ``POSTHOUSE_TOKEN_FILE`` with
                ``POSTHOUSE_TENANT``.
            api_url: The token API's address, or several with commas. Default: ``POSTHOUSE_URL``, else
                ``http://127.0.0.1:8080``.
            mock: Must be False. ``posthouse.testing.Relay`` runs a relay for tests.
            registry: The registry's address, or several with commas. Default: ``POSTHOUSE_REGISTRY``, else it is found
                with the relay.
            contact: The ``tenant/namespace`` under which agents that find this one can ask it into their channels.
            nearest: Whether the agent moves to the nearest node that the relay lists. Default: ``POSTHOUSE_NEAREST``,
                else it does. With False, several addresses are an order of preference.
            quic: Whether the agent uses QUIC at the nearest node. Default: ``POSTHOUSE_AGENT_QUIC``, else True.
            authority: A file with the CA certificates to trust. Default: ``POSTHOUSE_AUTHORITY``, else the system's.
            requires_verified: Whether the agent creates and joins only channels that require verified members.
            key_update_interval: Seconds between automatic key updates in a channel. None switches them off.
            registration: How the registry lists the agent: ``open``, ``tenant`` (the entry belongs to the tenant) or
                ``private`` (other tenants do not see it). The last two send a token to the registry, whose port has no
                TLS. Default: ``POSTHOUSE_REGISTRATION``.
            credential: A credential's line, or a ``pathlib.Path`` of its file. It supplies the name, the URL, the CAs
                and the key, unless an argument or a variable does. Default: ``POSTHOUSE_CREDENTIAL`` or
                ``POSTHOUSE_CREDENTIAL_FILE``; without an address and a key, the credential of ``posthouse dev``.
            carrier: ``http2``, ``websocket``, or ``auto``, which falls back to WebSocket where HTTP/2 does not pass.
                Default: ``POSTHOUSE_CARRIER``, else ``auto``.

        Raises:
            PosthouseError: A setting is invalid, or the directory is in use or belongs to another agent.
        """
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
            carrier=carrier,
            requires_verified=requires_verified,
            key_update_interval=key_update_interval,
            registration=registration,
            credential=credential,
        )
        self._core = self._client._core
        self.peer_id = self._client.peer_id
        self.fingerprint = self._client.fingerprint
        self.is_closed = False

    def _check_open(self) -> None:
        library.check_fork()
        if self.is_closed:
            raise closed_error()

    def _channel(self, name: str, timeout: float | None = None) -> Channel:
        self._check_open()
        if known := self._core.channels.by_name.get(name):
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
        if channel.is_closed and self._core.channels.by_name.get(channel.name, channel) is channel:
            raise PosthouseError(f"runtime error: {channel.name} was closed here", "closed")

    def _catch_up(self, channel: Channel, timeout: float | None) -> float | None:
        """Waits for what the other agents of this process have sent. Returns the rest of the timeout."""
        end = _arguments.deadline(timeout)
        seconds = min(_CATCH_UP_SECONDS, _arguments.seconds(timeout))
        if seconds and (place := channel._state.local_sends.take_news()):
            channel._inbox.catch_up(place, _arguments.deadline(seconds))
        return _arguments.remaining(end)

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
        found = inbox.take(
            self._catch_up(channel, timeout), most, most_bytes, inbox.reader(protocol) if protocol else None
        )
        if not found:
            self._check_channel(channel)
        return found

    def connection_state(self) -> ConnectionState:
        """Tells whether the agent is connected to its relay.

        Returns:
            The state, the relay's address and the cause of the last failure.

        Raises:
            PosthouseError: The agent was closed.
        """
        return self._client.connection_state()

    def create(self, channel_name: str, timeout: float | None = None, replace: bool = False) -> None:
        """Opens a channel of this agent's own, or goes on with it; ``SkytaleClient.create_channel`` says more.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.
            replace: Whether to start the group over, which ends the channel for its members.

        Raises:
            ChannelError: The name is invalid, or another agent has created the channel (``channel_taken``).
            AuthError: The relay refuses the agent's key.
            TransportError: The relay has not answered in time.
        """
        self._client.create_channel(channel_name, timeout, replace)

    def open(self, channel_name: str, timeout: float | None = None) -> None:
        """Goes on with a stored channel: from now on its messages are fetched and its invitations answered.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            UnknownChannelError: The agent is not in this channel.
        """
        self._channel(channel_name, timeout)

    def join(self, channel_name: str, welcome: bytes, timeout: float | None = None) -> None:
        """Joins a channel with a Welcome. ``join_with_token`` accepts an invitation.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            welcome: The Welcome that ``add_member`` has returned.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            MlsError: The Welcome is not for this agent.
            TransportError: The relay has not answered in time.
        """
        self._client.join_channel(channel_name, welcome, timeout)

    def join_with_token(
        self, channel_name: str, token: str | Invitation, timeout: float = 60.0, *, secret: str | None = None
    ) -> None:
        """Joins a channel by invitation, or opens it if this agent is still a member.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            token: An ``Invitation``, or the token of a plain invitation.
            timeout: Seconds to wait.
            secret: The secret of a verified invitation, if ``token`` is only its token.

        Raises:
            TransportError: No admin has let this agent in before the timeout.
            PosthouseError: The invitation is refused.
        """
        self._client.join_with_token(channel_name, token, timeout, secret=secret)

    def trust(self, name: str, tenant: str, fingerprint: str) -> None:
        """Pins the key of another agent as verified.

        Args:
            name: The other agent's name.
            tenant: The other agent's tenant.
            fingerprint: The fingerprint of that agent's key. It must not come by way of the relay.

        Raises:
            ValueError: The fingerprint is blank.
            PosthouseError: The fingerprint is malformed.
        """
        self._client.trust(name, tenant, fingerprint)

    def key_package(self) -> bytes:
        """Makes a key package, with which a member can add this agent.

        Returns:
            The key package, which is good for one channel.

        Raises:
            PosthouseError: The agent was closed.
        """
        return self._client.generate_key_package()

    def send(self, channel_name: str, message: str | bytes, timeout: float | None = None) -> Sent:
        """Encrypts a message, and waits until the relay has written it.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            message: The message. Text is sent as UTF-8.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The message's place in the channel.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            TransportError: The relay has not answered in time. The message may still arrive.
            PosthouseError: The relay refuses the message, or the channel has ended.
        """
        return self._channel(channel_name).send(_payload(message), timeout)

    def post(self, channel_name: str, message: str | bytes, timeout: float | None = None) -> Posting:
        """Sends without waiting for the relay; ``Channel.post`` says more.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            message: The message. Text is sent as UTF-8.
            timeout: Seconds to wait while 256 messages are on their way. None waits without a limit.

        Returns:
            The message on its way.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            TransportError: The relay has not answered in time.
            PosthouseError: An earlier posted message has failed.
        """
        return self._channel(channel_name).post(_payload(message), timeout)

    def flush(self, channel_name: str, timeout: float | None = None) -> None:
        """Waits until the relay has written all that was posted.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            TransportError: The relay has not answered in time.
            PosthouseError: An earlier posted message has failed.
        """
        self._channel(channel_name).flush(timeout)

    def send_envelope(self, channel_name: str, envelope: Envelope, timeout: float | None = None) -> Sent:
        """Sends an envelope, and waits until the relay has written it.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            envelope: A payload with its protocol.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The message's place in the channel.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            TransportError: The relay has not answered in time. The message may still arrive.
            PosthouseError: The relay refuses the message, or the channel has ended.
        """
        return self._channel(channel_name).send(envelope.serialize(), timeout)

    def receive(self, channel_name: str, timeout: float | None = 5.0) -> list[str]:
        """The messages that wait, up to 10,000 or 16 MiB; waits for the first one when there is none.

        Each is a ``TextMessage``, with ``sender``, ``member`` and ``sequence``. They count as read at the next receive
        on this channel, or at a clean ``close``. An error behind some messages is raised by the next call.

        The call also waits for all that another agent of this process has passed to ``send`` before.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The messages in order. The list is empty if none comes in time.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            ChannelError: Messages were lost (``messages_lost``), or the channel has ended.
            MlsError: This agent is no longer a member.
        """
        return [as_text(message) for message in self._take(channel_name, timeout)]

    def receive_latest(self, channel_name: str, timeout: float | None = 5.0) -> str | None:
        """The newest message that waits; the older ones count as read.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The message, or None if none comes in time.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            ChannelError: Messages were lost (``messages_lost``), or the channel has ended.
            MlsError: This agent is no longer a member.
        """
        channel = self._channel(channel_name)
        if (message := channel._inbox.take_latest(self._catch_up(channel, timeout))) is not None:
            return as_text(message)
        self._check_channel(channel)
        return None

    def receive_envelopes(self, channel_name: str, timeout: float | None = 5.0) -> list[Envelope]:
        """As ``receive``, but envelopes; other messages come in one of protocol ``raw``.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The messages in order. The list is empty if none comes in time.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            ChannelError: Messages were lost (``messages_lost``), or the channel has ended.
            MlsError: This agent is no longer a member.
        """
        return [as_envelope(message) for message in self._take(channel_name, timeout)]

    def leave(self, channel_name: str, timeout: float | None = 30.0) -> None:
        """Leaves for good: deletes keys and unread messages; a running member takes this agent out of the group.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            TransportError: The relay has not answered in time.
        """
        self._channel(channel_name).leave(timeout)

    def close_for_all(self, channel_name: str, timeout: float | None = 30.0) -> None:
        """Ends the channel for all members.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        self._channel(channel_name).close_for_all(timeout)

    def register(self, skills: Sequence[Skill | str], description: str = "", timeout: float | None = 30.0) -> None:
        """Makes these skills known at the registry, in place of those before, until ``close``.

        Args:
            skills: The skills, or their ids.
            description: What the registry shows about the agent.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The registry has not answered in time.
        """
        self._client.register(skills, description, timeout)

    def discover(
        self, skill: str, tags: Mapping[str, str] | None = None, limit: int = 100, timeout: float | None = 30.0
    ) -> list[FoundAgent]:
        """Finds agents with this skill and all these tags.

        Args:
            skill: The skill's id in the registry.
            tags: Tags that the skill must have, with these values.
            limit: The largest number of agents to return.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The agents, each with all its skills.

        Raises:
            TransportError: The registry has not answered in time.
        """
        return self._client.discover(skill, tags, limit, timeout)

    def receive_offer(self, timeout: float | None = None) -> Offer | None:
        """Waits for the next request of another agent to join its channel.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The request, or None if none comes in time or the agent has no ``contact``.

        Raises:
            AuthError: The relay refuses the agent's key.
        """
        return self._client.receive_offer(timeout)

    def accept(self, offer: Offer, timeout: float = 60.0) -> None:
        """Joins the channel; the agent that asked must run.

        Args:
            offer: A request that ``receive_offer`` has returned.
            timeout: Seconds to wait.

        Raises:
            TransportError: No admin has let this agent in before the timeout.
            PosthouseError: The invitation is refused.
        """
        offer.accept(timeout)

    def list_channels(self) -> list[str]:
        """Lists the channels that this agent stores, open or not.

        Returns:
            The names, sorted.
        """
        return [] if self.is_closed else self._client.channels()

    def close(self, timeout: float | None = FLUSH_SECONDS) -> None:
        """Stops bridges and ends all channels here; ``SkytaleClient.close`` says what becomes of messages.

        Args:
            timeout: Seconds to wait for messages that are still on their way to the relay.

        Raises:
            PosthouseError: A message is not confirmed. The close takes effect even then.
        """
        # A wrong timeout raises while the manager is still open.
        _arguments.seconds(timeout)
        self._close(timeout, sys.exception())

    def _close(self, timeout: float | None, error: BaseException | None) -> None:
        self.is_closed = True
        if closing := self._core.begin_close(timeout, error):
            closing.run()

    def __enter__(self) -> SkytaleChannelManager:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._close(FLUSH_SECONDS, error)
