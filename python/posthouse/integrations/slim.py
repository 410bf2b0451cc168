"""Publish and subscribe, as SLIM's apps know them, on encrypted channels."""

from __future__ import annotations

import contextlib

from .._message import Message
from ..channels import SkytaleChannelManager
from ..envelope import Envelope, Protocol
from ..errors import UnknownChannelError


class SLIMAdapter:
    def __init__(self, manager: SkytaleChannelManager) -> None:
        self._manager = manager

    def subscribe(self, channel: str, timeout: float | None = None) -> None:
        """Opens the channel, or goes on with it. One that others made is joined first, with an invitation."""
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
        self._manager.send_envelope(destination, Envelope(Protocol.SLIM, content_type, payload), timeout)

    def receive(self, channel: str, timeout: float = 5.0) -> list[bytes]:
        """Payloads that wait, also of other protocols; each is a ``Message``, with ``sender`` and ``sequence``."""
        return [_payload(envelope) for envelope in self._manager.receive_envelopes(channel, timeout)]


def _payload(envelope: Envelope) -> Message:
    message = Message(envelope.payload)
    message.sender, message.member, message.sequence = envelope.sender, envelope.member, envelope.sequence
    return message
