"""Payloads with their protocol: length of the header (4 bytes, little-endian), the header as JSON, the payload."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from ._channels.members import Member
from ._typing.json_values import to_json

_HEADER = json.JSONEncoder(separators=(",", ":"))


class Protocol(str, Enum):  # noqa: UP042
    """The protocol of an envelope's payload: ``RAW``, ``A2A``, ``ACP``, ``ANP``, ``MCP`` or ``SLIM``."""

    RAW = "raw"
    A2A = "a2a"
    ACP = "acp"
    ANP = "anp"
    MCP = "mcp"
    SLIM = "slim"


@dataclass(frozen=True)
class Envelope:
    """A payload with a header that names its protocol.

    Attributes:
        protocol: The payload's protocol.
        content_type: The payload's media type.
        payload: The content.
        metadata: Further fields of the header, or None.
        sender: The sender's label. A received envelope has it from the channel, not from the header.
        sequence: The position of a received envelope in the channel.
        member: The sender of a received envelope as a member, or None.
    """

    protocol: Protocol
    content_type: str
    payload: bytes
    metadata: dict[str, Any] | None = None
    sender: str = field(default="", compare=False, repr=False, kw_only=True)
    sequence: int = field(default=0, compare=False, repr=False, kw_only=True)
    member: Member | None = field(default=None, compare=False, repr=False, kw_only=True)

    def serialize(self) -> bytes:
        """Encodes the envelope.

        Returns:
            The bytes to send.
        """
        header: dict[str, Any] = {"p": self.protocol.value, "ct": self.content_type}
        if self.metadata:
            header["md"] = self.metadata
        text = to_json(header, _HEADER).encode()
        return len(text).to_bytes(4, "little") + text + self.payload

    @staticmethod
    def deserialize(data: bytes) -> Envelope:
        """Decodes an envelope.

        Args:
            data: What ``serialize`` has returned.

        Returns:
            The envelope.

        Raises:
            ValueError: The bytes are not an envelope.
        """
        size = int.from_bytes(data[:4], "little")
        if len(data) < 6 or size > len(data) - 4:
            raise ValueError("the bytes are no envelope: their header is longer than they are")
        try:
            header = json.loads(data[4 : 4 + size])
            protocol = Protocol(header["p"])
            content_type = header["ct"]
            metadata = header.get("md")
        except (KeyError, TypeError, UnicodeDecodeError, RecursionError) as error:
            raise ValueError(f"the bytes are no envelope: {error}") from error
        if not isinstance(content_type, str) or not isinstance(metadata, dict | None):
            raise ValueError("the bytes are no envelope: 'ct' must be a string and 'md' an object")
        return Envelope(protocol, content_type, data[4 + size :], metadata)
