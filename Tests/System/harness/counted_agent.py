"""A caller or a worker of the skill `echo`, for counts of its work. usage: counted_agent.py caller|worker

The first line of input has the arguments of `Agent`. Each further line is `[method, argument, ...]` of `Commands`, and
gets one line of JSON."""

import asyncio
import json
import os
import sys
from types import FrameType
from typing import Any

from posthouse import Agent, Call

REQUEST = os.urandom(1024)


class Commands:
    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._bytecodes = 0

    async def call(self, in_flight: int, rounds: int) -> None:
        await asyncio.gather(*(self._call_in_turn(rounds) for _ in range(in_flight)))

    async def _call_in_turn(self, count: int) -> None:
        for _ in range(count):
            if await self._agent.call("echo", REQUEST, timeout=900) != REQUEST:
                raise RuntimeError("a call has returned a wrong result")

    async def start_tracing(self) -> None:
        self._bytecodes = 0
        sys.settrace(self._trace)

    async def stop_tracing(self) -> int:
        """Returns the bytecodes that the event loop's thread has run, with those of asyncio."""
        sys.settrace(None)
        return self._bytecodes

    def _trace(self, frame: FrameType, event: str, _: object) -> Any:
        frame.f_trace_opcodes = True
        if event == "opcode":
            self._bytecodes += 1
        return self._trace


async def echo(call: Call) -> object:
    return call.input


async def main(role: str) -> None:
    async with Agent(**json.loads(sys.stdin.readline())) as agent:
        if role == "worker":
            agent.skill("echo", concurrency=128)(echo)
            await agent.start()
        commands = Commands(agent)
        print("null", flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            method, *arguments = json.loads(line)
            print(json.dumps(await getattr(commands, method)(*arguments)), flush=True)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
