"""A channel's members on Posthouse, with each of the two Python interfaces."""

import asyncio
from typing import Any

from posthouse import Agent, BlockingAgent, Invitation
from workload import MESSAGE, check_message


class Sending:
    """Tasks that each wait for their message in `send`."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self.name = settings["channel"]
        self.window = settings["window"]
        self.run = asyncio.Runner().run
        self.agent = self.run(Agent(**settings["agent"]).open())

    def create(self) -> list[str]:
        self.channel = self.run(self.agent.create_channel(self.name))
        invitation = self.run(self.channel.invite_verified())
        return [invitation.token, invitation.secret]

    def join(self, invitation: list[str]) -> None:
        self.channel = self.run(self.agent.join_channel(self.name, Invitation(*invitation)))

    def send(self, count: int) -> None:
        numbers = iter(range(count))

        async def send_in_turn() -> None:
            for _ in numbers:
                await self.channel.send(MESSAGE)

        async def send_all() -> None:
            await asyncio.gather(*(send_in_turn() for _ in range(self.window)))

        self.run(send_all())

    def read(self, count: int) -> None:
        async def read_all() -> None:
            for _ in range(count):
                check_message(await self.channel.receive(60))

        self.run(read_all())


class Posting:
    """One thread that calls `post`, which has a window of its own."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self.name = settings["channel"]
        self.agent = BlockingAgent(**settings["agent"]).open()

    def create(self) -> list[str]:
        self.channel = self.agent.create_channel(self.name)
        invitation = self.channel.invite_verified()
        return [invitation.token, invitation.secret]

    def join(self, invitation: list[str]) -> None:
        self.channel = self.agent.join_channel(self.name, Invitation(*invitation))

    def send(self, count: int) -> None:
        for _ in range(count):
            self.channel.post(MESSAGE)
        self.channel.flush()

    def read(self, count: int) -> None:
        for _ in range(count):
            check_message(self.channel.receive(60))
