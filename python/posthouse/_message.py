"""The forms in which a program gets a message. Each has the sender's name and the message's place in the channel."""

from __future__ import annotations

import dataclasses
import json
import logging
import struct
from typing import Any

from .envelope import Envelope, Protocol

logger = logging.getLogger("posthouse")

# Place of a message and length of its sender's name; length of its data.
_HEAD, _SIZE = struct.Struct("<QI"), struct.Struct("<I")


class Message(bytes):
    """A message with its place in the channel and its sender's name."""

    # Where programs and pickles find it.
    __module__ = "posthouse.client"

    sequence: int
    sender: str


class TextMessage(str):
    """A message as text, with its place in the channel and its sender's name."""

    sequence: int
    sender: str


class JsonMessage(dict[str, Any]):
    """A message as a JSON object, with its place in the channel and its sender's name."""

    sequence: int
    sender: str


def unpack(data: bytes) -> list[Message]:
    """The messages in the library's answer to a take."""
    at, found = 0, []
    while at < len(data):
        sequence, length = _HEAD.unpack_from(data, at)
        name = at + _HEAD.size
        start = name + length + _SIZE.size
        at = start + _SIZE.unpack_from(data, name + length)[0]
        message = Message(data[start:at])
        message.sequence = sequence
        message.sender = data[name : name + length].decode(errors="replace")
        found.append(message)
    return found


def as_text(message: Message) -> TextMessage:
    text = TextMessage(message, errors="replace")
    text.sequence, text.sender = message.sequence, message.sender
    return text


def as_envelope(message: Message) -> Envelope:
    """Bytes that are no envelope come in one of protocol ``raw``."""
    try:
        envelope = Envelope.deserialize(message)
    except ValueError:
        envelope = Envelope(Protocol.RAW, "application/octet-stream", bytes(message))
    return dataclasses.replace(envelope, sender=message.sender, sequence=message.sequence)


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
    found.sequence, found.sender = message.sequence, message.sender
    return found
