"""A service that is running when the network fails. It makes a call every second, and prints the answer."""

import asyncio
from pathlib import Path

import posthouse


async def main() -> None:
    async with posthouse.Agent(credential=Path("visitor.cred")) as agent:
        while True:
            print(await agent.call("greet"), flush=True)
            await asyncio.sleep(1)


asyncio.run(main())
