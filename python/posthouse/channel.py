"""An encrypted channel for blocking programs.

Calls that wait take a ``timeout`` in seconds for the whole call, and raise ``TransportError`` with the code ``timeout``
when it is over; None waits as long as it takes. Ctrl-C ends any of them."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Iterator

from . import _arguments
from ._agent.connection import Connection
from ._agent.requests import ANSWER_SECONDS, ChannelRequests, Durability, FoundAgent
from ._backend import library
from ._channels import closing as _closing
from ._channels.closing import FLUSH_SECONDS, ChannelState, Closing
from ._channels.inbox_state import Loop
from ._channels.members import Invitation, Member, MemberEvent, Protection, Role
from ._channels.message import Message
from ._channels.outbox import Posting, Sent, make_sent


class MessageIterator(Iterator[Message]):
    """A channel's messages in order, each once; waits for the next one. Several threads may each loop over one."""

    __module__ = "posthouse.client"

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
    """An encrypted channel. ``send`` and the iterator may run in different threads.

    Attributes:
        name: The channel's full name.
    """

    __module__ = "posthouse.client"

    def __init__(self, number: int, name: str, connection: Connection | None = None, marks_path: str = "") -> None:
        self.name = name
        self._requests = ChannelRequests(number, connection or Connection())
        self.orders = self._requests  # the released name
        self._state = ChannelState(self._requests, name, marks_path)
        self._inbox = self._state.inbox
        self._outbox = self._state.outbox
        # Acquired by the first close, for good.
        self._closing = threading.Lock()
        self._on_close: Callable[[Channel], None] = lambda _: None
        _closing.open_channels.add(self._state)

    @property
    def is_closed(self) -> bool:
        """Whether the channel was closed here."""
        return self._inbox.is_closed

    def send(self, payload: bytes, timeout: float | None = None, durability: Durability = "written") -> Sent:
        """Encrypts and sends; returns the message's place in the channel once the relay has written it.

        Waits while no relay answers.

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
        place = self._requests.send(payload, durability).run(timeout)
        self._state.local_sends.note(place)
        return make_sent(place, durability, self._requests)

    def post(self, payload: bytes, timeout: float | None = None, durability: Durability = "written") -> Posting:
        """Sends without waiting for the relay: several times as many messages a second.

        Messages keep the order of the calls, those of ``send`` too. With 256 on their way it waits for the first. When
        a message fails and nobody asks its ``Posting``, a later ``post``, ``flush`` or ``close`` raises.

        Args:
            payload: The message, as any bytes-like object.
            timeout: Seconds to wait while 256 messages are on their way. None waits without a limit.
            durability: ``written`` waits until the relay has written the message, and ``synced`` until it is on the
                relay's disk.

        Returns:
            The message on its way.

        Raises:
            TransportError: The relay has not answered in time.
            PosthouseError: An earlier posted message has failed.
        """
        return self._outbox.post(payload, timeout, durability)

    def flush(self, timeout: float | None = None) -> None:
        """Waits until the relay has written all that was posted.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time.
            PosthouseError: An earlier posted message has failed.
        """
        self._outbox.flush(_arguments.deadline(timeout))

    def messages(self) -> MessageIterator:
        """Iterates over the channel's messages, and waits for each.

        Returns:
            An iterator that ends when the channel is closed here.
        """
        return MessageIterator(self)

    def receive(self, timeout: float | None) -> Message | None:
        """Waits for the next message.

        A message counts as read when this thread asks for the next one, or at a clean ``close``. Another thread's call
        counts only once this thread, or its job in a pool, has ended. The ``ChannelError`` with the code
        ``messages_lost`` marks a gap: the next call goes on behind it.

        If this thread runs on without asking again, its message counts as read after 65,536 further ones, with a
        warning.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The message, or None if none comes in time or the channel was closed here.

        Raises:
            ChannelError: Messages were lost (``messages_lost``), or the channel has ended.
            MlsError: This agent is no longer a member.
        """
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
        """Adds an agent by its key package.

        With that agent's ``fingerprint`` it is verified, and a package with another key is refused.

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
        return self._requests.add(key_package, tenant, role, fingerprint).run(timeout)

    def add_agent(
        self,
        name: str,
        tenant: str | None = None,
        timeout: float | None = None,
        *,
        role: Role | None = None,
        fingerprint: str | None = None,
    ) -> None:
        """Adds an agent that offers key packages, also while it is offline; it comes in by ``join_added``.

        With its ``fingerprint`` it is verified. Without, its key is the relay's word, and is pinned on first use.

        Without a fingerprint or a trusted credential, the agent is unverified, and its first key is pinned. A changed
        key is accepted only if a trusted root certifies it for that name, and you have given no fingerprint. If the
        name is a member already, remove that member first.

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
        self._requests.add_agent(name, tenant, role, fingerprint).run(timeout)

    def invite(self, max_uses: int = 1, ttl: int = 3600, timeout: float | None = None) -> str:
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
        return self._requests.invite(max_uses, ttl).run(timeout)

    def invite_verified(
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
        return self._requests.invite_verified(tenant, role, max_uses, ttl).run(timeout)

    def invite_agent(self, agent: FoundAgent, timeout: float = 60.0) -> None:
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
        self._requests.invite_agent(agent, seconds).run(seconds + ANSWER_SECONDS)

    def members(self) -> list[str]:
        """Lists the members' labels.

        A label is usually the bare name. A guest is labelled ``tenant/name`` if another member has the same name, or if
        a member of the channel's tenant once had it.

        Returns:
            The labels, this agent's among them.

        Raises:
            PosthouseError: The channel was closed here.
        """
        return self._requests.members().run()

    def roster(self) -> list[Member]:
        """Lists the members, this agent among them.

        Returns:
            The members with their tenants, keys and roles.

        Raises:
            PosthouseError: The channel was closed here.
        """
        return self._requests.roster().run()

    def protection(self) -> Protection:
        """Tells how the channel is protected.

        Returns:
            Whether roles are enforced, and whether members must be verified.

        Raises:
            PosthouseError: The channel was closed here.
        """
        return self._requests.protection().run()

    def member_events(self, after: int = 0, timeout: float | None = 0.0) -> list[MemberEvent]:
        """The events with a ``number`` above ``after``; waits for the first, and returns none at the timeout.

        The last 256 are stored, also over restarts. Reading does not consume them.

        Only the last 256 events are available.

        Args:
            after: The ``number`` of the last event that the program knows, or 0.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The events, oldest first.

        Raises:
            PosthouseError: The channel was closed here.
        """
        return self._requests.member_events(after, timeout).run()

    def require_verified(self, timeout: float | None = None) -> None:
        """From now on, and for good, only verified members can be in this channel.

        Read ``roster`` before you send, because a dishonest relay may have let in an uninvited agent that has a
        credential. Until this call or ``verify_member``, a member that joined with a plain token cannot verify others.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        self._requests.require_verified().run(timeout)

    def set_role(self, name: str, role: Role, timeout: float | None = None) -> None:
        """Changes a member's role. Admins add, remove, invite and close; members send and leave.

        Args:
            name: The member's label, as ``members`` shows it.
            role: ``admin`` or ``member``.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        self._requests.set_role(name, role).run(timeout)

    def verify_member(self, name: str, fingerprint: str, timeout: float | None = None) -> None:
        """Marks a member as verified if its key has this fingerprint.

        Only a verified admin does so for the whole channel.

        Args:
            name: The member's label, as ``members`` shows it.
            fingerprint: The fingerprint of that agent's key. It must not come by way of the relay.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            PosthouseError: There is no such member, or its key has another fingerprint.
        """
        self._requests.verify(name, fingerprint).run(timeout)

    def remove_member(self, name: str, timeout: float | None = None) -> None:
        """Takes a member out: it reads nothing that is sent from then on.

        Args:
            name: The member's label, as ``members`` shows it.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        self._requests.remove(name).run(timeout)

    def rotate_keys(self, timeout: float | None = None) -> None:
        """Replaces this agent's keys, which locks out whoever has learned the old ones.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time.
        """
        self._requests.rotate_keys().run(timeout)

    def leave(self, timeout: float | None = 30.0) -> None:
        """Leaves for good: deletes keys and unread messages; a running member takes this agent out of the group.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time.
        """
        end = _arguments.deadline(timeout)
        self._outbox.wait(end)
        self._requests.leave().run(_arguments.remaining(end))
        self._inbox.delete()
        self.close()

    def close_for_all(self, timeout: float | None = 30.0) -> None:
        """Ends the channel for all members: later calls raise ``ChannelError`` with the code ``channel_closed``.

        Args:
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        end = _arguments.deadline(timeout)
        self._outbox.wait(end)
        self._requests.close_for_all().run(_arguments.remaining(end))

    def close(self, timeout: float | None = FLUSH_SECONDS) -> None:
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
        if closing := self._begin_close(timeout, sys.exception()):
            closing.run()

    def _begin_close(self, timeout: float | None, error: BaseException | None) -> Closing | None:
        end = _arguments.deadline(timeout)
        library.check_fork()
        return Closing([self._state], self._requests.close, end, error) if self._end() else None

    def _end(self) -> bool:
        """Whether this is the first that ends it."""
        if not self._closing.acquire(blocking=False):
            return False
        _closing.open_channels.discard(self._state)
        self._on_close(self)
        return True
