"""Two agents talk in an encrypted channel. A member that restarts gets the messages that it has missed.

Start `posthouse dev`, or set POSTHOUSE_API_KEY to a key of the tenant acme. Then:
python 05_channel.py"""

import asyncio

import posthouse


async def main() -> None:
    async with posthouse.Agent("dispatcher") as dispatcher:
        tenant = dispatcher.credential.tenant if dispatcher.credential else "acme"
        name = f"{tenant}/examples/deliveries"
        channel = await dispatcher.create_channel(name)
        # Pass an invitation on by a way that the relay cannot read.
        invitation = await channel.invite_verified()

        async with posthouse.Agent("courier") as courier:
            inbox = await courier.join_channel(name, invitation)
            await channel.send(b"Collect parcel 1")
            print("the courier reads:", await inbox.receive(timeout=10))

        await channel.send(b"Collect parcel 2")

        # An agent of the same name has the same directory, and so the same keys and channels.
        async with posthouse.Agent("courier") as courier:
            inbox = await courier.open_channel(name)
            print("after a restart:", await inbox.receive(timeout=10))


asyncio.run(main())
