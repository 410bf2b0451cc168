"""Posthouse's side: a node with two loops, and agents with a credential."""

import contextlib
import dataclasses
import pathlib
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any

from harness.relay import Relay, Tenant
from harness.usage import Usage
from system import CALL_SECONDS, CONCURRENCY, Account, Client, Handler, System

if TYPE_CHECKING:
    from posthouse import Agent


@dataclasses.dataclass
class PosthouseClient:
    agent: "Agent"

    async def serve(self, skills: list[str], handler: Handler) -> None:
        async def answer(call: Any) -> Any:
            async for part in handler(call.input):
                yield part

        for skill in skills:
            self.agent.skill(skill, concurrency=CONCURRENCY, description=f"Answers questions about {skill}.")(answer)
        await self.agent.start()

    def call(self, skill: str, request: bytes) -> AsyncIterator[bytes]:
        return self.agent.stream(skill, request, timeout=CALL_SECONDS)

    async def submit(self, skill: str, request: bytes) -> str:
        return (await self.agent.submit(skill, request)).key

    def fetch(self, skill: str, key: str) -> AsyncIterator[bytes]:
        return self.agent.handle(skill, key).stream()

    async def close(self) -> None:
        await self.agent.close()


@dataclasses.dataclass
class PosthouseAccount:
    tenant: Tenant

    async def connect(self) -> Client:
        return PosthouseClient(await self.tenant.agent("bench", 0).open())


class Posthouse(System):
    def __init__(self, programs: pathlib.Path, settings: list[str], stack: contextlib.ExitStack) -> None:
        super().__init__(stack)
        self._relay = Relay(stack, str(programs), 1, settings=["loops=2", *settings])

    def create_account(self, name: str) -> Account:
        return PosthouseAccount(self._relay.create_tenant(name))

    def restart(self) -> None:
        self._relay.nodes["n1"].kill9()
        self._relay.nodes["n1"].start()

    def usage(self) -> Usage:
        return self._relay.usage()
