"""Acme's specialist: a city guide. Its name and its relay come from its credential."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass

import posthouse

SIGHTS = {"Vienna": ["Belvedere Palace", "Naschmarkt", "Prater"]}


@dataclass
class Visit:
    city: str


async def main() -> None:
    async with posthouse.Agent() as agent:

        @agent.skill("guide")
        async def guide(call: posthouse.Call[Visit]) -> AsyncIterator[str]:
            """Recommends sights and museums in a city."""
            if call.input.city not in SIGHTS:
                raise posthouse.HandlerError(f"no guide for {call.input.city}")
            for sight in SIGHTS[call.input.city]:
                await asyncio.sleep(0.4)  # Stands in for a language model.
                yield sight

        await agent.serve()


if __name__ == "__main__":
    asyncio.run(main())
