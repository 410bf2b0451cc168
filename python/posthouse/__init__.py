"""Encrypted calls and channels for AI agents: begin with ``Agent``.

The ``Skytale`` names are those of ``skytale_sdk``: changing the import moves an agent over."""

from ._connection import ConnectionState
from ._issuer import IssuerToken
from ._members import Invitation, Member, MemberEvent, Protection, Role
from ._message import JsonMessage, TextMessage
from ._orders import FoundAgent, Readers, Skill
from ._outbox import Posting, Sent
from ._version import __version__ as __version__
from ._worker import Call, Caller, Retry
from .agent import Agent
from .blocking import BlockingAgent
from .channels import SkytaleChannelManager
from .client import Channel, Message, MessageIterator, Offer, SkytaleClient
from .envelope import Envelope, Protocol
from .errors import (
    AuthError,
    CallError,
    ChannelError,
    MlsError,
    QuotaExceededError,
    SkytaleError,
    TransportError,
    UnknownChannelError,
)

__all__ = [
    "Agent",
    "AuthError",
    "BlockingAgent",
    "Call",
    "CallError",
    "Caller",
    "Channel",
    "ChannelError",
    "ConnectionState",
    "Envelope",
    "FoundAgent",
    "Invitation",
    "IssuerToken",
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
    "Retry",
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
