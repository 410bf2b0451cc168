"""A worker or a caller of queue_questions.py, with the arguments of skill_peer.py. Version 0.3.0 can be the caller."""

import asyncio
import json
import sys

import posthouse
from skill_peer import note


async def approve(call):
    request = call.input
    state = f"{request['id']}:" + "s" * request.get("bytes", 2_000)
    if request.get("plain"):
        yield call.can_save
    elif call.answer is None:
        yield "before"
        raise posthouse.Ask(f"may {request['id']} go on?", state=state)
    else:
        yield [call.answer, call.attempt, call.state == state]


async def work(agent, **terms):
    agent.skill("approve", concurrency=1, attempts=1, **terms)(approve)
    await agent.start()
    note("serving")
    await agent.serve()


async def look(agent, key):
    state = (await agent.handle("approve", key).status()).state
    try:
        await agent.call("approve", {"id": "old"}, timeout=60)
    except posthouse.CallError as error:
        note("seen", state=state, error=str(error))


async def main():
    async with posthouse.Agent(sys.argv[1]) as agent:
        await {"worker": work, "caller": look}[sys.argv[1]](agent, **json.loads(sys.argv[3]))


if __name__ == "__main__":
    asyncio.run(main())
