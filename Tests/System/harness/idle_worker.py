"""A worker for `deployment.Peer` with the skills PREFIX0, PREFIX1 and so on. Its options are `prefix` and `count`."""

import asyncio
import json
import sys
import time

import posthouse


async def main(prefix: str, count: int) -> None:
    async with posthouse.Agent("worker") as agent:

        async def handler(call: posthouse.Call) -> object:
            if call.input != "use the last skill":
                return call.input
            found = await agent.search(f"topic{count - 1}")
            return await agent.call(found[0].name, found[0].name)

        for number in range(count):
            agent.skill(f"{prefix}{number}", description=f"Answers questions about topic{number}.")(handler)
        began = time.monotonic()
        await agent.start()
        with open(sys.argv[2], "a") as journal:
            line = {"event": "serving", "time": time.monotonic(), "seconds": time.monotonic() - began}
            print(json.dumps(line), file=journal)
        await agent.serve()


if __name__ == "__main__":
    asyncio.run(main(**json.loads(sys.argv[3])))
