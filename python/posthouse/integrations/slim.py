"""Publish and subscribe, as SLIM's apps know them, on encrypted channels."""

from __future__ import annotations

import contextlib

from .._channels.message import Message
from ..envelope import Envelope, Protocol
from ..errors import UnknownChannelError
from ..skytale.manager import SkytaleChannelManager


class SLIMAdapter:
    """Publishes to a manager's channels, and subscribes to them."""

    def __init__(self, manager: SkytaleChannelManager) -> None:
        """Wraps an open agent.

        Args:
            manager: The agent whose channels are used.
        """
        self._manager = manager

    def subscribe(self, channel: str, timeout: float | None = None) -> None:
        """Opens the channel, or goes on with it. One that others made is joined first, with an invitation.

        Args:
            channel: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            ChannelError: The name is invalid, or another agent has created the channel (``channel_taken``).
            AuthError: The relay refuses the agent's key.
            TransportError: The relay has not answered in time.
        """
        with contextlib.suppress(UnknownChannelError):
            return self._manager.open(channel, timeout)
        self._manager.create(channel, timeout)

    def publish(
        self,
        destination: str,
        payload: bytes,
        content_type: str = "application/octet-stream",
        timeout: float | None = None,
    ) -> None:
        """Sends a payload in a SLIM envelope.

        Args:
            destination: The channel's name, ``tenant/namespace/service``.
            payload: The message, as any bytes-like object.
            content_type: The payload's media type.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time. The message may still arrive.
            PosthouseError: The relay refuses the message, or the channel has ended.
        """
        self._manager.send_envelope(destination, Envelope(Protocol.SLIM, content_type, payload), timeout)

    def receive(self, channel: str, timeout: float = 5.0) -> list[bytes]:
        """Payloads that wait, also of other protocols; each is a ``Message``, with ``sender`` and ``sequence``.

        Args:
            channel: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait.

        Returns:
            The messages in order. The list is empty if none comes in time.

        Raises:
            ChannelError: Messages were lost (``messages_lost``), or the channel has ended.
            MlsError: This agent is no longer a member.
        """
        return [_payload(envelope) for envelope in self._manager.receive_envelopes(channel, timeout)]


def _payload(envelope: Envelope) -> Message:
    message = Message(envelope.payload)
    message.sender = envelope.sender
    message.member = envelope.member
    message.sequence = envelope.sequence
    return message
