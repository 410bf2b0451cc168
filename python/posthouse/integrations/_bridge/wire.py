"""What the two ends of a bridge add to a protocol's messages. docs/specification/a2a-binding.md specifies it."""

from __future__ import annotations

import dataclasses
import enum
import hashlib
from typing import Any

from ...errors import CallError
from ...file import File

Json = dict[str, Any]

# The member of a request that has the envelope, and of a part that is a signal. Version 0.2.0 sends neither.
MEMBER = "bridge"
# A request for a user is the list of this word and the body. A worker of 0.3.0 would take all users for one caller,
# but it refuses a list, with the words below.
FOR_USER = "posthouse.bridge.for_user"
NO_OBJECT = "must be a JSON object from its protocol's transport"
# Seconds after which a subscription goes on in another call, so that the relay can delete what it has delivered.
LEG_SECONDS = 300.0
_NAME_LENGTH = 64


class Signal(enum.StrEnum):
    """A call's first part is a signal. Only after ``ACCEPTED`` does the request run."""

    ACCEPTED = "accepted"
    # An earlier attempt of this call was lost.
    LOST = "lost"
    # The request belongs to another replica.
    ELSEWHERE = "elsewhere"
    BUSY = "busy"
    # The replica is draining, or no longer has the subscription.
    GONE = "gone"
    # The last part of a subscription's call, if the subscription goes on.
    RENEW = "renew"


@dataclasses.dataclass(kw_only=True)
class Envelope:
    # The client makes addressed calls and control calls, which one of 0.3.0 does not.
    uses_addresses: bool = False
    # The request does not run. Its only part says whether the replica has the state of this name.
    seeks: str = ""
    # The only replica that may answer, or empty.
    replica: str = ""
    # The request may have run before.
    is_repeat: bool = False
    # The search for the replica with the request's state is over.
    is_final: bool = False
    # The client prefers another replica to waiting for a slot.
    may_move: bool = False
    # The client's name for a subscription, and the number of parts that it has received.
    feed: str = ""
    received: int = 0

    def to_json(self) -> Json:
        return {name: value for name, value in vars(self).items() if value}

    @classmethod
    def parse(cls, given: object) -> Envelope:
        """Ignores unknown members, and raises ``ValueError`` for invalid ones."""
        if not isinstance(given, dict):
            raise ValueError(f"the request's member {MEMBER!r} must be an object")
        envelope = cls()
        for name, default in vars(cls()).items():
            value = given.get(name, default)
            if type(value) is not type(default) or len(str(value)) > _NAME_LENGTH:
                raise ValueError(f"the request's member {MEMBER}.{name} is invalid")
            setattr(envelope, name, value)
        return envelope


def unwrap(given: object) -> object:
    """The body of a request for a user. Any other input is returned as it is."""
    return given[1] if isinstance(given, list) and len(given) == 2 and given[0] == FOR_USER else given


def state_name(kind: str, text: str) -> str:
    """A short name for a task, a question or a conversation, whose own text can be long and secret."""
    return f"{kind} {hashlib.sha256(text.encode(errors='replace')).hexdigest()[:32]}"


def plain_json(message: Json) -> Json:
    """Turns each decoded ``File`` back into its JSON, in place, because a bridge passes messages on unchanged."""
    pending: list[Any] = [message]
    while pending:
        holder = pending.pop()
        for key, value in holder.items() if isinstance(holder, dict) else enumerate(holder):
            if isinstance(value, File):
                holder[key] = value.to_json()
            elif isinstance(value, (dict, list)):
                pending.append(value)
    return message


class OutcomeUnknown(CallError):
    """The request may or may not have run. ``code`` is that of the cause."""

    def __init__(
        self, cause: str = "an attempt was lost, and the request is not safe to repeat", code: str = "call_lost"
    ) -> None:
        remedy = "check whether the request has taken effect before you repeat it"
        super().__init__(f"the outcome is unknown: {cause}", code, remedy)


class ReplicaLost(CallError):
    """The replica with a request's state has stopped, is draining, or cannot be found."""

    def __init__(self, skill: str) -> None:
        super().__init__(f"the worker of {skill} that served this client has stopped or is unreachable", "call_lost")


class SessionLost(CallError):
    """The same for a skill with the tag ``session``, where no other replica may go on."""

    def __init__(self, skill: str) -> None:
        remedy = "begin a new session or conversation"
        super().__init__(
            f"the worker of {skill} that had this session's state is gone: {remedy}", "worker_gone", remedy
        )
