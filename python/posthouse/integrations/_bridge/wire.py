"""What the two ends of a bridge add to a protocol's messages. docs/internals/bridges.md describes the exchange."""

from __future__ import annotations

import dataclasses
import enum
from typing import Any

from ...errors import CallError

Json = dict[str, Any]

# The member of a request that has the envelope, and of a part that is a signal. Version 0.2.0 sends neither.
MEMBER = "bridge"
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
