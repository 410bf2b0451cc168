"""A worker of skill_dispatch.py, with the arguments of skill_peer.py. dispatch_worker.mjs is its twin."""

import asyncio
import dataclasses
import json
import random
import sys
import time

import posthouse
from skill_peer import note


@dataclasses.dataclass
class Request:
    id: str
    kind: str = ""
    seconds: float = 0
    provider: int = 0

    def __post_init__(self):
        if self.kind == "slow to load":
            note("load", id=self.id)
            time.sleep(3.5)


@dataclasses.dataclass
class StricterRequest:
    language: str


async def ask_provider(port):
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    status = await reader.read()
    writer.close()
    if status == b"429":
        raise posthouse.Retry(1, counts=False, pause_skill=True)


async def main(skill, flaw="", release="", **terms):
    async def handler(call: posthouse.Call[Request]):
        request = call.input
        note("start", id=request.id, attempt=call.attempt, tenant=call.caller.tenant)
        if flaw == "fails":
            raise KeyError("MODEL_API_KEY")
        if request.kind == "retries" and call.attempt < 3:
            raise posthouse.Retry(0.05)
        if request.provider:
            await ask_provider(request.provider)
        await asyncio.sleep(600 if flaw == "hangs" else request.seconds * random.uniform(0.8, 1.2))
        return call.attempt

    async def stricter(call: posthouse.Call[StricterRequest]):
        return "unreachable"

    async with posthouse.Agent("worker") as agent:
        agent.skill(skill, version=release, **terms)(stricter if flaw == "stricter" else handler)
        await agent.start()
        note("serving")
        await agent.serve(grace=0)


if __name__ == "__main__":
    asyncio.run(main(**json.loads(sys.argv[3])))
