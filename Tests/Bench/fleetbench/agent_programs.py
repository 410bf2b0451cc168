"""The agents of the rows. Each generator runs as a `Program`, on either system."""

import asyncio
import random
import struct
from collections.abc import AsyncIterator
from time import monotonic as now
from typing import NamedTuple

from harness.program import in_parallel
from system import Account, Client

SKILL = "s0"
ORDER = struct.Struct("Id")
TOKEN = struct.Struct("d")


class Plan(NamedTuple):
    """What one agent serves."""

    account: Account
    skills: list[str]


def order(tokens: int = 1, pause: float = 0, prompt: bytes = b"") -> bytes:
    return ORDER.pack(tokens, pause) + prompt


async def model(request: bytes) -> AsyncIterator[bytes]:
    """Yields the tokens of an order. Each is the time at which it was due."""
    tokens, pause = ORDER.unpack_from(request)
    due = now()
    for _ in range(tokens):
        if due > now():
            await asyncio.sleep(due - now())
        yield TOKEN.pack(due)
        due += pause


async def expect_tokens(parts: AsyncIterator[bytes], count: int = 1) -> None:
    found = len([part async for part in parts])
    if found != count:
        raise RuntimeError(f"a result has {found} tokens instead of {count}")


async def workers(plans: list[Plan]) -> AsyncIterator[None]:
    """The steps load the client library, start the agents, and close them."""
    await (await plans[0].account.connect()).close()
    yield
    clients = []

    async def start(number: int) -> None:
        client = await plans[number].account.connect()
        clients.append(client)
        await client.serve(plans[number].skills, model)

    await in_parallel(4, start, range(len(plans)))
    yield
    await asyncio.gather(*(client.close() for client in clients))
    yield


async def prober(plans: list[Plan]) -> AsyncIterator[None]:
    """Each step ends once the last skill of each plan has answered."""

    async def probe(client: Client, skill: str) -> None:
        # JetStream can lose a request or a republished result at a restart, so the probe repeats.
        calls: list[asyncio.Task[None]] = []
        while not any(call.done() and not call.exception() for call in calls):
            calls.append(asyncio.create_task(expect_tokens(client.call(skill, order()))))
            await asyncio.wait(calls[-1:], timeout=0.5 * len(calls))
            await asyncio.sleep(0.05)

    probes = [(await plan.account.connect(), plan.skills[-1]) for plan in plans]
    while True:
        await asyncio.gather(*(probe(client, skill) for client, skill in probes))
        yield


async def readers(account: Account, count: int, request: bytes) -> AsyncIterator[int]:
    """The first step connects, and the second starts the calls. Each returns the number of failed calls."""
    client = await account.connect()
    await expect_tokens(client.call(SKILL, order()))
    yield 0
    calls: list[asyncio.Task[None]] = []

    async def read(has_begun: asyncio.Event) -> None:
        try:
            async for _ in client.call(SKILL, request):
                has_begun.set()
        finally:
            has_begun.set()

    async def start(_: int) -> None:
        # The pause puts the streams out of step.
        await asyncio.sleep(random.uniform(0, 0.1))
        has_begun = asyncio.Event()
        calls.append(asyncio.create_task(read(has_begun)))
        await has_begun.wait()

    await in_parallel(100, start, range(count))
    await asyncio.sleep(1)
    while True:
        yield sum(call.done() and bool(call.exception()) for call in calls)


async def submitter(account: Account, count: int, request: bytes) -> AsyncIterator[None]:
    """The first step loads the client library, and the second connects and submits."""
    await (await account.connect()).close()
    yield
    client = await account.connect()
    await in_parallel(256, lambda _: client.submit(SKILL, request), range(count))
    yield


async def fetcher(account: Account, count: int, tokens: int, pause: float) -> AsyncIterator[None]:
    """The first step runs the jobs side by side, and the second fetches one result after the other."""
    client = await account.connect()
    keys = [await client.submit(SKILL, order(tokens, pause)) for _ in range(count)]
    await asyncio.sleep(tokens * pause)
    while True:
        for key in keys:
            await expect_tokens(client.fetch(SKILL, key), tokens)
        yield
