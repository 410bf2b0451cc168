#!/usr/bin/env python3
"""Three regions of one node each, which listen on 0.0.0.0. Agents take the nearest of their addresses, stay there while
another region is down, and take sign-in and the registry along when their own node dies. Needs root."""

# /// rows
# [agent-regions]
# shows = "agents stay near, and take sign-in and the registry along"
# needs = ["root"]
# cores = 1
# seconds = 360
# ///

import asyncio
import contextlib
import functools
import json
import sys
import time
from collections.abc import Awaitable, Callable

from harness.cluster import EMBEDDED, Cluster
from harness.cluster_node import ClusterNode
from harness.network import enter_own_network, ip
from harness.node import Node, Report, arguments, poll
from harness.source_sdk import Agent, Call

PORTS = {"eu": 21000, "us": 21010, "ap": 21020}
GRPC, HTTP, REGISTRY, DELAYED = range(4)
ONE_WAY_SECONDS = 0.1


def address(region: str, service: int) -> str:
    return f"127.0.0.1:{PORTS[region] + service}"


def settings_of(region: str) -> list[str]:
    """Agents are in eu. They reach the gRPC ports of the other regions through a delay."""
    listeners = {"grpc": GRPC, "http": HTTP, "registry.listen": REGISTRY}
    settings = [f"{key}=0.0.0.0:{PORTS[region] + service}" for key, service in listeners.items()]
    delayed = "" if region == "eu" else address(region, DELAYED)
    return [*settings, "insecure=true", f"cluster.region={region}", f"public.grpc={delayed}"]


async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    def write(data: bytes) -> None:
        if not writer.is_closing():
            writer.write(data)

    loop = asyncio.get_running_loop()
    with contextlib.suppress(OSError):
        while data := await reader.read(1 << 16):
            loop.call_later(ONE_WAY_SECONDS, write, data)
    loop.call_later(ONE_WAY_SECONDS, writer.close)


async def delay(region: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
        node_reader, node_writer = await asyncio.open_connection("127.0.0.1", PORTS[region])
        await asyncio.gather(carry(reader, node_writer), carry(node_reader, writer))


async def becomes(seconds: float, condition: Callable[[], Awaitable[object]]) -> bool:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if await condition():
            return True
        await asyncio.sleep(0.2)
    return False


async def echo(call: Call) -> str:
    return str(call.input)


async def is_in(region: str, agent: Agent) -> bool:
    relay = await agent._core.requests.current_relay().run_async()
    return bool(relay == "http://" + address(region, GRPC if region == "eu" else DELAYED))


def make_agent(nodes: Cluster, name: str, key: str, *regions: str) -> Agent:
    urls = ",".join("http://" + address(region, HTTP) for region in regions)
    return Agent(name, urls, key, data_dir=nodes.home / name)


async def succeeds(work: Awaitable[object]) -> bool:
    (outcome,) = await asyncio.gather(work, return_exceptions=True)
    return not isinstance(outcome, Exception)


async def scenario(r: Report, nodes: Cluster, key: str) -> None:
    for region in ("us", "ap"):
        await asyncio.start_server(functools.partial(delay, region), "127.0.0.1", PORTS[region] + DELAYED)
    async with make_agent(nodes, "worker", key, "eu") as worker, make_agent(nodes, "caller", key, "us", "eu") as caller:
        worker.skill("echo")(echo)
        await worker.start()
        await caller.call("echo", "hello", timeout=60)
        r.check("an agent takes the nearest of its addresses", await becomes(20, lambda: is_in("eu", caller)))

        nodes.nodes["ap"].kill9()
        waiting = asyncio.create_task(succeeds(worker.call("globex/far", "hello", timeout=15)))
        has_moved = await becomes(15, lambda: is_in("us", worker))
        r.check("a skill in a dead region moves no agent", not await waiting and not has_moved)
        await asyncio.to_thread(nodes.nodes["ap"].start)

        nodes.nodes["eu"].kill9()
        has_answer = await succeeds(caller.call("echo", "hello", timeout=40))
        r.check("a worker with one address fails over", has_answer)
        r.check("the token API follows it", await succeeds(worker.create_channel("acme/team/room", timeout=20)))

        async def is_registered() -> bool:
            return any(found.peer_id for found in await worker.discover("late", timeout=20))

        async with make_agent(nodes, "late", key, "us") as late:
            late.skill("late")(echo)
            await late.start()
            r.check("the registry follows it", has_answer and await becomes(20, is_registered))


def hosts(node: Node, key: str) -> set[str]:
    relays = node.get("/v1/relays", key)[1]["relays"]
    return {relay[service].rpartition(":")[0] for relay in relays for service in ("grpc", "http", "registry")}


def create_tenant(nodes: Cluster, name: str, region: str) -> str:
    """Returns its key. A cluster that has just formed may refuse at first."""

    def attempt() -> str:
        done = nodes.run("us", "tenant", "create", name, "--region", region, "-o", "json")
        print(done.stderr, end="", file=sys.stderr)
        return "" if done.returncode else done.stdout

    return str(json.loads(poll(60, attempt, 1))["api_key"])


def main() -> int:
    a = arguments(__doc__ or "")
    r = Report("agent-regions")
    if reason := enter_own_network():
        return r.skip(f"NOT RUN: {reason}")
    ip("link", "set", "lo", "up")
    lone = ClusterNode(a.bin, "lone")
    lone.configure(*settings_of("eu"))
    with lone:
        lone.http = address("eu", HTTP)
        listed = hosts(lone, lone.create_tenant("acme"))
        r.check("a node outside a cluster lists the host at which it was asked", listed == {"127.0.0.1"}, listed)
    with Cluster(a, r, EMBEDDED, "loops=1", nodes=0, own_ca=True) as nodes:
        for region in ("us", "eu", "ap"):
            nodes.add(region, *settings_of(region)).http = address(region, HTTP)

        def is_settled() -> bool:
            ring = nodes.json("us", "ring", "show")
            return sum(node["slots"] > 0 for node in ring["nodes"]) == 3 and not ring["moving"]

        nodes.expect("three nodes share the ring", is_settled, 180)
        key = create_tenant(nodes, "acme", "us")
        create_tenant(nodes, "globex", "ap")
        listed = hosts(nodes.nodes["us"], key)
        r.check("a cluster lists the hosts of its cluster addresses", listed == {"127.0.0.1"}, listed)
        asyncio.run(scenario(r, nodes, key))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
