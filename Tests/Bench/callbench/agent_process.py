"""A caller or a worker. usage: agent_process.py caller|worker CLIENT_MODULE

The first line of input has the settings. A caller then answers each line `[method, argument, ...]` with one of JSON."""

import asyncio
import importlib
import json
import sys
from time import monotonic as now

from workload import DUE, ECHO, PACED, REQUESTS, TOKENS_A_SECOND, parts_of


def reply(value):
    print(json.dumps(value), flush=True)


def percentiles(times):
    times.sort()
    return {"p50": times[len(times) // 2], "p99": times[len(times) * 99 // 100]}


class Load:
    def __init__(self, caller, client):
        self.client = client
        self.caller = caller
        self.backlog = []

    async def call(self, request):
        """Returns the call's seconds."""
        began = now()
        parts = await self.caller.call(request)
        seconds = now() - began
        if parts != parts_of(request):
            raise RuntimeError("a call has returned a wrong result")
        return seconds

    async def repeat(self, name, in_flight, seconds):
        """Starts calls for so many seconds, at least `in_flight` of them, and waits for all."""
        times = []
        began = now()

        async def call_in_turn():
            while True:
                times.append(await self.call(REQUESTS[name]))
                if now() >= began + seconds:
                    return

        await asyncio.gather(*(call_in_turn() for _ in range(in_flight)))
        rate = len(times) / (now() - began)
        return {"calls": len(times), "rate": rate} | percentiles(times)

    async def visit(self, settings, seconds):
        """Connects, calls and closes, one visit after the other."""
        times = []
        end = now() + seconds
        while not times or now() < end:
            began = now()
            async with self.client.connect(settings) as visitor:
                await Load(visitor, self.client).call(ECHO)
            times.append(now() - began)
        return {"visits": len(times)} | percentiles(times)

    async def read_paced(self, streams, tokens):
        """Reads so many streams side by side, and returns the delays of their tokens."""
        delays = []

        async def read(number):
            # The starts are spread over 21 tokens' time, so the streams are out of step.
            await asyncio.sleep(number / streams * 21 / TOKENS_A_SECOND)
            async for token in self.caller.stream(PACED + b"%d" % tokens):
                delays.append(now() - DUE.unpack(token)[0])

        await asyncio.gather(*map(read, range(streams)))
        if len(delays) != streams * tokens:
            raise RuntimeError(f"{len(delays)} of {streams * tokens} tokens have arrived")
        return percentiles(delays)

    async def enqueue(self, count):
        self.backlog = [asyncio.create_task(self.call(ECHO)) for _ in range(count)]
        # The tasks send their requests first.
        await asyncio.sleep(0)
        await self.caller.flush()

    async def collect(self):
        await asyncio.gather(*self.backlog)
        self.backlog = []


async def run_caller(client, settings):
    began = now()
    async with client.connect(settings) as caller:
        load = Load(caller, client)
        await load.call(REQUESTS[settings["first_request"]])
        reply(now() - began)
        while line := await asyncio.to_thread(sys.stdin.readline):
            method, *arguments = json.loads(line)
            reply(await getattr(load, method)(*arguments))


if __name__ == "__main__":
    client = importlib.import_module(sys.argv[2])
    settings = json.loads(sys.stdin.readline())
    asyncio.run(
        run_caller(client, settings) if sys.argv[1] == "caller" else client.serve(settings, lambda: reply(None))
    )
