"""Skills for the tests of the gateway's plain HTTP, and a reader of its events."""

import asyncio
import collections
import contextlib
import dataclasses
import json
import threading
from collections.abc import AsyncIterator

from harness.node import poll
from harness.package import SOON
from posthouse import Ask, BlockingAgent, Call, HandlerError, Retry

Event = collections.namedtuple("Event", "name data id")


def read_events(lines):
    """Yields each whole event, as a browser does."""
    fields = {}
    for line in lines:
        if line := line.rstrip("\n"):
            name, _, value = line.partition(": ")
            fields[name] = value
        elif "data" in fields:
            yield Event(fields["event"], json.loads(fields["data"]), fields["id"])
            fields = {}


@dataclasses.dataclass
class Tree:
    weight: int
    branches: list["Tree"] = dataclasses.field(default_factory=list)


class Skills:
    def __init__(self):
        self.runs = collections.Counter()
        self.cancelled = set()
        self._gates = {}

    def gate(self, name):
        return self._gates.setdefault(name, threading.Event())

    async def _pass(self, name):
        self.runs[name] += 1
        try:
            await asyncio.to_thread(self.gate(name).wait, 5 * SOON)
        except asyncio.CancelledError:
            self.cancelled.add(name)
            self.gate(name).set()
            raise

    async def echo(self, call):
        return call.input

    async def inspect(self, call):
        return [repr(call.input), call.caller.user, call.traceparent, call.baggage]

    async def weigh(self, call: Call[Tree]) -> Tree:
        """Weighs a tree."""
        return call.input

    async def spell(self, call: Call[str]) -> AsyncIterator[str]:
        for letter in call.input:
            yield letter

    async def fail(self, call):
        raise HandlerError("out of stock", {"left": 0})

    async def gated(self, call):
        await self._pass(call.input)
        return self.runs[call.input]

    async def approve(self, call):
        if call.answer is None:
            yield "before"
            raise Ask("Go on?", bool)
        yield call.answer

    async def stumble(self, call):
        yield call.attempt
        await self._pass(call.input)
        if call.attempt == 1:
            raise Retry(0.01)

    async def bulk(self, call):
        for size in call.input:
            yield bytes(size)

    @contextlib.contextmanager
    def served(self, relay):
        handlers = [self.echo, self.inspect, self.weigh, self.spell, self.fail]
        handlers += [self.gated, self.approve, self.stumble, self.bulk]
        with BlockingAgent(credential=relay.credential("worker", "*")) as agent:
            for handler in handlers:
                agent.skill(handler.__name__)(handler)
            agent.skill("narrow", concurrency=1, max_waiting=1)(self.gated)
            agent.skill("unlisted", listed=False)(self.echo)
            agent.start()
            assert poll(3 * SOON, lambda: len(agent.search()) == len(handlers) + 1), "the skills are not listed"
            yield self
