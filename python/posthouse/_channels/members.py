"""Who is in a channel, and what protects it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

Role = Literal["admin", "member"]
"""Admins add, remove, invite and close. Members send, update their own keys and leave."""
EventKind = Literal[
    "joined", "left", "removed", "role_changed", "key_changed", "verified", "refused", "forbidden_commit",
    "protection_changed",
]  # fmt: skip


@dataclass(frozen=True)
class Member:
    """A member of a channel.

    Attributes:
        tenant: The member's tenant. It is None if an older SDK added the member.
        name: The member's agent name.
        label: What ``members`` and ``sender`` show, and what a channel's methods accept as the member's name.
        key: The member's public signing key.
        fingerprint: The fingerprint of that key.
        role: What the member may do in the channel.
        is_verified: Whether the key is known to be this member's without trusting the relay.
        enforces_roles: False for a member on an older SDK.
    """

    tenant: str | None
    name: str
    label: str
    key: bytes = field(repr=False)
    fingerprint: str
    role: Role
    is_verified: bool
    enforces_roles: bool


@dataclass(frozen=True)
class MemberEvent:
    """A change of a channel's members, or an attempt at one.

    Attributes:
        number: A number that grows with each event.
        kind: What has happened.
        member: The member that the event concerns, or None.
        detail: The event in words.
    """

    number: int
    kind: EventKind
    member: Member | None
    detail: str


@dataclass(frozen=True)
class Protection:
    """The rules that a channel enforces.

    Attributes:
        enforces_roles: Whether roles are enforced. They are not while the channel has ``older_members``.
        requires_verified: Whether only verified members can be in the channel.
        older_members: The labels of the members on an older SDK.
    """

    enforces_roles: bool
    requires_verified: bool
    older_members: tuple[str, ...]


@dataclass(frozen=True)
class Invitation:
    """What an agent passes to ``join_channel`` to join as a verified member.

    Attributes:
        token: The part that the joiner shows to the relay.
        secret: The part that must reach the joiner by a way that the relay cannot read.
    """

    token: str = field(repr=False)
    secret: str = field(repr=False)


def read_member(fields: Mapping[str, Any]) -> Member:
    return Member(
        fields["tenant"],
        fields["name"],
        fields["label"],
        bytes.fromhex(fields["key"]),
        fields["fingerprint"],
        fields["role"],
        fields["is_verified"],
        fields["enforces_roles"],
    )


def read_event(fields: Mapping[str, Any]) -> MemberEvent:
    member = fields["member"] and read_member(fields["member"])
    return MemberEvent(int(fields["number"]), fields["kind"], member, fields["detail"])


def read_protection(fields: Mapping[str, Any]) -> Protection:
    return Protection(fields["enforces_roles"], fields["requires_verified"], tuple(fields["older_members"]))
