"""A channel with asyncio: an agent answers while others ask, in one thread of yours.

POSTHOUSE_API_KEY=sk_live_... python skytale_asyncio.py"""

import asyncio

from posthouse import SkytaleClient
from posthouse.aio import Channel, Client

ROOM = "acme/examples/asyncio"


async def answer(channel: Channel) -> None:
    async for message in channel:
        if message.sender != "alice":
            continue
        await channel.send(message.upper())


async def main() -> None:
    async with Client(SkytaleClient(identity="alice")) as alice, Client(SkytaleClient(identity="bob")) as bob:
        room = await alice.create_channel(ROOM)
        bobs = await bob.join_with_token(ROOM, await room.invite())
        answering = asyncio.create_task(answer(bobs))
        for text in (b"one", b"two", b"three"):
            await room.send(text)
            reply = await room.receive(timeout=10)
            print(text.decode(), "->", reply.decode() if reply else "no answer")
        # This ends the loop in `answer`. A handler that is cancelled midway would get its message again.
        await bobs.close()
        await answering


asyncio.run(main())
