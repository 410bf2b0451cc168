"""A worker or a caller of harness/deployment.py. It uses only what version 0.2.0 of the package has.

skill_peer.py ROLE JOURNAL OPTIONS   appends a line of JSON to JOURNAL for each event; OPTIONS is a JSON object"""

import asyncio
import itertools
import json
import os
import signal
import sys
import time
from collections.abc import AsyncIterator
from typing import Any

import posthouse

LANES = 2


def note(event: str, **fields: object) -> None:
    line = {"event": event, "time": time.monotonic(), "pid": os.getpid(), **fields}
    with open(sys.argv[2], "a") as journal:
        journal.write(json.dumps(line) + "\n")


async def work(agent: posthouse.Agent, skills: list[str], crashes_every: int = 0, **terms: Any) -> None:
    """Yields the request's `id`, then this process's. The other fields of a request say how the handler behaves."""

    async def handler(call: posthouse.Call) -> AsyncIterator[object]:
        request = call.input
        note("start", id=request["id"], attempt=call.attempt)
        try:
            if crashes_every and request["id"] % crashes_every == 0:
                os.kill(os.getpid(), signal.SIGKILL)
            await asyncio.sleep(request.get("seconds", 0))
            while request.get("gate") and not os.path.exists(request["gate"]):
                await asyncio.sleep(0.05)
            if request.get("fails"):
                raise ValueError("as requested")
            if request.get("retries") and call.attempt == 1:
                raise posthouse.Retry()
        finally:
            note("end", id=request["id"], attempt=call.attempt)
        yield request["id"]
        yield os.getpid()

    for skill in skills:
        agent.skill(skill, **terms)(handler)
    await agent.start()
    note("serving", version=posthouse.__version__)
    await agent.serve()


async def ask(agent: posthouse.Agent, skills: list[str], stop_file: str) -> None:
    """Makes plain, submitted, retried and failing calls in turn, until the file exists."""
    numbers = itertools.count()

    async def lane(skill: str) -> None:
        for kind in itertools.cycle(("plain", "submitted", "retries", "fails")):
            if os.path.exists(stop_file):
                return
            request = {"id": f"{os.getpid()}-{next(numbers)}", "seconds": 0.05, kind: True}
            key = request["id"] if kind == "submitted" else None
            try:
                if key:
                    await agent.submit(skill, request, key=key)
                echoed, worker = await agent.call(skill, request, key=key, timeout=120)
                is_right = echoed == request["id"] and kind != "fails"
                note("result" if is_right else "wrong", skill=skill, kind=kind, worker=worker)
            except posthouse.SkytaleError as error:
                is_right = error.code == "call_failed" and str(error).endswith("ValueError: as requested")
                note("result" if is_right and kind == "fails" else "wrong", skill=skill, kind=kind, error=str(error))

    await asyncio.gather(*(lane(skill) for skill in skills * LANES))


async def main() -> None:
    role = sys.argv[1]
    # Version 0.2.0 does not read this variable itself.
    async with posthouse.Agent(role, authority=os.environ["POSTHOUSE_AUTHORITY"]) as agent:
        await {"worker": work, "caller": ask}[role](agent, **json.loads(sys.argv[3]))


if __name__ == "__main__":
    asyncio.run(main())
