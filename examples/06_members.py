"""A channel's admin removes a member, which cannot read what is sent afterwards.

Start `posthouse dev`, or set POSTHOUSE_API_KEY to a key of the tenant acme. Then:
python 06_members.py"""

import asyncio

import posthouse


async def main() -> None:
    async with posthouse.Agent("chair") as chair, posthouse.Agent("clerk") as clerk, posthouse.Agent("guest") as guest:
        tenant = chair.credential.tenant if chair.credential else "acme"
        name = f"{tenant}/examples/board"
        channel = await chair.create_channel(name)
        invitation = await channel.invite_verified(role="member", max_uses=2)
        clerk_inbox = await clerk.join_channel(name, invitation)
        guest_inbox = await guest.join_channel(name, invitation)
        print("members:", await channel.members())

        await channel.remove_member("guest")
        await channel.send(b"The budget")
        print("the clerk reads:", await clerk_inbox.receive(timeout=10))
        try:
            await guest_inbox.receive(timeout=10)
        except posthouse.MlsError as error:
            print("the guest gets an error:", error.code)


asyncio.run(main())
