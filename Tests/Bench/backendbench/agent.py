"""A caller and worker in one process. For each line ``CALLS IN_FLIGHT BYTES`` it prints the CPU seconds of a call."""

import asyncio
import os
import sys
import time
from collections.abc import Iterator

import posthouse

SKILL = f"echo-{os.getpid()}"


async def echo(call: posthouse.Call) -> object:
    return call.input


async def call_all(agent: posthouse.Agent, request: bytes, numbers: Iterator[int]) -> None:
    for _ in numbers:
        if await agent.call(SKILL, request) != request:
            raise SystemExit("a result differs from its request")


async def main() -> None:
    async with posthouse.Agent() as agent:
        agent.skill(SKILL, concurrency=64)(echo)
        await agent.start()
        await agent.call(SKILL, b"")
        print(agent.health.backend, flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            calls, in_flight, size = map(int, line.split())
            request = os.urandom(size)
            numbers = iter(range(calls))
            began = time.process_time()
            await asyncio.gather(*(call_all(agent, request, numbers) for _ in range(in_flight)))
            print((time.process_time() - began) / calls, flush=True)


asyncio.run(main())
