#!/usr/bin/env python3
"""After a restore of the relay, a bridge's backend knows that a request is a repetition."""

# /// rows
# [restored-bridges]
# shows = "the bridges of MCP and A2A mark what a restore repeats"
# seconds = 240
# ///

import argparse
import asyncio
import collections
import json
import logging
import sys

from harness.deployment import until
from harness.fixed_node import FixedNode, outcome, restore
from harness.node import Report, arguments

# isort: split
from posthouse.integrations._bridge.client import Errand
from posthouse.integrations._bridge.link import Link
from posthouse.integrations._bridge.server import Backend, Kind, bridge_handler


class Recorder(Backend):
    """Notes `is_repeat` for each run of a request. The first run never ends."""

    def __init__(self) -> None:
        self.runs = collections.defaultdict(list)

    def kind(self, request):
        return Kind.WORK

    async def answer(self, request):
        runs = self.runs[request.body["name"]]
        runs.append(request.is_repeat)
        if len(runs) == 1:
            await asyncio.Event().wait()
        yield {"done": True}


async def check(a: argparse.Namespace, r: Report, node: FixedNode) -> None:
    async def serve(agent, skill):
        agent.skill(skill)(bridge_handler(lambda: backend))
        await agent.start()

    def begin(name, skill):
        async def ask():
            return [part async for part in Errand(Link(caller, skill), 80).ask({"name": name})]

        asked[name] = asyncio.create_task(outcome(ask()))

    key = node.create_tenant("acme")
    backend = Recorder()
    asked = {}
    async with node.agent("staying", key) as staying:
        await serve(staying, "stays")
    async with (
        node.agent("caller", key) as caller,
        node.agent("staying", key) as staying,
        node.agent("leaving", key) as leaving,
    ):
        await serve(leaving, "moves")
        begin("a request that waits in the backup", "stays")
        await until(
            lambda: json.loads(node.posthouse("queue", "show", "acme/stays", "-o", "json").stdout)["waiting"], 30
        )
        node.posthouse("backup", "create", f"{node.home}/backup")
        await serve(staying, "stays")
        begin("a later request at the same replica", "stays")
        begin("a later request at another replica", "moves")
        name = "a request without an envelope"
        asked[name] = asyncio.create_task(outcome(caller.call("stays", {"name": name})))
        await until(lambda: len(backend.runs) == len(asked), 30)
        # The answers follow the relay's confirmations of the calls.
        for skill in ("stays", "moves"):
            await caller.handle(skill, "none").status()

        node.kill9()
        await leaving.close(0)
        restore(a, f"{node.home}/backup", node.data)
        await asyncio.to_thread(node.start)
        async with node.agent("leaving", key) as successor:
            await serve(successor, "moves")
            for name, result in asked.items():
                found = (await result, backend.runs[name])
                r.check(f"{name} is marked as a repetition", found == ([{"done": True}], [False, True]), found)


def main() -> int:
    logging.getLogger().addHandler(logging.NullHandler())
    a = arguments(__doc__)
    r = Report("bridges after a restore")
    with FixedNode(a.bin, keep=a.keep) as node:
        asyncio.run(check(a, r, node))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
