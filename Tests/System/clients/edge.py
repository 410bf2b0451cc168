#!/usr/bin/env python3
"""`Agent` with nothing but a credential, at the edge listener and behind the proxies of docs/operating/proxies.md.
The listener has nothing for operators.

--counts proof leaves a worker idle for longer than the proxies' default time limits."""

# /// rows
# [edge]
# shows = "Agent with one URL: at the edge listener, and behind the manual's proxies"
# pages = true
# seconds = 300
# full = 500
# ///

import concurrent.futures
import http.client
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator

import grpc
import h2.connection
import h2.events
from harness.api_proxy import Tap
from harness.certificates import certificates
from harness.credentials import Root
from harness.node import Node, poll
from harness.package import SOON, Case, run_cases, use_package
from harness.proxy import EDGE, Proxy, reserved_address, shown, started
from harness.slim_wire import data

ARGUMENTS = use_package(__doc__)

from posthouse import BlockingAgent, Call  # noqa: E402

# Longer than a lease, and than HAProxy's limit for a request.
IDLE_SECONDS = 70 if ARGUMENTS.counts == "proof" else 12


class Site:
    """A node as the manual sets it up, with the tenant acme."""

    def __init__(self, case: Case, *options: str) -> None:
        self.case = case
        self.home = pathlib.Path(case.enter_context(tempfile.TemporaryDirectory()))
        self.authority, certificate, key = certificates(str(self.home))
        self.pem = self.home / "proxy.pem"
        self.pem.write_text(pathlib.Path(certificate).read_text() + pathlib.Path(key).read_text())
        extra = [*(options or EDGE), "--registry", "127.0.0.1:0", "--cert", certificate, "--key", key]
        self.node = case.enter_context(Node(ARGUMENTS.bin, config=shown("node"), extra=extra))
        self.key = self.node.create_tenant("acme")

    def key_file(self) -> str:
        file = self.home / "key"
        file.touch(0o600)
        file.write_text(self.key)
        return str(file)

    def path(self, url: str, *options: str) -> tuple[int, dict[str, str]]:
        """Returns the exit code of `posthouse path`, and the result of each probe."""
        line = [self.node.programs / "posthouse", "path", url, "--idle", "0", "-o", "json", *options]
        done = subprocess.run(line, capture_output=True, text=True, timeout=120)
        if not done.stdout:
            raise RuntimeError(done.stderr)
        return done.returncode, {
            one["probe"]: one["result"] for one in json.loads(done.stdout)["addresses"][0]["probes"]
        }


class Pair:
    """A worker and a caller whose credentials name one URL."""

    def __init__(self, site: Site, address: str) -> None:
        self.site = site
        self.url = f"https://{address}"
        self.root = Root(ARGUMENTS.bin, site.home, site.node.admin, self.url)
        self.worker = self.agent("worker", "--serve", "*")
        self.caller = self.agent("caller")
        self.proceed = threading.Semaphore(0)
        site.case.callback(self.proceed.release, 3)

        def steps(call: Call) -> Iterator[str]:
            yield "first"
            yield "second" if self.proceed.acquire(timeout=3 * SOON) else "late"

        self.worker.skill("echo", description="Repeats marmots.")(lambda call: call.input)
        self.worker.skill("steps")(steps)
        self.worker.start()

    def credential(self, name: str, *options: str) -> str:
        return self.root.create(name, "--ca", self.site.authority, *options)

    def agent(self, name: str, *options: str) -> BlockingAgent:
        credential = self.credential(name, *options)
        agent = BlockingAgent(credential=credential, data_dir=self.site.home / name, registration="open")
        return self.site.case.enter_context(agent)

    def same(self, what: str, found: object, wanted: object) -> None:
        self.site.case.same(f"{self.site.case.name}: {what}", found, wanted)

    def echoes(self, what: str, request: str | bytes = "hello") -> None:
        self.same(what, self.caller.call("echo", request, timeout=3 * SOON) == request, True)

    def works(self) -> None:
        self.echoes("a call")
        self.echoes("a payload of 10 MiB", os.urandom(10 << 20))
        parts = iter(self.caller.stream("steps", timeout=SOON))
        first = next(parts)
        self.proceed.release()
        self.same("a stream's parts come one by one", [first, *parts], ["first", "second"])
        self.same("a search", poll(SOON, lambda: [one.name for one in self.caller.search("marmot")]), ["acme/echo"])
        listed = poll(SOON, lambda: any(one.peer_id for one in self.caller.discover("echo")))
        self.same("the registry", listed, True)
        own = self.worker.create_channel("acme/edge/room", SOON)
        joined = self.caller.join_channel(own.name, own.invite_verified())
        own.send(b"hello", SOON)
        self.same("an invitation and a channel", joined.receive(SOON), b"hello")
        # The silence is what is tested.
        time.sleep(IDLE_SECONDS)
        self.echoes("an idle worker")
        self.same("no connection was lost", self.site.case.log.has(self.url.removeprefix("https://")), False)
        self.same("the worker uses its URL", self.site.case.log.has(f"worker: connected to {self.url}", 0), True)

    def outlasts_reloads(self, proxy: Proxy) -> None:
        for cuts in (False, True):
            parts = iter(self.caller.stream("steps", timeout=3 * SOON))
            first = next(parts)
            old = proxy.reload()
            if cuts:
                proxy.stop_workers(old)
            self.echoes(f"a call after a reload ({cuts=})")
            self.proceed.release(1 + cuts)
            self.same(f"a running call outlasts it ({cuts=})", [first, *parts], ["first", "second"])

    def passes_path(self) -> None:
        file = self.root.save(self.credential("probe", "--serve", "posthouse-path-*"))
        code, probes = self.site.path(self.url, "--credential-file", file)
        self.same("path makes a call", (code, probes.get("call"), probes.get("search")), (0, "ok", "ok"))
        self.same("WebSocket passes too", probes.get("websocket"), "ok")

        def is_clean() -> bool:
            return all(
                "posthouse-path" not in self.site.node.posthouse(kind, "ls", "-o", "json").stdout
                for kind in ("queue", "registry")
            )

        self.same("and leaves no queue or registration", poll(SOON, is_clean, 0.5), True)


def behind_proxy(case: Case) -> None:
    site = Site(case)
    proxy = case.enter_context(started(case.name, site.node, str(site.pem)))
    pair = Pair(site, proxy.web)
    pair.works()
    pair.outlasts_reloads(proxy)
    pair.passes_path()


def haproxy(case: Case) -> None:
    behind_proxy(case)


def nginx(case: Case) -> None:
    behind_proxy(case)


def direct(case: Case) -> None:
    address = case.enter_context(reserved_address())
    site = Site(case, "--edge", "off", "--edge-tls", address)
    pair = Pair(site, address)
    pair.works()
    case.same("the node drains its edge listener", site.node.terminate(), 0)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        call = pool.submit(pair.echoes, "a call outlasts the node's restart")
        site.node.start()
        call.result()
    pair.passes_path()
    code, probes = site.path(pair.url, "--credential-file", pair.root.save(pair.credential("plain")))
    case.same("path skips the call of a mere caller", (code, probes["call"], probes["search"]), (0, "skipped", "ok"))


def closed_doors(case: Case) -> None:
    """The caller is on loopback, and so an operator at the node's other ports."""
    site = Site(case, *EDGE, "--set", "public.edges=eu.example:443,us.example:443")
    web = http.client.HTTPConnection(site.node.edge, timeout=SOON)
    case.callback(web.close)

    def get(path: str) -> tuple[int, bytes]:
        web.request("GET", path, headers={"Authorization": f"Bearer {site.key}"} if path == "/v1/relays" else {})
        answer = web.getresponse()
        return answer.status, answer.read()

    wanted = {"/readyz": 200, "/livez": 200, "/metrics": 404, "/console": 404, "/console/": 404, "/v1/../metrics": 404}
    case.same("only probes are beside the API", {path: get(path)[0] for path in wanted}, wanted)
    listed = [one["grpc_tls"] for one in json.loads(get("/v1/relays")[1])["relays"]]
    case.same("entry points are listed in place of nodes", listed, ["eu.example:443", "us.example:443"])
    channel = case.enter_context(grpc.insecure_channel(site.node.edge))

    def status(method: str, *metadata: tuple[str, str]) -> str:
        try:
            channel.unary_unary(method)(b"\x0a\x01x", metadata=metadata, timeout=SOON)
        except grpc.RpcError as error:
            return error.code().name
        return "OK"

    for method in (
        "/posthouse.v1.AdminService/ListTenants",
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        "/agentanycast.v1.FederationService/SyncRegistrations",
    ):
        case.same(f"{method} is not served", status(method), "UNIMPLEMENTED")
    discover = "/agentanycast.v1.RegistryService/DiscoverBySkill"
    case.same("the registry requires a token", status(discover), "UNAUTHENTICATED")
    for field in ("authorization", "posthouse-admission"):
        found = [status(discover, (field, f"Bearer {token}")) for token in ("wrong", site.node.token(site.key))]
        case.same(f"and checks the one in {field}", found, ["UNAUTHENTICATED", "OK"])


def forwarded_api(case: Case) -> None:
    """Behind a TCP forwarder to the HTTP port, an agent has WebSocket but no gRPC."""
    site = Site(case)
    for port, wanted in ((site.node.http, "skipped"), (site.node.edge, "ok")):
        code, probes = site.path(case.enter_context(Tap(port)).url, "--key-file", site.key_file())
        case.same(
            f"path makes a call where gRPC is {wanted}", (code, probes["grpc"], probes["call"]), (0, wanted, "ok")
        )


def archive_off(case: Case) -> None:
    site = Site(case, *EDGE, "--set", "archive.enabled=false")
    code, probes = site.path(f"http://{site.node.edge}", "--key-file", site.key_file())
    case.same("path skips the call at a node without queues", (code, probes.get("call")), (0, "skipped"))


def registry_shares(case: Case) -> None:
    """Both tenants have one address, as behind a proxy. A share of this registry is 4 MiB."""
    site = Site(case, *EDGE, "--set", "registry.capacity=1000", "--set", "registry.ttl=5m")
    channel = case.enter_context(grpc.insecure_channel(site.node.edge))
    method = channel.unary_unary("/agentanycast.v1.RegistryService/RegisterSkills")
    skills = b"".join(data(2, data(1, b"%0200d" % number)) for number in range(200))

    def refusal(peer: str, token: str, body: bytes = skills) -> str:
        try:
            method(data(1, peer.encode()) + body, metadata=[("posthouse-admission", f"Bearer {token}")], timeout=SOON)
        except grpc.RpcError as error:
            return f"{error.code().name}: {error.details()}"
        return ""

    acme, other = (site.node.token(key) for key in (site.key, site.node.create_tenant("other")))
    last = [refusal(f"acme-{number}", acme) for number in range(50)][-1]
    case.check("a tenant fills its share", "registry is full" in last, last)
    case.same("another tenant still registers", refusal("other-0", other), "")
    large = refusal("large", "wrong", skills * 4)
    case.check("a large request is refused by its length", large.startswith("RESOURCE_EXHAUSTED"), large)


def unfinished(case: Case) -> None:
    site = Site(case, *EDGE)
    host, port = site.node.edge.rsplit(":", 1)
    link = case.enter_context(socket.create_connection((host, int(port)), SOON))
    session = h2.connection.H2Connection()
    session.initiate_connection()
    statuses = {}

    def settle() -> None:
        session.ping(bytes(8))
        link.sendall(session.data_to_send())
        events = []
        while not any(isinstance(one, h2.events.PingAckReceived) for one in events):
            received = link.recv(1 << 16)
            assert received, "the node has closed the connection"
            events += session.receive_data(received)
        for one in events:
            if isinstance(one, h2.events.ResponseReceived):
                statuses[one.stream_id] = dict(one.headers)[b":status"]

    def upload() -> int:
        """Sends almost 1 MiB of a request, and never its end."""
        stream = session.get_next_available_stream_id()
        fields = {":method": "POST", ":path": "/v1/tokens", ":scheme": "http", ":authority": host}
        session.send_headers(stream, list(fields.items()))
        for _ in range(63):
            while stream not in statuses and session.local_flow_control_window(stream) < 1 << 14:
                settle()
            if stream not in statuses:
                session.send_data(stream, bytes(1 << 14))
        settle()
        return stream

    streams = [upload() for _ in range(135)]
    case.same("unfinished bodies beyond 128 MiB are refused", set(statuses.values()), {b"503"})
    for stream in streams[:10]:
        session.reset_stream(stream)
    case.check("a cancelled request frees its bytes", upload() not in statuses)


if __name__ == "__main__":
    CASES = [haproxy, nginx, direct, closed_doors, forwarded_api, archive_off, registry_shares, unfinished]
    sys.exit(run_cases("edge", ARGUMENTS, CASES, lanes=3))
