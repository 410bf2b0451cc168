"""The time that the gateway adds to a call, and the cost of its open streams: `ops/dev/bench gateway`.

--calls N    calls of each kind, made in turn
--streams N  streams that one process holds open"""

import asyncio
import json
import pathlib
import re
import resource
import statistics
import subprocess
import sys
import time
import uuid

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "System"))

from harness.gateway import Gateway, token_of  # noqa: E402
from harness.node import _die_with_parent, poll  # noqa: E402
from harness.package import use_package  # noqa: E402

ARGUMENTS = use_package(__doc__, calls="1000", streams="1000")

from posthouse import Agent  # noqa: E402
from posthouse.testing import Relay  # noqa: E402

WORKER = """
import asyncio, sys, posthouse
async def main():
    released = asyncio.Event()
    async with posthouse.Agent(credential=input()) as agent:
        @agent.skill("echo")
        async def echo(call):
            if call.input == "release":
                released.set()
            return call.input
        @agent.skill("hold", concurrency=int(sys.argv[1]))
        async def hold(call):
            yield "first"
            await released.wait()
            yield "last"
        await agent.serve()
asyncio.run(main())
"""
REQUEST = {"text": "a" * 100}
# A worker has at most so many slots. The streams beyond them wait for their first part.
MOST_SLOTS = 4_096


class Connection:
    """A minimal client, as a library's own time would count as the gateway's."""

    async def open(self, gateway):
        self._address = gateway.address
        self.reader, self._writer = await asyncio.open_connection(*gateway.address.split(":"))
        return self

    async def post(self, path, value, more):
        body = json.dumps(value)
        head = f"POST {path} HTTP/1.1\r\nHost: {self._address}\r\nAuthorization: Bearer {token_of('alice')}\r\n"
        self._writer.write(
            f"{head}Content-Type: application/json\r\nContent-Length: {len(body)}\r\n{more}\r\n{body}".encode()
        )
        response = await self.reader.readuntil(b"\r\n\r\n")
        assert response.startswith(b"HTTP/1.1 200"), response
        return response

    async def call(self, more=""):
        length = re.search(rb"content-length: (\d+)", await self.post("/skills/acme/echo", REQUEST, more))[1]
        return json.loads(await self.reader.readexactly(int(length)))


async def compare(title, direct, through):
    times = {direct: [], through: []}
    for _ in range(int(ARGUMENTS.calls)):
        for call, taken in times.items():
            began = time.perf_counter()
            assert await call() == REQUEST
            taken.append(1000 * (time.perf_counter() - began))
    sdk, gateway = map(statistics.median, times.values())
    print(f"{title}: median {sdk:.2f} ms with the SDK, {gateway:.2f} ms by HTTP, {gateway - sdk:.2f} ms added")


def memory_mib(gateway):
    return int(re.search(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{gateway.process.pid}/status").read_text())[1]) >> 10


async def measure(agent, gateway, count):
    web = await Connection().open(gateway)
    await compare("a call", lambda: agent.call("echo", REQUEST), web.call)
    await compare(
        "a call with a key",
        lambda: agent.call("echo", REQUEST, key=uuid.uuid4().hex),
        lambda: web.call(f"Idempotency-Key: {uuid.uuid4()}\r\n"),
    )
    turns = asyncio.Semaphore(100)

    async def open_stream():
        async with turns:
            stream = await Connection().open(gateway)
            await stream.post("/skills/acme/hold", None, "Accept: text/event-stream\r\n")
            await stream.reader.readuntil(b'"first"' if count <= MOST_SLOTS else b"event: job")
            return stream

    before = memory_mib(gateway)
    began = time.monotonic()
    streams = await asyncio.gather(*(open_stream() for _ in range(count)))
    print(f"{count} streams open in {time.monotonic() - began:.1f} s: from {before} to {memory_mib(gateway)} MiB")
    await compare("a call beside them", lambda: agent.call("echo", REQUEST), web.call)
    began = time.monotonic()
    await agent.call("echo", "release")
    for stream in streams:
        assert b'"last"' in await stream.reader.readuntil(b"event: done")
    print(f"all streams have their last part after {time.monotonic() - began:.1f} s")


async def main():
    count = int(ARGUMENTS.streams)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    options = ["--skill", "*", "--user-rate", "1000000"]
    options += ["--user-requests", str(2 * count), "--max-connections", str(3 * count)] if count > 1_000 else []
    with Relay() as relay, Gateway(relay.credential("gateway"), *options) as gateway:
        line = [sys.executable, "-c", WORKER, str(min(count, MOST_SLOTS))]
        worker = subprocess.Popen(line, stdin=subprocess.PIPE, text=True, preexec_fn=_die_with_parent)
        gateway.callback(worker.kill)
        print(relay.credential("worker", "*"), file=worker.stdin, flush=True)
        web = gateway.client()
        poll(60, lambda: len(web.get("/skills").json()["skills"]) == 2)
        async with Agent(credential=relay.credential("caller")) as agent:
            await measure(agent, gateway, count)


asyncio.run(main())
