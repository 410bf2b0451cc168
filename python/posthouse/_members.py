"""Who is in a channel, and what protects it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

Role = Literal["admin", "member"]
EventKind = Literal[
    "joined", "left", "removed", "role_changed", "key_changed", "verified", "refused", "forbidden_commit",
    "protection_changed",
]  # fmt: skip


@dataclass(frozen=True)
class Member:
    """A tenant, a name and a key. ``label`` is what ``members`` and ``sender`` show, and what calls take as its name.

    ``tenant`` is None when an older SDK added the member. ``is_verified``: the key is known to be this member's without
    the relay's word. ``enforces_roles`` is False for a member on an older SDK."""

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
    """A change of a channel's members, or an attempt at one. ``number`` grows with each; ``detail`` is for people."""

    number: int
    kind: EventKind
    member: Member | None
    detail: str


@dataclass(frozen=True)
class Protection:
    """What holds in a channel. Roles are not enforced while it has ``older_members``, which are given by label."""

    enforces_roles: bool
    requires_verified: bool
    older_members: tuple[str, ...]


@dataclass(frozen=True)
class Invitation:
    """The ``token`` is for the relay. The ``secret`` must reach the joiner by a way that the relay cannot read."""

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
