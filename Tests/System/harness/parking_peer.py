"""A worker or a caller of parked_versions.py, with the arguments of skill_peer.py.

Only the options `child` and `has_hook` require a later version than 0.4.0."""

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from typing import Any

import posthouse
from skill_peer import note


async def work(agent: posthouse.Agent, skill: str, child: str = "", has_hook: bool = False) -> None:
    async def approve(call: posthouse.Call[Any]) -> AsyncIterator[object]:
        note("start", request=call.input)
        if child:
            yield await call.call(child, call.input, name="child")
        elif call.answer is None:
            yield "before"
            raise posthouse.Ask(call.input, state=call.id)
        else:
            yield {"answer": call.answer, "ids": [call.state, call.id], "user": call.caller.user}

    hooks: dict[str, Any] = {"on_abort": lambda call: note("abort", id=call.id)} if has_hook else {}
    agent.skill(skill, attempts=1, **hooks)(approve)
    await agent.start()
    note("serving", version=posthouse.__version__)
    await agent.serve()


async def ask(agent: posthouse.Agent, parks: list[list[str]], answers: list[list[str]]) -> None:
    """Each job is a skill and a key. The key is also the job's request, its question and its answer."""
    for skill, key in parks:
        job = await agent.submit(skill, key, key=key)
        await job.question(60)
        note("parked", key=key, id=job.id)
    for skill, key in answers:
        result = await agent.handle(skill, key).result(60, on_question=lambda question: question.value)
        note("result", key=key, result=result)


async def main() -> None:
    async with posthouse.Agent(sys.argv[1]) as agent:
        await (work if sys.argv[1] == "worker" else ask)(agent, **json.loads(sys.argv[3]))


if __name__ == "__main__":
    asyncio.run(main())
