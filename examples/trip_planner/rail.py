"""Globex's specialist: a railway timetable. VERSION in the environment names the deployment."""

import asyncio
import os
from collections.abc import AsyncIterator
from dataclasses import dataclass

import posthouse

VERSION = os.environ.get("VERSION", "1")
DEPARTURES = ["06:10", "08:10", "10:10", "12:10", "14:10"]


@dataclass
class Journey:
    city: str


async def main() -> None:
    async with posthouse.Agent() as agent:

        @agent.skill("timetable", version=VERSION)
        async def timetable(call: posthouse.Call[Journey]) -> AsyncIterator[str]:
            """Lists the departures of trains to a city."""
            print(f"(rail worker, version {VERSION}: attempt {call.attempt} for {call.caller.tenant})", flush=True)
            for departure in DEPARTURES:
                await asyncio.sleep(0.8)  # Stands in for a slow booking system.
                yield f"{departure} to {call.input.city}"

        # Without a grace period, SIGTERM interrupts a running call. The default of 10 s would let this one finish.
        await agent.serve(grace=0)


if __name__ == "__main__":
    asyncio.run(main())
