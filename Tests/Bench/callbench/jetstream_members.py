"""A channel's members on JetStream: a stream in files, and a durable consumer that acknowledges each message."""

import asyncio
import collections
from typing import Any

from jetstream_client import dial
from workload import MESSAGE, check_message


class Member:
    def __init__(self, settings: dict[str, Any]) -> None:
        self.name = settings["channel"]
        self.window = settings["window"]
        self.replicas = settings["replicas"]
        self.run = asyncio.Runner().run
        self.link = self.run(dial(settings))
        self.streams = self.link.jetstream(timeout=60)

    def create(self) -> None:
        self.run(self.streams.add_stream(name=self.name, storage="file", num_replicas=self.replicas))

    def join(self, _: None) -> None:
        self.subscription = self.run(self.streams.subscribe(self.name, durable="reader", stream=self.name))

    def send(self, count: int) -> None:
        async def send_all() -> None:
            unstored = collections.deque()
            for _ in range(count):
                if len(unstored) == self.window:
                    await unstored.popleft()
                unstored.append(await self.streams.publish_async(self.name, MESSAGE))
            await asyncio.gather(*unstored)

        self.run(send_all())

    def read(self, count: int) -> None:
        async def read_all() -> None:
            messages = self.subscription.messages
            for _ in range(count):
                message = await anext(messages)
                check_message(message.data)
                await message.ack()
            await self.link.flush()

        self.run(read_all())
