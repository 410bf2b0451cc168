"""The forms in which a program gets a message. Each has the sender's name and the message's place in the channel.

``member`` is the sender as the channel knew it then; None for a message that an older version stored."""

from __future__ import annotations

import dataclasses
import functools
import json
import logging
import struct
from typing import Any

from ..envelope import Envelope, Protocol
from .members import Member, read_member

logger = logging.getLogger("posthouse")

# Place of a message, and the lengths of its origin and its data.
_HEAD = struct.Struct("<QII")


class Message(bytes):
    """A decrypted message of a channel, as bytes.

    Attributes:
        sequence: The message's position in the channel.
        sender: The sender's label.
        member: The sender as a member. It is None if an older version has stored the message.
    """

    # Where programs and pickles find it.
    __module__ = "posthouse.client"

    sequence: int
    sender: str
    member: Member | None = None


class TextMessage(str):
    """A decrypted message of a channel, as text.

    Attributes:
        sequence: The message's position in the channel.
        sender: The sender's label.
        member: The sender as a member. It is None if an older version has stored the message.
    """

    sequence: int
    sender: str
    member: Member | None = None


class JsonMessage(dict[str, Any]):
    """A decrypted message of a channel, as a JSON object.

    Attributes:
        sequence: The message's position in the channel.
        sender: The sender's label.
        member: The sender as a member. It is None if an older version has stored the message.
    """

    sequence: int
    sender: str
    member: Member | None = None


@functools.lru_cache(maxsize=4096)
def _origin(text: bytes) -> tuple[str, Member | None]:
    fields = json.loads(text.decode(errors="replace"))
    return fields["sender"], fields["member"] and read_member(fields["member"])


def unpack(data: bytes) -> list[Message]:
    """The messages in the library's answer to a take."""
    at = 0
    found = []
    sender = ""
    member = None
    while at < len(data):
        sequence, origin, size = _HEAD.unpack_from(data, at)
        start = at + _HEAD.size + origin
        if origin:
            sender, member = _origin(data[start - origin : start])
        at = start + size
        message = Message(data[start:at])
        message.sequence = sequence
        message.sender = sender
        message.member = member
        found.append(message)
    return found


def as_text(message: Message) -> TextMessage:
    text = TextMessage(message, errors="replace")
    text.sequence = message.sequence
    text.sender = message.sender
    text.member = message.member
    return text


def as_envelope(message: Message) -> Envelope:
    """Bytes that are no envelope come in one of protocol ``raw``."""
    try:
        envelope = Envelope.deserialize(message)
    except ValueError:
        envelope = Envelope(Protocol.RAW, "application/octet-stream", bytes(message))
    return dataclasses.replace(envelope, sender=message.sender, sequence=message.sequence, member=message.member)


def as_json(message: Message, channel: str) -> JsonMessage | None:
    """The JSON object in an envelope; None, with a warning in the log, when the payload is something else."""
    try:
        value = json.loads(as_envelope(message).payload)
    except (ValueError, RecursionError):
        value = None
    if not isinstance(value, dict):
        logger.warning("%s: skipped message %d of %r: not a JSON object", channel, message.sequence, message.sender)
        return None
    found = JsonMessage(value)
    found.sequence = message.sequence
    found.sender = message.sender
    found.member = message.member
    return found
