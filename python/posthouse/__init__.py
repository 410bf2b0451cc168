"""Encrypted calls and channels for AI agents: begin with ``Agent``.

The ``Skytale`` names are those of ``skytale_sdk``: changing the import moves an agent over."""

from . import _pickles as _pickles
from . import aio as aio
from . import channels as channels
from . import client as client
from ._agent.connection import ConnectionState
from ._agent.credential import CredentialInfo
from ._agent.issuer import IssuerToken
from ._agent.requests import FoundAgent, Readers, Skill
from ._channels.members import Invitation, Member, MemberEvent, Protection, Role
from ._channels.message import JsonMessage, Message, TextMessage
from ._channels.outbox import Posting, Sent
from ._version import __version__ as __version__
from .agent import Agent
from .blocking import BlockingAgent
from .call import Call, Caller, HandlerError, Retry, RetryPolicy, current_call
from .catalogue import FoundSkill, SkillPage
from .channel import Channel, MessageIterator
from .child import ChildHandle
from .envelope import Envelope, Protocol
from .errors import (
    AuthError,
    CallError,
    ChannelError,
    MlsError,
    PosthouseError,
    QuotaExceededError,
    SkytaleError,
    TransportError,
    UnknownChannelError,
)
from .file import File
from .handle import BlockingCallHandle, CallHandle, CallStatus
from .health import Health, SkillHealth
from .job import Job, JobPage
from .question import Ask, Part, Question, Restart
from .session import BlockingSession, Session
from .skytale import Offer, SkytaleChannelManager, SkytaleClient

__all__ = [
    "Agent",
    "Ask",
    "AuthError",
    "BlockingAgent",
    "BlockingCallHandle",
    "BlockingSession",
    "Call",
    "CallError",
    "CallHandle",
    "CallStatus",
    "Caller",
    "Channel",
    "ChannelError",
    "ChildHandle",
    "ConnectionState",
    "CredentialInfo",
    "Envelope",
    "File",
    "FoundAgent",
    "FoundSkill",
    "HandlerError",
    "Health",
    "Invitation",
    "IssuerToken",
    "Job",
    "JobPage",
    "JsonMessage",
    "Member",
    "MemberEvent",
    "Message",
    "MessageIterator",
    "MlsError",
    "Offer",
    "Part",
    "PosthouseError",
    "Posting",
    "Protection",
    "Protocol",
    "Question",
    "QuotaExceededError",
    "Readers",
    "Restart",
    "Retry",
    "RetryPolicy",
    "Role",
    "Sent",
    "Session",
    "Skill",
    "SkillHealth",
    "SkillPage",
    "SkytaleChannelManager",
    "SkytaleClient",
    "SkytaleError",
    "TextMessage",
    "TransportError",
    "UnknownChannelError",
    "current_call",
]
