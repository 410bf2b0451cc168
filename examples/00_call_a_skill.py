"""One agent serves a skill, and another calls it. The relay queues the calls, and cannot read them.

Start `posthouse dev`, or set POSTHOUSE_API_KEY. Then:
python 00_call_a_skill.py [serve | call [SKILL]]   # both in one process, or one"""

import asyncio
import sys
from collections.abc import AsyncIterator

import posthouse

GERMAN = {"good": "guten", "morning": "Morgen"}


async def serve() -> None:
    async with posthouse.Agent("translator") as agent:

        @agent.skill("translate")
        async def translate(call: posthouse.Call[str]) -> AsyncIterator[str]:
            """Translates English into German, word by word."""
            for word in call.input.lower().split():
                yield GERMAN.get(word, word)

        await agent.serve()


async def call(skill: str = "translate") -> None:
    async with posthouse.Agent("tourist") as agent:
        words = [word async for word in agent.stream(skill, "Good morning")]
        print("the tourist hears:", *words)


async def both() -> None:
    async with asyncio.TaskGroup() as group:
        worker = group.create_task(serve())
        await call()
        worker.cancel()


asyncio.run({"serve": serve, "call": call, "": both}["".join(sys.argv[1:2])](*sys.argv[2:]))
