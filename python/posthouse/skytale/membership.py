"""The methods of ``SkytaleChannelManager`` that list and change a channel's members."""

from __future__ import annotations

from .._agent.requests import FoundAgent
from .._channels.members import Invitation, Member, MemberEvent, Protection, Role
from ..channel import Channel


class MembershipByName:
    """Passes each call on to the channel of that name. It has no state; a subclass finds the channel."""

    def _channel(self, name: str) -> Channel:
        raise NotImplementedError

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
        """Adds an agent by its key package.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            key_package: The key package of the new member.
            timeout: Seconds to wait. None waits without a limit.
            tenant: The new member's tenant. None is the channel's own.
            role: The new member's role. None is ``admin`` for the channel's own tenant, and ``member`` for others.
            fingerprint: The fingerprint of that agent's key. It must not come by way of the relay.

        Returns:
            The Welcome for the new member.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            AuthError: This agent is not an admin, or the new member's key is not the verified one.
            TransportError: The relay has not answered in time.
        """
        channel = self._channel(channel_name)
        return channel.add_member(key_package, timeout, tenant=tenant, role=role, fingerprint=fingerprint)

    def remove_member(self, channel_name: str, name: str, timeout: float | None = None) -> None:
        """Removes a member, which reads nothing that is sent from then on.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            name: The member's label, as ``members`` shows it.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        self._channel(channel_name).remove_member(name, timeout)

    def members(self, channel_name: str) -> list[str]:
        """Lists the members' labels.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.

        Returns:
            The labels, this agent's among them.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            PosthouseError: The channel was closed here.
        """
        return self._channel(channel_name).members()

    def roster(self, channel_name: str) -> list[Member]:
        """Lists the members, this agent among them.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.

        Returns:
            The members with their tenants, keys and roles.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            PosthouseError: The channel was closed here.
        """
        return self._channel(channel_name).roster()

    def protection(self, channel_name: str) -> Protection:
        """Tells how the channel is protected.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.

        Returns:
            Whether roles are enforced, and whether members must be verified.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            PosthouseError: The channel was closed here.
        """
        return self._channel(channel_name).protection()

    def member_events(self, channel_name: str, after: int = 0, timeout: float | None = 0.0) -> list[MemberEvent]:
        """The events with a ``number`` above ``after``; ``Channel.member_events`` says more.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            after: The ``number`` of the last event that the program knows, or 0.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The events, oldest first.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            PosthouseError: The channel was closed here.
        """
        return self._channel(channel_name).member_events(after, timeout)

    def require_verified(self, channel_name: str, timeout: float | None = None) -> None:
        """From now on, and for good, only verified members can be in the channel.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        self._channel(channel_name).require_verified(timeout)

    def set_role(self, channel_name: str, name: str, role: Role, timeout: float | None = None) -> None:
        """Changes a member's role. Admins add, remove, invite and close; members send and leave.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            name: The member's label, as ``members`` shows it.
            role: ``admin`` or ``member``.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        self._channel(channel_name).set_role(name, role, timeout)

    def verify_member(self, channel_name: str, name: str, fingerprint: str, timeout: float | None = None) -> None:
        """Marks a member as verified if its key has this fingerprint.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            name: The member's label, as ``members`` shows it.
            fingerprint: The fingerprint of that agent's key. It must not come by way of the relay.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            PosthouseError: There is no such member, or its key has another fingerprint.
        """
        self._channel(channel_name).verify_member(name, fingerprint, timeout)

    def rotate_key(self, channel_name: str, timeout: float | None = None) -> None:
        """Replaces this agent's keys, which locks out whoever has learned the old ones.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            TransportError: The relay has not answered in time.
        """
        self._channel(channel_name).rotate_keys(timeout)

    def invite(self, channel_name: str, max_uses: int = 1, ttl: int = 3600, timeout: float | None = None) -> str:
        """Makes a token that lets others ask to join. They are unverified, unless a trusted credential proves them.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            max_uses: How many agents may join with the invitation.
            ttl: Seconds until the invitation expires.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The token.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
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
        """Makes an invitation that the relay can neither use nor redirect. Its holder joins as a verified member.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            tenant: The new member's tenant. None is the channel's own.
            role: The new member's role. None is ``admin`` for the channel's own tenant, and ``member`` for others.
            max_uses: How many agents may join with the invitation.
            ttl: Seconds until the invitation expires.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The invitation. Pass it on by a way that the relay cannot read.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        return self._channel(channel_name).invite_verified(tenant, role, max_uses, ttl, timeout)

    def invite_agent(self, channel_name: str, agent: FoundAgent, timeout: float = 60.0) -> None:
        """Asks an agent that ``discover`` found into the channel, and waits until it has accepted.

        Args:
            channel_name: The channel's name, ``tenant/namespace/service``.
            agent: An agent that ``discover`` has found.
            timeout: Seconds to wait.

        Raises:
            UnknownChannelError: The agent is not in this channel.
            PosthouseError: The other agent has declined, or has not come in time.
        """
        self._channel(channel_name).invite_agent(agent, timeout)
