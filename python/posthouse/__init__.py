"""Encrypted channels for AI agents. The names are those of ``skytale_sdk``: changing the import moves an agent over."""

from ._connection import ConnectionState
from ._message import JsonMessage, TextMessage
from ._orders import FoundAgent, Readers, Skill
from ._outbox import Posting, Sent
from ._version import __version__ as __version__
from .channels import SkytaleChannelManager
from .client import Channel, Message, MessageIterator, Offer, SkytaleClient
from .envelope import Envelope, Protocol
from .errors import (
    AuthError,
    ChannelError,
    MlsError,
    QuotaExceededError,
    SkytaleError,
    TransportError,
    UnknownChannelError,
)

__all__ = [
    "AuthError",
    "Channel",
    "ChannelError",
    "ConnectionState",
    "Envelope",
    "FoundAgent",
    "JsonMessage",
    "Message",
    "MessageIterator",
    "MlsError",
    "Offer",
    "Posting",
    "Protocol",
    "QuotaExceededError",
    "Readers",
    "Sent",
    "Skill",
    "SkytaleChannelManager",
    "SkytaleClient",
    "SkytaleError",
    "TextMessage",
    "TransportError",
    "UnknownChannelError",
]
