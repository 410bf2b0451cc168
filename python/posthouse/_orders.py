"""Calls of agents and channels, once for the blocking forms and for those of asyncio."""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Generic, Literal, TypeVar

from . import _library
from ._library import Answer

T = TypeVar("T")
# Place of a message and length of its sender's name; length of its data.
_HEAD, _SIZE = struct.Struct("<QI"), struct.Struct("<I")
Durability = Literal["written", "synced"]
# That come from the library at a time.
MESSAGES = 64


@dataclass(frozen=True)
class Order(Generic[T]):
    """A call of the library, and how its answer is read."""

    method: str
    fields: dict[str, Any]
    read: Callable[[Answer], T]
    data: bytes = b""

    def begin(self) -> int:
        return _library.begin(self.method, self.fields, self.data)

    def run(self, timeout: float | None = None) -> T:
        """Blocks until the answer is there, at most ``timeout`` seconds."""
        return self.read(_library.finish(self.begin(), timeout))


@dataclass(frozen=True)
class SendOrder(Order[int]):
    """A message of a channel. Messages go out in the order in which their orders begin."""

    def begin(self) -> int:
        return _library.post(self.fields["channel"], self.data, self.fields["synced"])


@dataclass(frozen=True)
class ReadOrder(Order[list[Answer]]):
    """The next messages of a channel."""

    def begin(self) -> int:
        return _library.messages(self.fields["channel"], MESSAGES)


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


def _messages(answer: Answer) -> list[Answer]:
    """One answer for each message; the end of the channel is one, too."""
    if answer.fields:
        return [answer]
    data, at, found = answer.data, 0, []
    while at < len(data):
        sequence, length = _HEAD.unpack_from(data, at)
        at += _HEAD.size
        sender = data[at : at + length].decode()
        (size,) = _SIZE.unpack_from(data, at + length)
        at += length + _SIZE.size
        found.append(Answer({"sequence": sequence, "sender": sender}, data[at : at + size]))
        at += size
    return found


class AgentOrders:
    """What an agent can be asked for, by its number in the library."""

    def __init__(self, number: int) -> None:
        self._agent = {"agent": number}

    def open(self, method: str, read: Callable[[Answer], T], data: bytes = b"", **fields: object) -> Order[T]:
        """A call that answers with a channel."""
        return Order(method, {**self._agent, **fields}, read, data)

    def register(self, skills: Sequence[Skill | str], description: str) -> Order[None]:
        made = [skill if isinstance(skill, Skill) else Skill(skill) for skill in skills]
        listed = [{"id": one.id, "description": one.description, "tags": dict(one.tags)} for one in made]
        return Order("register", {**self._agent, "skills": listed, "description": description}, _nothing)

    def unregister(self) -> Order[None]:
        return Order("unregister", self._agent, _nothing)

    def discover(self, skill: str, tags: Mapping[str, str] | None, limit: int) -> Order[list[FoundAgent]]:
        return Order("discover", {**self._agent, "skill": skill, "tags": dict(tags or {}), "limit": limit}, _found)

    def offer_packages(self, public: bool) -> Order[None]:
        return Order("offer_packages", {**self._agent, "public": public}, _nothing)

    def key_package(self) -> Order[bytes]:
        return Order("key_package", self._agent, lambda answer: answer.data)

    def current_relay(self) -> Order[str]:
        return Order("current_relay", self._agent, lambda answer: str(answer.fields["address"]))

    def next_offer(self) -> Order[list[Answer]]:
        return Order("next_offer", self._agent, lambda answer: [answer])

    def decline(self, offer: int) -> Order[None]:
        return Order("decline", {**self._agent, "offer": offer}, _nothing)

    def close(self) -> Order[None]:
        return Order("close_agent", self._agent, _nothing)


class ChannelOrders:
    """What a channel can be asked for, by its number in the library."""

    def __init__(self, number: int) -> None:
        self._channel = {"channel": number}

    def send(self, payload: bytes, durability: Durability) -> Order[int]:
        if durability not in ("written", "synced"):
            raise ValueError(f"durability is 'written' or 'synced', not {durability!r}")
        fields = {**self._channel, "synced": durability == "synced"}
        return SendOrder("send", fields, lambda answer: int(answer.fields["sequence"]), bytes(payload))

    def messages(self) -> Order[list[Answer]]:
        return ReadOrder("messages", self._channel, _messages)

    def read(self) -> None:
        """The program has dealt with one more message of the last answer."""
        _library.read(self._channel["channel"], 1)

    def readers(self, sequence: int) -> Order[Readers]:
        return Order("readers", {**self._channel, "sequence": sequence}, _readers)

    def wait_for_readers(self, sequence: int, count: int) -> Order[Readers]:
        return Order("wait_for_readers", {**self._channel, "sequence": sequence, "count": count}, _readers)

    def add(self, key_package: bytes) -> Order[bytes]:
        return Order("add", self._channel, lambda answer: answer.data, bytes(key_package))

    def add_agent(self, name: str, tenant: str | None) -> Order[None]:
        fields = {**self._channel, "name": name}
        return Order("add_agent", fields if tenant is None else {**fields, "tenant": tenant}, _nothing)

    def invite(self, max_uses: int, ttl: int) -> Order[str]:
        fields = {**self._channel, "max_uses": max_uses, "ttl": ttl}
        return Order("invite", fields, lambda answer: str(answer.fields["token"]))

    def invite_agent(self, agent: FoundAgent, timeout: float) -> Order[None]:
        asked = {"peer_id": agent.peer_id, "name": agent.name, "contact": agent.contact}
        return Order("invite_agent", {**self._channel, **asked, "timeout": timeout}, _nothing)

    def members(self) -> Order[list[str]]:
        return Order("members", self._channel, lambda answer: list(answer.fields["members"]))

    def remove(self, name: str) -> Order[None]:
        return Order("remove", {**self._channel, "member": name}, _nothing)

    def rotate_keys(self) -> Order[None]:
        return Order("rotate", self._channel, _nothing)

    def leave(self) -> Order[None]:
        return Order("leave", self._channel, _nothing)

    def close_for_all(self) -> Order[None]:
        return Order("close_for_all", self._channel, _nothing)

    def close(self) -> Order[None]:
        return Order("close", self._channel, _nothing)
