"""An encrypted channel for asyncio. Cancelling a task gives its call up, and loses no message."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator

from . import _arguments
from ._agent.requests import ANSWER_SECONDS, Durability, FoundAgent, Readers
from ._channels.closing import FLUSH_SECONDS
from ._channels.inbox_state import Loop
from ._channels.members import Invitation, Member, MemberEvent, Protection, Role
from ._channels.message import Message
from ._channels.outbox import Sent, make_sent
from .channel import Channel as BlockingChannel


class Channel:
    """An encrypted channel: ``async for message in channel``.

    Attributes:
        name: The channel's full name.
    """

    __module__ = "posthouse.aio"

    def __init__(self, channel: BlockingChannel) -> None:
        self._channel = channel
        self._requests = channel._requests
        self._state = channel._state
        self.name = channel.name

    async def send(self, payload: bytes, timeout: float | None = None, durability: Durability = "written") -> Sent:
        """Returns the message's place in the channel once the relay has written it, or ``synced`` it to its disk.

        Sends of several tasks go out together, in the order in which they began: ``asyncio.gather`` keeps it.

        Args:
            payload: The message, as any bytes-like object.
            timeout: Seconds to wait. None waits without a limit.
            durability: ``written`` waits until the relay has written the message, and ``synced`` until it is on the
                relay's disk.

        Returns:
            The message's place in the channel.

        Raises:
            TransportError: The relay has not answered in time. The message may still arrive.
            PosthouseError: The relay refuses the message, or the channel has ended.
        """
        self._state.sending += 1
        try:
            place = await self._requests.send(payload, durability).run_async(timeout)
        finally:
            self._state.sending -= 1
        self._state.local_sends.note(place)
        return make_sent(place, durability, self._requests)

    async def receive(self, timeout: float | None = None) -> Message | None:
        """Waits for the next message.

        A message counts as read when this task asks for the next one, or at a clean ``close``. Another task's call
        counts only once this task has ended. If this task fails or is cancelled, its message goes to the next task that
        asks. Cancelling a task that waits loses nothing.

        If this task runs on without asking again, its message counts as read after 65,536 further ones, with a warning.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The message, or None if none comes in time or the channel was closed here.

        Raises:
            ChannelError: Messages were lost (``messages_lost``), or the channel has ended.
            MlsError: This agent is no longer a member.
        """
        found = await self._state.inbox.take_async(timeout, 1)
        return found[0] if found else None

    async def __aiter__(self) -> AsyncIterator[Message]:
        loop = Loop()
        while found := await self._state.inbox.take_async(None, 1, loop=loop):
            yield found[0]

    async def readers(self, place: int) -> Readers:
        """How many members have read past the message at this place, as far as they tell.

        Args:
            place: The message's place in the channel, as ``send`` has returned it.

        Returns:
            The numbers of members that have read the message, that report their reading, and of all others.

        Raises:
            PosthouseError: The channel was closed here.
        """
        return await self._requests.readers(place).run_async()

    async def wait_for_readers(self, place: int, count: int = 1, timeout: float | None = 60.0) -> Readers:
        """Waits until so many members have read past the message at this place.

        Args:
            place: The message's place in the channel, as ``send`` has returned it.
            count: How many members must have read the message.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The numbers of members that have read the message, that report their reading, and of all others.

        Raises:
            TransportError: Too few members have read the message in time.
        """
        return await self._requests.wait_for_readers(place, count, timeout).run_async(timeout)

    async def add_member(
        self,
        key_package: bytes,
        timeout: float | None = None,
        *,
        tenant: str | None = None,
        role: Role | None = None,
        fingerprint: str | None = None,
    ) -> bytes:
        """Adds an agent by its key package.

        Always pass ``tenant`` for a guest. Otherwise the guest counts as an agent of the channel's tenant, so it
        becomes an admin, and can replace a member of its name.

        A credential verifies whichever agent of that tenant has made the package. If the package came through the
        relay, check the agent's name in ``roster``.

        Args:
            key_package: The key package of the new member.
            timeout: Seconds to wait. None waits without a limit.
            tenant: The new member's tenant. None is the channel's own.
            role: The new member's role. None is ``admin`` for the channel's own tenant, and ``member`` for others.
            fingerprint: The fingerprint of that agent's key. It must not come by way of the relay.

        Returns:
            The Welcome for the new member.

        Raises:
            AuthError: This agent is not an admin, or the new member's key is not the verified one.
            TransportError: The relay has not answered in time.
        """
        return await self._requests.add(key_package, tenant, role, fingerprint).run_async(timeout)

    async def add_agent(
        self,
        name: str,
        tenant: str | None = None,
        timeout: float | None = None,
        *,
        role: Role | None = None,
        fingerprint: str | None = None,
    ) -> None:
        """Adds an agent that offers key packages, also while it is offline; it comes in by ``join_added``.

        Without a fingerprint or a trusted credential, the agent is unverified, and its first key is pinned. A changed
        key is accepted only if a trusted root certifies it for that name, and you have given no fingerprint. If the
        name is a member already, remove that member first. The added agent must join within seven days.

        Args:
            name: The other agent's name.
            tenant: The new member's tenant. None is the channel's own.
            timeout: Seconds to wait. None waits without a limit.
            role: The new member's role. None is ``admin`` for the channel's own tenant, and ``member`` for others.
            fingerprint: The fingerprint of that agent's key. It must not come by way of the relay.

        Raises:
            AuthError: This agent is not an admin, or the new member's key is not the verified one.
            TransportError: The relay has not answered in time.
        """
        await self._requests.add_agent(name, tenant, role, fingerprint).run_async(timeout)

    async def invite(self, max_uses: int = 1, ttl: int = 3600, timeout: float | None = None) -> str:
        """Makes a token that lets others ask to join. They are unverified, unless a trusted credential proves them.

        In a channel that requires verified members, the token admits any holder with a trusted credential, whatever its
        name, and in the default role. It then has a secret part, which the SDK does not send to the relay.

        Args:
            max_uses: How many agents may join with the invitation.
            ttl: Seconds until the invitation expires.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The token.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        return await self._requests.invite(max_uses, ttl).run_async(timeout)

    async def invite_verified(
        self,
        tenant: str | None = None,
        role: Role | None = None,
        max_uses: int = 1,
        ttl: int = 3600,
        timeout: float | None = None,
    ) -> Invitation:
        """Makes an invitation that the relay can neither use nor redirect. Its holder joins as a verified member.

        Removing or demoting a verified admin revokes all open verified invitations.

        Args:
            tenant: The new member's tenant. None is the channel's own.
            role: The new member's role. None is ``admin`` for the channel's own tenant, and ``member`` for others.
            max_uses: How many agents may join with the invitation.
            ttl: Seconds until the invitation expires.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The invitation. Pass it on by a way that the relay cannot read.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        return await self._requests.invite_verified(tenant, role, max_uses, ttl).run_async(timeout)

    async def invite_agent(self, agent: FoundAgent, timeout: float = 60.0) -> None:
        """Asks an agent that ``discover`` found into this channel, and waits until it has accepted.

        The relay decides which agent a search finds. So a channel that requires verified members admits only a key
        whose fingerprint you have given to ``trust``. The agent's tenant is that of its contact channel.

        Args:
            agent: An agent that ``discover`` has found.
            timeout: Seconds to wait.

        Raises:
            PosthouseError: The other agent has declined, or has not come in time.
        """
        seconds = _arguments.seconds(timeout)
        await self._requests.invite_agent(agent, seconds).run_async(seconds + ANSWER_SECONDS)

    async def members(self) -> list[str]:
        """Lists the members' labels.

        A label is usually the bare name. A guest is labelled ``tenant/name`` if another member has the same name, or if
        a member of the channel's tenant once had it.

        Returns:
            The labels, this agent's among them.

        Raises:
            PosthouseError: The channel was closed here.
        """
        return await self._requests.members().run_async()

    async def roster(self) -> list[Member]:
        """Lists the members, this agent among them.

        Returns:
            The members with their tenants, keys and roles.

        Raises:
            PosthouseError: The channel was closed here.
        """
        return await self._requests.roster().run_async()

    async def protection(self) -> Protection:
        """Tells how the channel is protected.

        Returns:
            Whether roles are enforced, and whether members must be verified.

        Raises:
            PosthouseError: The channel was closed here.
        """
        return await self._requests.protection().run_async()

    async def member_events(self, after: int = 0, timeout: float | None = 0.0) -> list[MemberEvent]:
        """The events with a ``number`` above ``after``; waits for the first, and returns none at the timeout.

        Only the last 256 events are available.

        Args:
            after: The ``number`` of the last event that the program knows, or 0.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The events, oldest first.

        Raises:
            PosthouseError: The channel was closed here.
        """
        return await self._requests.member_events(after, timeout).run_async()

    async def require_verified(self, timeout: float | None = None) -> None:
        """From now on, and for good, only verified members can be in this channel.

        Read ``roster`` before you send, because a dishonest relay may have let in an uninvited agent that has a
        credential. Until this call or ``verify_member``, a member that joined with a plain token cannot verify others.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        await self._requests.require_verified().run_async(timeout)

    async def set_role(self, name: str, role: Role, timeout: float | None = None) -> None:
        """Changes a member's role. Admins add, remove, invite and close; members send and leave.

        Args:
            name: The member's label, as ``members`` shows it.
            role: ``admin`` or ``member``.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        await self._requests.set_role(name, role).run_async(timeout)

    async def verify_member(self, name: str, fingerprint: str, timeout: float | None = None) -> None:
        """Marks a member as verified if its key has this fingerprint.

        Only a verified admin does so for the whole channel.

        Args:
            name: The member's label, as ``members`` shows it.
            fingerprint: The fingerprint of that agent's key. It must not come by way of the relay.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            PosthouseError: There is no such member, or its key has another fingerprint.
        """
        await self._requests.verify(name, fingerprint).run_async(timeout)

    async def remove_member(self, name: str, timeout: float | None = None) -> None:
        """Removes a member, which reads nothing that is sent from then on.

        Args:
            name: The member's label, as ``members`` shows it.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        await self._requests.remove(name).run_async(timeout)

    async def rotate_keys(self, timeout: float | None = None) -> None:
        """Replaces this agent's keys, which locks out whoever has learned the old ones.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time.
        """
        await self._requests.rotate_keys().run_async(timeout)

    async def leave(self, timeout: float | None = 30.0) -> None:
        """Leaves for good: deletes keys and unread messages; a running member takes this agent out of the group.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time.
        """
        await self._requests.leave().run_async(await self._wait_for_posted(timeout))
        self._state.inbox.delete()
        await self.close()

    async def close_for_all(self, timeout: float | None = 30.0) -> None:
        """Ends the channel for all members.

        Members that use another MLS library would not understand the closing message, so they are removed first.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        await self._requests.close_for_all().run_async(await self._wait_for_posted(timeout))

    async def _wait_for_posted(self, timeout: float | None) -> float | None:
        """Waits for what was posted through the blocking channel; returns the rest of the timeout."""
        end = _arguments.deadline(timeout)
        if self._state.outbox:
            await asyncio.to_thread(self._state.outbox.wait, end)
        return _arguments.remaining(end)

    async def close(self, timeout: float | None = FLUSH_SECONDS) -> None:
        """Ends the channel here; the agent stays a member.

        The messages that the program got last count as read, unless an exception is under way, or the thread or task
        that got them has failed or was cancelled. Then they come again. They also do if another thread or task still
        handles them 1 s after the close began, or if a posted message is not confirmed.

        A normal exit of the interpreter counts as a close, but a ``SystemExit`` other than that of ``sys.exit(0)``
        does not. Nor does the exit count for the messages of a daemon thread.

        Args:
            timeout: Seconds to wait for messages that are still on their way to the relay.

        Raises:
            PosthouseError: A message is not confirmed. The close takes effect even then.
        """
        if closing := self._channel._begin_close(timeout, sys.exception()):
            await closing.run_async()
