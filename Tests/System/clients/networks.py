#!/usr/bin/env python3
"""Agents and agentanycastd with dead first addresses, silent name servers, a forward proxy, CA stores, and a change of
the machine's IP address. Needs root: it has network and mount namespaces of its own.
--only PART runs one part. --python PROGRAM runs the agents of the CA checks under another Python, such as conda's.

They are back within a minute of a change of address, and nobody on the network can pose as a node."""

# /// rows
# [networks]
# shows = "names with many addresses, proxies, CA stores, a changed IP address"
# needs = ["root"]
# seconds = 240
# ///

import argparse
import asyncio
import contextlib
import http.server
import os
import pathlib
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from typing import Any
from unittest import mock

import grpc
from agentanycast._generated.agentanycast.v1 import a2a_models_pb2 as models
from agentanycast._generated.agentanycast.v1 import agent_card_pb2 as cards
from agentanycast._generated.agentanycast.v1 import node_service_pb2 as calls
from agentanycast._generated.agentanycast.v1 import registry_service_pb2 as registry
from harness.anycast import Daemon, method
from harness.forward_proxy import ForwardProxy
from harness.network import Net, ip
from harness.node import ROOT, Node, Report, arguments, poll
from harness.p2p_lines import move_out

# The node has an address on each of two links. This machine's address changes on the first.
NODE, STEADY_NODE, OWN, NEXT_OWN, BLACK_HOLE = "10.77.0.1", "10.78.0.1", "10.77.0.2", "10.77.0.3", "2001:db8::9"
HOSTS = f"127.0.0.1 localhost\n{BLACK_HOLE} relay.test web.test\n{NODE} relay.test\n{OWN} web.test\n"
LISTENERS = (
    "--grpc-tls 0.0.0.0:5443 --http-tls 0.0.0.0:8443 --quic 0.0.0.0:5444 --registry 0.0.0.0:50052 --p2p 0.0.0.0:4001"
)
RESERVED = "reachable through a relay"
# Prints the agent's route once that is QUIC, or when it gives up.
QUIC_AGENT = f"""
import sys, time
from posthouse import SkytaleClient
home, name, key = sys.argv[1:]
with SkytaleClient("https://{NODE}:5443", home, name, key, "https://{NODE}:8443") as agent:
    agent.create_channel("acme/team/" + name, timeout=10).send(b"hello", timeout=10)
    end = time.monotonic() + 15
    while not agent.current_relay().startswith("quic") and time.monotonic() < end:
        time.sleep(0.1)
    print(agent.current_relay())
"""


class FarNode(Node):
    def __init__(self, a: argparse.Namespace, far: Net, folder: str) -> None:
        files = ["--cert", f"{folder}/relay.pem", "--key", f"{folder}/relay.key"]
        super().__init__(a.bin, keep=a.keep, extra=[*LISTENERS.split(), "--insecure", *files])
        self.far = far

    def command(self) -> list[str]:
        return self.far.inside(*super().command())


class World(contextlib.ExitStack):
    """A node in another namespace, and this machine's name service."""

    def __init__(self, a: argparse.Namespace, report: Report) -> None:
        super().__init__()
        self.a, self.report, self.agents = a, report, 0
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix="posthouse-networks-"))

    def start(self) -> None:
        far = Net()
        self.callback(far.end)
        for link, own, other in (("moving", OWN, NODE), ("steady", "10.78.0.2", STEADY_NODE)):
            ip(*f"link add {link} up type veth peer name {link} netns {far.holder.pid}".split())
            ip("address", "add", f"{own}/24", "dev", link)
            far.run("ip", "-batch", "-", text=f"address add {other}/24 dev {link}\nlink set {link} up\n")
        # Packets to a neighbour that does not exist leave, and nothing comes back.
        ip(*"address add 2001:db8::2/64 dev moving nodad".split())
        ip(*f"neighbour add {BLACK_HOLE} lladdr 02:00:00:00:00:09 dev moving".split())
        for name, text in (("hosts", HOSTS), ("resolv.conf", "nameserver 127.0.0.53\n")):
            pathlib.Path(self.folder, name).write_text(text)
            subprocess.run(["mount", "--bind", f"{self.folder}/{name}", f"/etc/{name}"], check=True)
        self.make_certificates()
        self.node = self.enter_context(FarNode(self.a, far, self.folder))
        self.key = self.node.create_tenant("acme")
        self.peer = self.node.p2p.rpartition("/")[2]

    def make_certificates(self) -> None:
        """Writes relay.pem, and the CA into the directory `cas`: as a bundle, and under its hash."""
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2"
        names = f"DNS:relay.test,DNS:relay.hidden,IP:{NODE},IP:{STEADY_NODE}"
        for command in (
            "mkdir cas",
            f"{new} -subj /CN=networks -keyout ca.key -out cas/ca-certificates.crt",
            "openssl rehash cas",
            f"{new} -subj /CN=relay -keyout relay.key -out relay.pem -CA cas/ca-certificates.crt -CAkey ca.key"
            f" -addext basicConstraints=CA:FALSE -addext subjectAltName={names}",
        ):
            subprocess.run(command.split(), cwd=self.folder, check=True, capture_output=True)
        self.authority = f"{self.folder}/cas/ca-certificates.crt"

    def agent(self, host: str, variables: dict[str, str] | None = None, **options: bool) -> Any:  # noqa: ANN401
        """Creates an agent. The variables are set only while it is created."""
        from posthouse import SkytaleClient

        self.agents += 1
        name, places = f"agent{self.agents}", {"registry": f"http://{host}:50052", "authority": self.authority}
        with mock.patch.dict(os.environ, variables or {}):
            agent = SkytaleClient(
                f"https://{host}:5443",
                f"{self.folder}/{name}",
                name,
                self.key,
                f"https://{host}:8443",
                **places,
                **options,
            )
        return self.enter_context(agent)

    def sidecar(
        self, variables: dict[str, str] | None = None, net: Net | None = None, **settings: str
    ) -> tuple[Daemon, Callable[..., Any]]:
        """Returns a daemon, and a function that calls it with a method's name and the request's fields."""
        with mock.patch.dict(os.environ, variables or {}):
            daemon = Daemon(self.a.bin, settings, net)
        self.callback(daemon.end)
        channel = self.enter_context(grpc.insecure_channel(daemon.calls, [("grpc.enable_http_proxy", 0)]))
        return daemon, lambda name, timeout=8, **fields: method(channel, name)(
            getattr(calls, name + "Request")(**fields), timeout=timeout, wait_for_ready=True
        )

    def serve(self, server: socketserver.BaseServer) -> None:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.callback(server.shutdown)

    def works(self, what: str, call: Callable[[], object]) -> None:
        said = failure(call)
        self.report.check(what, not said, said)


def failure(call: Callable[[], object]) -> str:
    """Returns the text of the call's error; empty when there is none."""
    from posthouse.errors import SkytaleError

    try:
        call()
    except grpc.RpcError as error:
        return str(error.details())
    except SkytaleError as error:
        return str(error)
    return ""


def use_all_services(agent: Any, name: str) -> None:  # noqa: ANN401
    agent.create_channel(f"acme/team/{name}", timeout=8).send(b"hello", timeout=8)
    agent.register([name], timeout=8)


def send_task(call: Callable[..., Any], url: str) -> str:
    message = models.Message(parts=[models.Part(text_part=models.TextPart(text="hello"))])
    return failure(lambda: call("SendTask", url=url, message=message))


class NoCard(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_error(404)

    def log_message(self, *_: object) -> None:
        pass


def names(world: World) -> None:
    check = world.report.check
    check("control: the dead address comes first", socket.getaddrinfo("relay.test", 1)[0][4][0] == BLACK_HOLE)
    agent = world.agent("Relay.Test.")
    world.works("an agent passes a dead address", lambda: use_all_services(agent, "names"))
    check("also over QUIC", poll(15, lambda: agent.current_relay().startswith("quic://")), agent.current_relay())
    web = http.server.ThreadingHTTPServer((OWN, 0), NoCard)
    world.serve(web)
    for way in ("tcp/4001", "udp/4001/quic-v1"):
        _, call = world.sidecar()
        places = [f"/dns/relay.test/{way}"]
        world.works(f"a sidecar: {way}", lambda c=call, p=places: c("ConnectPeer", peer_id=world.peer, addresses=p))
    said = send_task(call, f"http://web.test:{web.server_port}")
    check("a sidecar: HTTP", not said, said)
    said = send_task(call, "http://unknown.test")
    check("an unknown name is named", "looking up unknown.test" in said, said)


def silent_name_server(world: World) -> None:
    web = http.server.ThreadingHTTPServer(("127.0.0.1", 0), NoCard)
    world.serve(web)
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.53", 53))
        _, call = world.sidecar()
        for way in ("tcp/1", "udp/1/quic-v1"):
            other, _ = world.sidecar()
            failure(lambda o=other, w=way: call("ConnectPeer", 0.3, peer_id=o.id, addresses=[f"/dns/slow.test/{w}"]))
        failure(lambda: call("SendTask", 0.3, url="http://slower.test", message=models.Message(parts=[models.Part()])))
        world.works("a sidecar answers during lookups", lambda: call("GetNodeInfo", 3))
        began = time.monotonic()
        said = send_task(call, f"http://127.0.0.1:{web.server_port}")
        world.report.check("and calls other servers", not said and time.monotonic() - began < 3, said)


def strict_proxy(world: World) -> None:
    """A company's proxy tunnels only to the HTTPS port, so the node's gRPC port is out of reach."""
    from posthouse import Agent

    proxy = ForwardProxy({"relay.hidden": NODE}, only_port="8443")
    world.serve(proxy)

    async def call() -> str:
        options = {"data_dir": f"{world.folder}/strict", "authority": world.authority}
        async with asyncio.timeout(15), Agent("strict", "https://relay.hidden:8443", world.key, **options) as agent:
            agent.skill("shout")(lambda call: call.input.upper())
            await agent.start()
            return await agent.call("shout", "hello")

    with mock.patch.dict(os.environ, {"HTTPS_PROXY": proxy.url, "http_proxy": proxy.url}):
        world.report.check("a call passes a proxy that allows one port", asyncio.run(call()) == "HELLO")
    world.report.check("after the agent has tried gRPC", "relay.hidden:5443" in proxy.asked)


def proxies(world: World) -> None:
    check, proxy = world.report.check, ForwardProxy({"relay.hidden": NODE, "relay.test": NODE})
    world.serve(proxy)
    variables = {"HTTPS_PROXY": proxy.url, "http_proxy": proxy.url}
    hidden, known = world.agent("relay.hidden", variables), world.agent("relay.test", variables)
    world.works("an agent reaches a name that only the proxy knows", lambda: use_all_services(hidden, "hidden"))
    check("relay, token API and registry", {f"relay.hidden:{port}" for port in (5443, 8443, 50052)} <= set(proxy.asked))
    world.works("and one that it could reach itself", lambda: use_all_services(known, "known"))
    check("which stays on TCP", not poll(4, lambda: known.current_relay().startswith("quic://")))
    exempt = world.agent(NODE, variables | {"NO_PROXY": "other.test,10.77.0.0/16"})
    world.works("an exempt agent works", lambda: use_all_services(exempt, "exempt"))
    check("without the proxy", not any(NODE in target for target in proxy.asked))
    wrong = world.agent("relay.hidden", {"http_proxy": f"http://user:mistyped@{proxy.address}"})
    said = failure(lambda: wrong.register(["wrong"], timeout=8))
    check(
        "a refusal has proxy and status, no password",
        proxy.address in said and "407" in said and "mistyped" not in said,
        said,
    )

    daemon, call = world.sidecar(variables, BOOTSTRAP_PEERS=f"/dns/relay.hidden/tcp/4001/p2p/{world.peer}")
    check("a sidecar reaches its relay through the proxy", poll(8, lambda: RESERVED in daemon.log()))
    said = send_task(call, "https://web.hidden")
    check("and asks it for https://", proxy.address in said and "403" in said and "sesame" not in said, said)
    send_task(call, "http://web.hidden")
    check("and for http://", any(target.startswith("http://web.hidden/") for target in proxy.asked))


def authorities(world: World) -> None:
    def route(name: str, variables: dict[str, str], is_installed: bool = False) -> str:
        install = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/ssl/certs && exec "$@"', cas]
        agent = [world.a.python, "-c", QUIC_AGENT, f"{world.folder}/{name}", name, world.key]
        environment = os.environ | variables | {"PYTHONPATH": str(ROOT / "python")}
        done = subprocess.run(
            [*install * is_installed, *agent], env=environment, capture_output=True, text=True, timeout=60
        )
        return done.stdout.strip() or done.stderr[-300:]

    cas = f"{world.folder}/cas"
    # With empty variables libssl finds no CA by itself, like a libssl with a store of its own.
    cases = [
        ("system", {}, True),
        ("empty", {"SSL_CERT_FILE": "", "SSL_CERT_DIR": ""}, True),
        ("file", {"SSL_CERT_FILE": world.authority}, False),
        ("directory", {"SSL_CERT_DIR": f"/nowhere:{cas}"}, False),
    ]
    for name, variables, is_installed in cases:
        said = route(name, variables, is_installed)
        world.report.check(f"the CA is found over TCP and QUIC: {name}", said.startswith("quic://"), said)
    stranger = world.sidecar()[1]
    said = send_task(stranger, f"https://{NODE}:8443")
    world.report.check("an unknown CA is refused", "certificate" in said, said)


def new_address(world: World) -> None:
    def pair(name: str) -> tuple[Any, Any]:
        steady, moving = world.agent(STEADY_NODE, quic=False), world.agent(NODE, quic=False)
        channel = steady.create_channel(f"acme/team/{name}", timeout=30)
        return channel, moving.join_channel(
            f"acme/team/{name}", channel.add_member(moving.generate_key_package(), timeout=30)
        )

    def is_registered(address: str) -> bool:
        request = registry.DiscoverBySkillRequest(skill_id="moving").SerializeToString()
        found = registries.unary_unary("/agentanycast.v1.RegistryService/DiscoverBySkill")(request, timeout=10)
        return f"/ip4/{address}/".encode() in found

    (to_idle, idle), (from_busy, busy) = pair("idle"), pair("busy")
    registries = world.enter_context(grpc.insecure_channel(f"{STEADY_NODE}:50052"))
    daemon, call = world.sidecar(
        LISTEN_ADDRS="/ip4/0.0.0.0/tcp/0",
        REGISTRY_ADDRS=f"{NODE}:50052",
        BOOTSTRAP_PEERS=f"/ip4/{NODE}/tcp/4001/p2p/{world.peer}",
    )
    call("SetAgentCard", card=cards.AgentCard(name="moving", skills=[cards.Skill(id="moving")]))
    # The worker cannot dial this asker: it has to come back by itself.
    worker, work = world.sidecar(net=world.node.far, LISTEN_ADDRS=f"/ip4/{NODE}/tcp/0")
    ask = world.sidecar()[1]
    ask("ConnectPeer", peer_id=worker.id, addresses=[worker.address])
    task = ask("SendTask", peer_id=worker.id, message=models.Message()).task.task_id
    assert poll(10, lambda: not failure(lambda: work("UpdateTaskStatus", task_id=task, status="TASK_STATUS_WORKING")))
    assert poll(10, lambda: ask("GetTask", task_id=task).task.status == models.TASK_STATUS_WORKING)
    to_idle.send(b"before", timeout=30)
    is_ready = poll(20, lambda: is_registered(OWN) and RESERVED in daemon.log())
    world.report.check("before the change all are connected", is_ready and idle.receive(30) == b"before")

    ip("address", "delete", f"{OWN}/24", "dev", "moving")
    ip("address", "add", f"{NEXT_OWN}/24", "dev", "moving")
    began = time.monotonic()
    to_idle.send(b"after", timeout=30)
    work("CompleteTask", task_id=task)
    waiting = {
        "an open task": lambda: ask("GetTask", task_id=task).task.status == models.TASK_STATUS_COMPLETED,
        "an idle reader": lambda: idle.receive(0.1),
        "an agent that keeps posting": lambda: [busy.post(b"more"), from_busy.receive(0.1)][1],
        "the sidecar's registration": lambda: is_registered(NEXT_OWN),
        "the sidecar's relay": lambda: daemon.log().count(RESERVED) > 1,
    }
    while waiting and time.monotonic() - began < 60:
        for what in [what for what, is_back in waiting.items() if is_back()]:
            world.report.number(f"{what} is back after {time.monotonic() - began:.0f} s")
            del waiting[what]
        time.sleep(1)
    world.report.check("all are back within a minute", not waiting, ", ".join(waiting))
    world.works("and so is the token API", lambda: idle.invite(timeout=8))


def main() -> int:
    a, report = arguments(__doc__ or "", only="", python=sys.executable), Report("networks")
    if (status := move_out(report, others=False)) is not None:
        return status
    if os.environ.get("POSTHOUSE_MOUNTS") != "1":
        os.environ["POSTHOUSE_MOUNTS"] = "1"
        os.execvp("unshare", ["unshare", "--mount", sys.executable, "-u", *sys.argv])
    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("SSL_CERT_")]:
        del os.environ[name]
    os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", str(pathlib.Path(a.bin).resolve() / "libposthouse_agent.so"))
    sys.path.insert(0, str(ROOT / "python"))
    with World(a, report) as world:
        world.start()
        for part in (names, silent_name_server, proxies, strict_proxy, authorities, new_address):
            if a.only in ("", part.__name__):
                part(world)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
