"""A worker of climbing_stop.py. It reserves something, and then calls a child, or asks if it has none.

usage: chain_worker.py JOURNAL SKILL DESCRIPTION [CHILD]   appends a line of JSON to JOURNAL for each effect"""

import asyncio
import json
import sys
from typing import Any

import posthouse


async def main(journal: str, skill: str, description: str, child: str = "") -> None:
    def note(effect: str, call: posthouse.Call[Any]) -> None:
        with open(journal, "a") as file:
            print(json.dumps([skill, effect, call.caller.user, call.state]), file=file)

    async def handle(call: posthouse.Call[Any]) -> object:
        if call.state is None:
            await call.save(call.input)
            note("reserved", call)
        if child:
            return await call.call(child, call.input, name="next", user=call.caller.user)
        if call.answer is None:
            raise posthouse.Ask(f"Pay {call.input}?", bool)
        note(f"paid for {call.answered_by}", call)
        return "paid"

    async with posthouse.Agent() as agent:
        agent.skill(skill, description=description, on_abort=lambda call: note(str(call.abort_code), call))(handle)
        await agent.start()
        print("worker: serving now", file=sys.stderr, flush=True)
        await agent.serve()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
