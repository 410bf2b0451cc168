"""The released import path of ``SkytaleClient`` and its channels."""

from ._agent.connection import ConnectionState
from ._agent.requests import ANSWER_SECONDS, Durability, FoundAgent, Skill
from ._agent.settings import API, KEY_UPDATE_SECONDS, REGISTRY, RELAY, default_directory
from ._channels.closing import FLUSH_SECONDS
from ._channels.members import Invitation, Member, MemberEvent, Protection, Role
from ._channels.message import Message
from ._channels.outbox import Posting, Sent
from .channel import Channel, MessageIterator
from .errors import SkytaleError
from .skytale.client import Offer, SkytaleClient

__all__ = [
    "ANSWER_SECONDS",
    "API",
    "Channel",
    "ConnectionState",
    "Durability",
    "FLUSH_SECONDS",
    "FoundAgent",
    "Invitation",
    "KEY_UPDATE_SECONDS",
    "Member",
    "MemberEvent",
    "Message",
    "MessageIterator",
    "Offer",
    "Posting",
    "Protection",
    "REGISTRY",
    "RELAY",
    "Role",
    "Sent",
    "Skill",
    "SkytaleClient",
    "SkytaleError",
    "default_directory",
]
