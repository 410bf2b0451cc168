"""MCP's JSON-RPC over an encrypted channel, in place of HTTP or standard input and output."""

from __future__ import annotations

import json
import sys
from typing import Any

from .. import async_channel
from .._channels import consumers
from .._channels.inbox import Inbox
from .._channels.message import as_json
from ..envelope import Envelope, Protocol
from ..errors import PosthouseError
from .manager import SkytaleChannelManager


class SkytaleTransport:
    """Messages of other protocols stay unread, within the bounds that ``ProtocolBridge.bridge`` names."""

    __module__ = "posthouse.integrations.mcp_transport"

    def __init__(self, manager: SkytaleChannelManager, channel: str) -> None:
        """Wraps an open agent.

        Args:
            manager: The agent whose channels are used.
            channel: The channel's name, ``tenant/namespace/service``.
        """
        self._manager = manager
        self._channel = channel
        # Of the last read.
        self._inbox: Inbox | None = None
        self._closed = False

    def _check_open(self) -> None:
        if self._closed:
            raise PosthouseError("runtime error: the transport was closed", "closed")

    async def read(self) -> dict[str, Any]:
        """The next message, a ``JsonMessage``; waits for it. Cancelling the call loses none.

        A message counts as read at the next ``read``, or at a clean close of the transport or its manager. One that is
        not a JSON object is skipped with a warning in the log.

        Returns:
            The JSON-RPC message.

        Raises:
            ChannelError: Messages were lost (``messages_lost``), or the channel has ended.
            MlsError: This agent is no longer a member.
        """
        while True:
            self._check_open()
            channel = self._manager._channel(self._channel)
            inbox = self._inbox = channel._inbox
            taken = await inbox.take_async(None, 1, reader=inbox.reader(Protocol.MCP), check=self._check_open)
            if not taken:
                self._manager._check_channel(channel)
            elif (message := as_json(taken[0], self._channel)) is not None:
                return message

    async def write(self, message: dict[str, Any], timeout: float | None = None) -> None:
        """Sends a message, and waits until the relay has written it.

        Args:
            message: A JSON-RPC message.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time. The message may still arrive.
            PosthouseError: The relay refuses the message, or the channel has ended.
        """
        self._check_open()
        envelope = Envelope(Protocol.MCP, "application/json", json.dumps(message, separators=(",", ":")).encode())
        await async_channel.Channel(self._manager._channel(self._channel)).send(envelope.serialize(), timeout)

    async def close(self) -> None:
        """Ends a waiting ``read``. Unread messages stay for the next transport on this channel."""
        self._closed = True
        inbox = self._inbox
        self._inbox = None
        if inbox is not None:
            inbox.finish_dealt_with(sys.exception(), consumers.current(), only=inbox.reader(Protocol.MCP))
            inbox.wake()
