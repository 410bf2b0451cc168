"""Calls of agents and channels, once for the blocking forms and for those of asyncio."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Generic, Literal, TypeVar

from . import _input, _library, _watch
from ._connection import Connection, ConnectionState
from ._library import Answer, Call
from ._members import Invitation, Member, MemberEvent, Protection, Role, read_event, read_member, read_protection

T = TypeVar("T")
Durability = Literal["written", "synced"]


@dataclass(slots=True)
class Order(Generic[T]):
    """A call of the library, and how its answer is read."""

    connection: Connection
    method: str
    fields: dict[str, Any]
    read: Callable[[Answer], T]
    data: bytes = b""

    def begin(self) -> Call:
        return Call(_library.begin(self.method, self.fields, self.data))

    def run(self, timeout: float | None = None) -> T:
        """Blocks until the answer is there, at most ``timeout`` seconds. Ctrl-C or the timeout gives the call up."""
        end = _input.deadline(timeout)
        call, has_ended = self.begin(), False
        try:
            has_ended = call.finish(end)
        finally:
            if not has_ended:
                call.cancel()
        if not has_ended:
            raise self.connection.timed_out(self.method)
        return self.read(call.answer())

    async def run_async(self, timeout: float | None = None) -> T:
        """The same for asyncio. Cancelling the task gives the call up."""
        end = _input.deadline(timeout)
        call, has_ended = self.begin(), False
        try:
            has_ended = await _watch.finish(call, end)
        finally:
            if not has_ended:
                call.cancel()
        if not has_ended:
            raise await self.connection.timed_out_async(self.method)
        return self.read(call.answer())


class SendOrder(Order[int]):
    """A message of a channel. Messages go out in the order in which their orders begin."""

    def begin(self) -> Call:
        return Call(_library.post(self.fields["channel"], self.data, self.fields["synced"]))


@dataclass(frozen=True)
class Skill:
    """Something that an agent can do for others. ``id`` is what they look for."""

    id: str
    description: str = ""
    tags: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class FoundAgent:
    """An agent as a registry knows it, with all its skills.

    ``name`` is its name in channels; with a ``contact`` it can be asked into one."""

    peer_id: str
    name: str
    description: str
    skills: Sequence[Skill]
    relay: str
    contact: str = ""


@dataclass(frozen=True)
class Readers:
    """Members that have read past a message, those that tell how far they have read, and all but this agent."""

    read: int
    telling: int
    others: int


def _nothing(_: Answer) -> None:
    return None


def _found(answer: Answer) -> list[FoundAgent]:
    return [
        FoundAgent(**{**agent, "skills": tuple(Skill(**skill) for skill in agent["skills"])})
        for agent in answer.fields["agents"]
    ]


def _readers(answer: Answer) -> Readers:
    return Readers(int(answer.fields["read"]), int(answer.fields["telling"]), int(answer.fields["others"]))


def _sequence(answer: Answer) -> int:
    return int(answer.fields["sequence"])


def _invitation(answer: Answer) -> Invitation:
    return Invitation(answer.fields["token"], answer.fields["secret"])


def _seat(tenant: str | None, role: Role | None, fingerprint: str | None = None) -> dict[str, Any]:
    """The fields that say who a new member is."""
    return {
        "tenant": None if tenant is None else _input.text(tenant, "tenant"),
        "role": None if role is None else _input.role(role),
        "fingerprint": _input.optional_word(fingerprint, "fingerprint"),
    }


def is_synced(durability: Durability) -> bool:
    if durability not in ("written", "synced"):
        raise ValueError(f"durability is 'written' or 'synced', not {durability!r}")
    return durability == "synced"


class AgentOrders:
    """What an agent can be asked for."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection

    def order(self, method: str, read: Callable[[Answer], T], data: bytes = b"", **fields: object) -> Order[T]:
        return Order(self.connection, method, {"agent": self.connection.agent, **fields}, read, data)

    def register(self, skills: Sequence[Skill | str], description: str) -> Order[None]:
        # A string is a sequence, too, but nobody means its letters.
        given = [skills] if isinstance(skills, str) else skills
        made = [skill if isinstance(skill, Skill) else Skill(skill) for skill in given]
        listed = [{"id": one.id, "description": one.description, "tags": dict(one.tags)} for one in made]
        return self.order("register", _nothing, skills=listed, description=description)

    def unregister(self) -> Order[None]:
        return self.order("unregister", _nothing)

    def discover(self, skill: str, tags: Mapping[str, str] | None, limit: int) -> Order[list[FoundAgent]]:
        return self.order("discover", _found, skill=skill, tags=dict(tags or {}), limit=_input.count(limit, "limit"))

    def offer_packages(self, public: bool) -> Order[None]:
        return self.order("offer_packages", _nothing, public=public)

    def trust(self, name: str, tenant: str, fingerprint: str) -> Order[None]:
        name, tenant = _input.text(name, "name"), _input.word(tenant, "tenant")
        return self.order(
            "trust", _nothing, name=name, tenant=tenant, fingerprint=_input.word(fingerprint, "fingerprint")
        )

    def key_package(self) -> Order[bytes]:
        return self.order("key_package", lambda answer: answer.data)

    def current_relay(self) -> Order[str]:
        return self.order("current_relay", lambda answer: str(answer.fields["address"]))

    def connection_state(self) -> Order[ConnectionState]:
        return self.order("connection", ConnectionState.of)

    def channels(self) -> Order[list[str]]:
        return self.order("channels", lambda answer: sorted(answer.fields["channels"]))

    def next_offer(self) -> Order[None]:
        return self.order("next_offer", _nothing)

    def decline(self, offer: int) -> Order[None]:
        return self.order("decline", _nothing, offer=offer)

    def close(self, flush_seconds: float) -> Order[None]:
        return self.order("close_agent", _nothing, timeout=flush_seconds)


class ChannelOrders:
    """What a channel can be asked for, by its number in the library."""

    def __init__(self, number: int, connection: Connection) -> None:
        self.number = number
        self.connection = connection

    def _order(self, method: str, read: Callable[[Answer], T], data: bytes = b"", **fields: object) -> Order[T]:
        return Order(self.connection, method, {"channel": self.number, **fields}, read, data)

    def send(self, payload: bytes, durability: Durability) -> Order[int]:
        fields = {"channel": self.number, "synced": is_synced(durability)}
        return SendOrder(self.connection, "send", fields, _sequence, _input.data(payload, "payload"))

    def readers(self, sequence: int) -> Order[Readers]:
        return self._order("readers", _readers, sequence=_input.place(sequence))

    def wait_for_readers(self, sequence: int, count: int, timeout: float | None) -> Order[Readers]:
        sequence, count = _input.place(sequence), _input.count(count, "count")
        # The library refuses a wait without end for more readers than there are members.
        is_unbounded = _input.seconds(timeout) == _input.FOREVER
        return self._order("wait_for_readers", _readers, sequence=sequence, count=count, unbounded=is_unbounded)

    def add(
        self, key_package: bytes, tenant: str | None = None, role: Role | None = None, fingerprint: str | None = None
    ) -> Order[bytes]:
        data = _input.data(key_package, "key_package")
        return self._order("add", lambda answer: answer.data, data, **_seat(tenant, role, fingerprint))

    def add_agent(
        self, name: str, tenant: str | None, role: Role | None = None, fingerprint: str | None = None
    ) -> Order[None]:
        return self._order("add_agent", _nothing, name=name, **_seat(tenant, role, fingerprint))

    def invite(self, max_uses: int, ttl: int) -> Order[str]:
        max_uses, ttl = _input.count(max_uses, "max_uses"), _input.count(ttl, "ttl")
        return self._order("invite", lambda answer: str(answer.fields["token"]), max_uses=max_uses, ttl=ttl)

    def invite_verified(self, tenant: str | None, role: Role | None, max_uses: int, ttl: int) -> Order[Invitation]:
        max_uses, ttl = _input.count(max_uses, "max_uses"), _input.count(ttl, "ttl")
        return self._order("invite_verified", _invitation, max_uses=max_uses, ttl=ttl, **_seat(tenant, role))

    def invite_agent(self, agent: FoundAgent, seconds: float) -> Order[None]:
        return self._order(
            "invite_agent", _nothing, peer_id=agent.peer_id, name=agent.name, contact=agent.contact, timeout=seconds
        )

    def members(self) -> Order[list[str]]:
        return self._order("members", lambda answer: list(answer.fields["members"]))

    def roster(self) -> Order[list[Member]]:
        return self._order("roster", lambda answer: list(map(read_member, answer.fields["members"])))

    def protection(self) -> Order[Protection]:
        return self._order("protection", lambda answer: read_protection(answer.fields))

    def member_events(self, after: int, timeout: float | None) -> Order[list[MemberEvent]]:
        """The library ends this call in time."""
        return self._order(
            "member_events",
            lambda answer: list(map(read_event, answer.fields["events"])),
            after=_input.event_number(after),
            timeout=_input.seconds(timeout),
        )

    def require_verified(self) -> Order[None]:
        return self._order("require_verified", _nothing)

    def set_role(self, name: str, role: Role) -> Order[None]:
        return self._order("set_role", _nothing, member=_input.text(name, "name"), role=_input.role(role))

    def verify(self, name: str, fingerprint: str) -> Order[None]:
        name, fingerprint = _input.text(name, "name"), _input.word(fingerprint, "fingerprint")
        return self._order("verify", _nothing, member=name, fingerprint=fingerprint)

    def remove(self, name: str) -> Order[None]:
        return self._order("remove", _nothing, member=name)

    def rotate_keys(self) -> Order[None]:
        return self._order("rotate", _nothing)

    def leave(self) -> Order[None]:
        return self._order("leave", _nothing)

    def close_for_all(self) -> Order[None]:
        return self._order("close_for_all", _nothing)

    def close(self, flush_seconds: float) -> Order[None]:
        return self._order("close", _nothing, timeout=flush_seconds)
