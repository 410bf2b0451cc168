"""A worker or a caller of platforms.py, for any operating system.

bed_peer.py ROLE JOURNAL OPTIONS   appends a line of JSON to JOURNAL for each event; OPTIONS is a JSON object"""

import asyncio
import json
import os
import platform
import sys
import time

import posthouse

# The second text is sent in several pieces.
TEXTS = ["grüß dich 🌍", "large " * 200_000]
SECONDS = 240


def note(event, **fields):
    with open(sys.argv[2], "a") as journal:
        journal.write(json.dumps({"event": event, "time": time.time(), **fields}) + "\n")


async def exists(path):
    while not os.path.exists(path):
        await asyncio.sleep(0.1)


async def work(agent, skill, gate, stop):
    @agent.skill(skill, concurrency=16)
    async def echo(call):
        if call.input == "fail":
            raise ValueError("as requested")
        if call.input == "hold":
            note("holding", call=call.id)
            await exists(gate)
        yield call.input
        yield "end"

    await agent.start()
    note("serving")
    await exists(stop)


async def call_in_every_way(agent, skill):
    for text in TEXTS:
        assert await agent.call(skill, text, timeout=SECONDS) == [text, "end"]
    assert [part async for part in agent.stream(skill, "stream", timeout=SECONDS)] == ["stream", "end"]
    job = await agent.submit(skill, "job")
    assert await job.result(wait=SECONDS) == ["job", "end"]
    [failure] = await asyncio.gather(agent.call(skill, "fail", timeout=SECONDS), return_exceptions=True)
    assert isinstance(failure, posthouse.CallError) and "as requested" in str(failure), failure


async def ask(agent, skill, **_):
    await call_in_every_way(agent, skill)
    note("before")
    assert await agent.call(skill, "hold", timeout=3 * SECONDS) == ["hold", "end"]
    await call_in_every_way(agent, skill)
    note("after")


async def main():
    role = sys.argv[1]
    async with posthouse.Agent() as agent:
        note("open", platform=f"{sys.platform} {platform.machine()}", backend=agent.health.backend)
        await {"worker": work, "caller": ask}[role](agent, **json.loads(sys.argv[3]))


asyncio.run(main())
