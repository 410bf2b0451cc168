#!/usr/bin/env python3
"""Two agents behind a NAT each, and a posthoused that both can reach: they find each other by the hash table, begin
with a circuit and go on directly, over QUIC or TCP. The networks are namespaces of this test, with Linux's masquerade
and a firewall as home routers have them. Needs root and nft."""

# /// rows
# [p2p-nat]
# shows = "agents behind NATs find each other, and a direct way"
# seconds = 60
# ///

import asyncio
import importlib.util
import pathlib
import re
import shutil
import sys

from harness.network import Net, ip
from harness.node import Node as Relay
from harness.node import Report, arguments, poll
from harness.p2p_lines import move_out

if importlib.util.find_spec("agentanycast") is None:
    sys.exit("agentanycast is not installed (ops/dev/setup)")

import agentanycast as aa  # noqa: E402
from agentanycast import AgentCard, Artifact, Message, Node, Part, Skill  # noqa: E402
from agentanycast._generated.agentanycast.v1 import common_pb2 as common  # noqa: E402
from agentanycast._generated.agentanycast.v1 import node_service_pb2 as calls  # noqa: E402
from harness.anycast import Daemon  # noqa: E402

# What comes from outside passes only as an answer.
ROUTER = """
table ip house {
  chain leaving { type nat hook postrouting priority 100; oifname "wan" masquerade; }
  chain own { type filter hook input priority 0; iifname "wan" ct state new drop; }
  chain others { type filter hook forward priority 0; iifname "wan" ct state new drop; }
}
"""


def home(number: int, outside: str) -> list[Net]:
    """A router with the address `outside`.2, and a machine behind it; every home has the same addresses inside."""
    router, machine = Net(), Net()
    ip("link", "add", f"up{number}", "type", "veth", "peer", "name", "wan", "netns", str(router.holder.pid))
    ip("address", "add", f"{outside}.1/24", "dev", f"up{number}")
    ip("link", "set", f"up{number}", "up")
    router.run("ip", "link", "add", "lan", "type", "veth", "peer", "name", "eth", "netns", str(machine.holder.pid))
    for net, link, address, way in (
        (router, "wan", f"{outside}.2/24", f"{outside}.1"),
        (router, "lan", "192.168.1.1/24", ""),
        (machine, "eth", "192.168.1.2/24", "192.168.1.1"),
    ):
        net.run("ip", "address", "add", address, "dev", link)
        net.run("ip", "link", "set", link, "up")
        if way:
            net.run("ip", "route", "add", "default", "via", way)
    router.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
    router.run("nft", "-f", "-", text=ROUTER)
    return [machine, router]


def start_daemon(programs: str, net: Net, relay: str, quic: bool) -> Daemon:
    settings = {
        "LISTEN_ADDRS": "/ip4/0.0.0.0/tcp/0,/ip4/0.0.0.0/udp/0/quic-v1",
        "BOOTSTRAP_PEERS": relay,
        "ENABLE_QUIC": str(quic).lower(),
        "ENABLE_DHT": "true",
        "LOG_LEVEL": "debug",
    }
    daemon = Daemon(programs, settings, net)
    assert daemon.serves(), daemon.log()
    return daemon


async def ask(client: Node, server: Node) -> str:
    task = await client.send_task(Message(role="user", parts=[Part(text="hello")]), peer_id=server.peer_id)
    done = await task.wait(timeout=10)
    return done.artifacts[0].parts[0].text or ""


async def direct(client: Node, server: Node) -> bool:
    """Whether there is a way to the other agent without the relay."""
    there = await client._grpc._stub.ListPeers(calls.ListPeersRequest())
    return any(
        peer.peer_id == server.peer_id and peer.connection_type == common.CONNECTION_TYPE_DIRECT for peer in there.peers
    )


async def meet(report: Report, name: str, relay: Relay, one: Daemon, other: Daemon) -> None:
    card = AgentCard(name="server", skills=[Skill(id="echo", description="echoes")])
    server = Node(card=card, daemon_addr=one.calls)
    client = Node(card=AgentCard(name="client"), daemon_addr=other.calls)
    async with server, client:

        @server.on_task
        async def echo(task: aa.IncomingTask) -> None:
            await task.complete(artifacts=[Artifact(name="echo", parts=task.messages[0].parts)])

        serving = asyncio.create_task(server.serve_forever())
        found: list[str] = []
        for _ in range(50):
            if found := [agent["peer_id"] for agent in await client.discover("echo")]:
                break
            await asyncio.sleep(0.2)
        report.check(f"{name}: the hash table leads to an agent behind a NAT", found == [server.peer_id], found)
        # The metrics are a second old.
        circuits = poll(5, lambda: re.search(r"^posthouse_p2p_circuits_total [1-9].*", relay.metrics(), re.MULTILINE))
        report.check(f"{name}: it is reached by a circuit first", circuits, circuits and circuits[0])
        report.check(f"{name}: and answers", (got := await ask(client, server)) == "hello", got)
        for _ in range(75):
            if is_direct := await direct(client, server):
                break
            await asyncio.sleep(0.2)
        report.check(f"{name}: then there is a direct connection", is_direct)
        relay.terminate()
        report.check(f"{name}: which lasts without the relay", (got := await ask(client, server)) == "hello", got)
        serving.cancel()


def main() -> int:
    a = arguments(__doc__)
    report = Report("agents behind NATs")
    if shutil.which("nft") is None:
        return report.absent("there is no program nft")
    if (status := move_out(report, others=False)) is not None:
        return status
    pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    homes = [home(1, "198.51.100"), home(2, "203.0.113")]
    for name in ("QUIC", "TCP"):
        with Relay(a.bin, extra=["--p2p", "198.51.100.1:0"]) as relay:
            daemons = [start_daemon(a.bin, net[0], relay.p2p, quic=name == "QUIC") for net in homes]
            asyncio.run(meet(report, name, relay, daemons[0], daemons[1]))
            for number, daemon in enumerate(daemons):
                if report.failures and a.keep:
                    shutil.copy(f"{daemon.home}/log", f"/tmp/p2p-nat-{name}-{number}.log")
                daemon.end()
    for net in [*homes[0], *homes[1]]:
        net.end()
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
