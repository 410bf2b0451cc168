"""An agent with the names and signatures of ``skytale_sdk``."""

from __future__ import annotations

import dataclasses
import os
import sys
from collections.abc import Mapping, Sequence
from types import TracebackType

from .. import _arguments
from .._agent import credential as _credential
from .._agent import issuer
from .._agent import settings as _settings
from .._agent import skill_secret as _skill_secret
from .._agent.connection import ConnectionState
from .._agent.core import AgentCore
from .._agent.requests import ANSWER_SECONDS, FoundAgent, Skill
from .._agent.settings import KEY_UPDATE_SECONDS, Settings
from .._backend.library import Answer
from .._channels.channel_table import ChannelTable
from .._channels.closing import FLUSH_SECONDS
from .._channels.dev_names import DevNames
from .._channels.members import Invitation
from .._channels.port import ChannelPort
from ..channel import Channel
from ..errors import PosthouseError
from . import _shared_folder


class Offer:
    """Another agent, ``sender``, wants this one in its ``channel``. ``peer_id`` is proved, the name is as it says.

    Attributes:
        number: The offer's number in the library.
    """

    __module__ = "posthouse.client"

    def __init__(self, answer: Answer, orders: ChannelTable) -> None:
        self.channel = orders.names.in_program(str(answer.fields["channel"]))
        self.sender = str(answer.fields["name"])
        self.peer_id = str(answer.fields["peer_id"])
        self._table = orders
        self.orders = orders.requests
        self.number = int(answer.fields["offer"])

    def accept(self, timeout: float = 60.0) -> Channel:
        """Joins the channel; the agent that asked must run.

        Args:
            timeout: Seconds to wait.

        Returns:
            The open channel.

        Raises:
            TransportError: No admin has let this agent in before the timeout.
            PosthouseError: The invitation is refused.
        """
        seconds = _arguments.seconds(timeout)
        return self._table.join("accept", self.channel, offer=self.number, timeout=seconds).run(
            seconds + ANSWER_SECONDS
        )

    def decline(self, timeout: float | None = 30.0) -> None:
        """Tells the agent that asked that this one does not come.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time.
        """
        self.orders.decline(self.number).run(timeout)


class SkytaleClient:
    """An agent at a relay. Its keys and channels are in ``data_dir``; after a restart it goes on where it was.

    Of two variables that are both set, ``SKYTALE_*`` goes before ``POSTHOUSE_*`` here. Agents can share
    ``SKYTALE_DATA_DIR``: the first uses that directory, and the others its folder ``agents``. An agent that already
    exists in its default directory stays there if only ``POSTHOUSE_DATA_DIR`` is set.

    Attributes:
        peer_id: The agent's id in the registry.
        fingerprint: The fingerprint of the agent's key.
        requires_verified: Whether the agent's channels require verified members.
        open: Another name of ``open_channel``.
    """

    __module__ = "posthouse.client"

    def __init__(
        self,
        endpoint: str = "",
        data_dir: str | os.PathLike[str] = "",
        identity: bytes | str = b"",
        api_key: str | issuer.IssuerToken | None = None,
        api_url: str | None = None,
        mock: bool = False,
        mock_group: str | None = None,
        authority: str | os.PathLike[str] | None = None,
        registry: str | None = None,
        contact: str | None = None,
        tells_reading: bool = True,
        nearest: bool | None = None,
        quic: bool | None = None,
        requires_verified: bool = False,
        key_update_interval: float | None = KEY_UPDATE_SECONDS,
        registration: str | None = None,
        skill_secret: str | os.PathLike[str] | None = None,
        credential: str | os.PathLike[str] | None = None,
        carrier: str | None = None,
    ) -> None:
        """Opens the agent's directory, or creates it.

        Args:
            endpoint: The relay's gRPC address, or several with commas. Default: ``POSTHOUSE_RELAY``, else the one that
                the token API at ``POSTHOUSE_URL`` names, else ``http://127.0.0.1:5000``.
            data_dir: The directory for the agent's keys and channels. Default: ``POSTHOUSE_DATA_DIR``, else one under
                ``~/.local/state/posthouse/agents``.
            identity: The agent's name. If it is empty, ``POSTHOUSE_IDENTITY``.
            api_key: An API key or an issuer's token. Default: ``POSTHOUSE_API_KEY``, else ``POSTHOUSE_TOKEN_FILE`` with
                ``POSTHOUSE_TENANT``.
            api_url: The token API's address, or several with commas. Default: ``POSTHOUSE_URL``, else
                ``http://127.0.0.1:8080``.
            mock: Must be False. ``posthouse.testing.Relay`` runs a relay for tests.
            mock_group: Is ignored.
            authority: A file with the CA certificates to trust. Default: ``POSTHOUSE_AUTHORITY``, else the system's.
            registry: The registry's address, or several with commas. Default: ``POSTHOUSE_REGISTRY``, else it is found
                with the relay.
            contact: The ``tenant/namespace`` under which agents that find this one can ask it into their channels.
            tells_reading: Whether the other members learn how far this agent has read.
            nearest: Whether the agent moves to the nearest node that the relay lists. Default: ``POSTHOUSE_NEAREST``,
                else it does. With False, several addresses are an order of preference.
            quic: Whether the agent uses QUIC at the nearest node. Default: ``POSTHOUSE_AGENT_QUIC``, else True.
            requires_verified: Whether the agent creates and joins only channels that require verified members.
            key_update_interval: Seconds between automatic key updates in a channel. None switches them off.
            registration: How the registry lists the agent: ``open``, ``tenant`` (the entry belongs to the tenant) or
                ``private`` (other tenants do not see it). The last two send a token to the registry, whose port has no
                TLS. Default: ``POSTHOUSE_REGISTRATION``.
            skill_secret: The secret that all workers of a skill share, or a ``pathlib.Path`` of its file.
            credential: A credential's line, or a ``pathlib.Path`` of its file. It supplies the name, the URL, the CAs
                and the key, unless an argument or a variable does. Default: ``POSTHOUSE_CREDENTIAL`` or
                ``POSTHOUSE_CREDENTIAL_FILE``; without an address and a key, the credential of ``posthouse dev``.
            carrier: ``http2``, ``websocket``, or ``auto``, which falls back to WebSocket where HTTP/2 does not pass.
                Default: ``POSTHOUSE_CARRIER``, else ``auto``.

        Raises:
            PosthouseError: A setting is invalid, or the directory is in use or belongs to another agent.
        """
        if mock:
            raise PosthouseError(
                "runtime error: there is no mock transport: 'posthouse.testing.Relay' starts a relay for tests",
                "unimplemented",
                "use posthouse.testing.Relay",
            )
        name = identity if isinstance(identity, str) else _text(_arguments.data(identity, "identity"))
        name = name or _arguments.setting(None, "SKYTALE_IDENTITY", "POSTHOUSE_IDENTITY")
        own_url = _arguments.setting(api_url, "SKYTALE_API_URL")
        shared_url = "" if own_url else _arguments.setting(None, "POSTHOUSE_URL")
        source = _credential.find(credential)
        settings = Settings(
            name=name,
            url=own_url or shared_url,
            sign_in=issuer.sign_in(api_key, "SKYTALE_API_KEY", "POSTHOUSE_API_KEY", has_credential=bool(source)),
            source=source,
            trust=_credential.trust_fields(),
            relay=_arguments.setting(endpoint, "SKYTALE_RELAY", "POSTHOUSE_RELAY"),
            registry=_arguments.setting(registry, "SKYTALE_REGISTRY", "POSTHOUSE_REGISTRY"),
            authority=_arguments.path(authority, "POSTHOUSE_AUTHORITY"),
            registration=_arguments.setting(registration, "POSTHOUSE_REGISTRATION"),
            requires_verified=requires_verified,
            key_update_interval=key_update_interval,
            skill_secret=_skill_secret.of_argument(skill_secret),
            contact=contact,
            tells_reading=tells_reading,
            nearest=nearest,
            quic=quic,
            carrier=carrier,
        )
        directories = _settings.Directories(data_dir, "SKYTALE_DATA_DIR", "POSTHOUSE_DATA_DIR")
        settings = settings.with_dev_credential().completed(directories, may_use_memory=False)
        if isinstance(api_url, _settings.AgentUrl):
            relay = _settings.address(endpoint, "RELAY", api_url)
            registry = _settings.address(registry, "REGISTRY", api_url)
            settings = dataclasses.replace(settings, relay=relay, registry=registry, may_locate=True)
        elif (shared_url or settings.credential) and not endpoint:
            settings = dataclasses.replace(settings, may_locate=True)
        is_shared = not _arguments.path(data_dir) and _arguments.path(None, "SKYTALE_DATA_DIR")
        self._core = _shared_folder.open_agent(settings) if is_shared else AgentCore(settings)
        with self._core.closing_on_error():
            ChannelPort.of(self._core.requests.connection.agent)
            if settings.must_locate:
                self._core.requests.await_relay().run()
            if settings.source and settings.source.is_dev:
                self._core.channels.names = DevNames(self.channels())
        self.peer_id = self._core.peer_id
        self.fingerprint = self._core.fingerprint
        self.requires_verified = bool(requires_verified)
        self.orders = self._core.requests  # the released name

    def connection_state(self) -> ConnectionState:
        """Tells whether the agent is connected to its relay.

        Returns:
            The state, the relay's address and the cause of the last failure.

        Raises:
            PosthouseError: The agent was closed.
        """
        return self._core.requests.connection_state().run()

    def current_relay(self) -> str:
        """Tells which node carries this agent's channels.

        Returns:
            The node's address. Over QUIC it is ``quic://HOST:PORT``.

        Raises:
            PosthouseError: The agent was closed.
        """
        return self._core.requests.current_relay().run()

    def create_channel(self, name: str, timeout: float | None = None, replace: bool = False) -> Channel:
        """Opens a channel of this agent's own, or goes on with it.

        Args:
            name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.
            replace: Whether to start the group over, which ends the channel for its members.

        Returns:
            The open channel.

        Raises:
            ChannelError: The name is invalid, or another agent has created the channel (``channel_taken``).
            AuthError: The relay refuses the agent's key.
            TransportError: The relay has not answered in time.
        """
        return self._core.channels.create(name, replace).run(timeout)

    def open_channel(self, name: str, timeout: float | None = None) -> Channel:
        """Opens a channel that this agent is a member of.

        Args:
            name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The open channel.

        Raises:
            ChannelError: The agent is not a member (``not_found``).
        """
        return self._core.channels.open(name).run(timeout)

    open = open_channel

    def channels(self) -> list[str]:
        """Lists the channels that this agent stores, open or not.

        Returns:
            The names, sorted.

        Raises:
            PosthouseError: The agent was closed.
        """
        return self._core.channels.stored().run()

    def join_with_token(
        self, name: str, token: str | Invitation, timeout: float = 60.0, *, secret: str | None = None
    ) -> Channel:
        """Joins a channel by invitation, or opens it if this agent is still a member.

        Args:
            name: The channel's name, ``tenant/namespace/service``.
            token: An ``Invitation``, or the token of a plain invitation.
            timeout: Seconds to wait.
            secret: The secret of a verified invitation, if ``token`` is only its token.

        Returns:
            The open channel.

        Raises:
            TransportError: No admin has let this agent in before the timeout.
            PosthouseError: The invitation is refused.
        """
        seconds = _arguments.seconds(timeout)
        return self._core.channels.join_invited(name, token, secret, seconds).run(seconds + ANSWER_SECONDS)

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
        self._core.requests.trust(name, tenant, fingerprint).run()

    def offer_key_packages(self, public: bool = False, timeout: float | None = 30.0) -> None:
        """Lets others add this agent to their channels while it is offline.

        Args:
            public: Whether agents of other tenants may add this one, too.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time.
        """
        self._core.requests.offer_packages(public).run(timeout)

    def join_added(self, name: str, timeout: float = 30.0) -> Channel:
        """Joins a channel that another agent has added this one to by ``add_agent``.

        Args:
            name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait.

        Returns:
            The open channel.

        Raises:
            PosthouseError: No Welcome has come in time.
        """
        seconds = _arguments.seconds(timeout)
        return self._core.channels.join("join_added", name, timeout=seconds).run(seconds + ANSWER_SECONDS)

    def generate_key_package(self) -> bytes:
        """Makes a key package, with which a member can add this agent.

        Returns:
            The key package, which is good for one channel.

        Raises:
            PosthouseError: The agent was closed.
        """
        return self._core.requests.key_package().run()

    def join_channel(self, name: str, welcome_bytes: bytes, timeout: float | None = None) -> Channel:
        """Joins a channel with a Welcome. ``join_with_token`` accepts an invitation.

        Args:
            name: The channel's name, ``tenant/namespace/service``.
            welcome_bytes: The Welcome that ``add_member`` has returned.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The open channel.

        Raises:
            MlsError: The Welcome is not for this agent.
            TransportError: The relay has not answered in time.
        """
        return self._core.channels.join("welcome", name, _arguments.data(welcome_bytes, "the Welcome")).run(timeout)

    def register(self, skills: Sequence[Skill | str], description: str = "", timeout: float | None = 30.0) -> None:
        """Makes these skills known at the registry, in place of those before, until ``unregister`` or ``close``.

        Args:
            skills: The skills, or their ids.
            description: What the registry shows about the agent.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The registry has not answered in time.
        """
        self._core.requests.register(skills, description).run(timeout)

    def unregister(self, timeout: float | None = 30.0) -> None:
        """Takes this agent's skills out of the registry.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The registry has not answered in time.
        """
        self._core.requests.unregister().run(timeout)

    def discover(
        self, skill: str, tags: Mapping[str, str] | None = None, limit: int = 100, timeout: float | None = 30.0
    ) -> list[FoundAgent]:
        """Finds agents with this skill and all these tags, those of federated relays too.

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
        return self._core.requests.discover(skill, tags, limit).run(timeout)

    def receive_offer(self, timeout: float | None = None) -> Offer | None:
        """Waits for the next request of another agent to join its channel.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The request, or None if none comes in time or the agent has no ``contact``.

        Raises:
            AuthError: The relay refuses the agent's key.
        """
        answer = self._core.offers.take(timeout)
        return None if answer is None else Offer(answer, self._core.channels)

    def close(self, timeout: float | None = FLUSH_SECONDS) -> None:
        """Ends all channels here; the agent stays a member of each.

        Waits ``timeout`` seconds for posted messages, and raises if one is not confirmed; the agent is closed even
        then. The messages that the program got last count as read, unless an exception is under way or the thread or
        task that got them has failed or was cancelled: then they come again. So does the message of another thread's or
        task's loop over the channel, if its body does not end within a second.

        Args:
            timeout: Seconds to wait for messages that are still on their way to the relay.

        Raises:
            PosthouseError: A message is not confirmed. The close takes effect even then.
        """
        if closing := self._core.begin_close(timeout, sys.exception()):
            closing.run()

    def __enter__(self) -> SkytaleClient:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if closing := self._core.begin_close(FLUSH_SECONDS, error):
            closing.run()


def _text(identity: bytes) -> str:
    try:
        return identity.decode()
    except UnicodeDecodeError:
        return identity.hex()
