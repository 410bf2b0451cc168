"""Encrypted channels for AI agents. The names are those of ``skytale_sdk``: changing the import moves an agent over."""

from ._connection import ConnectionState
from ._members import Invitation, Member, MemberEvent, Protection, Role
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
    "Invitation",
    "JsonMessage",
    "Member",
    "MemberEvent",
    "Message",
    "MessageIterator",
    "MlsError",
    "Offer",
    "Posting",
    "Protection",
    "Protocol",
    "QuotaExceededError",
    "Readers",
    "Role",
    "Sent",
    "Skill",
    "SkytaleChannelManager",
    "SkytaleClient",
    "SkytaleError",
    "TextMessage",
    "TransportError",
    "UnknownChannelError",
]
