"""A worker that names its region in each answer: python greeter.py REGION"""

import asyncio
import sys
from pathlib import Path

import posthouse


async def main(region: str) -> None:
    async with posthouse.Agent(credential=Path("greeter.cred")) as agent:

        @agent.skill("greet")
        async def greet(call: posthouse.Call) -> str:
            return f"hello from {region}"

        await agent.start()
        print("serving in", region, flush=True)
        await agent.serve()


asyncio.run(main(sys.argv[1]))
