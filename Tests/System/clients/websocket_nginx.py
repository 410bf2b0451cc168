#!/usr/bin/env python3
"""`Agent` behind an nginx that speaks only HTTP/1 to the node, as docs/operating/proxies.md shows it.

The agents have only the proxy's URL, and fall back to WebSocket by themselves.

Calls, streams and channels pass, and each call runs once through nginx's reloads."""

# /// rows
# [defaults]
# pages = true
# [websocket-nginx]
# shows = "Agent behind a plain proxy_pass: TLS, a path prefix, reloads"
# seconds = 600
# [nginx-wasm]
# shows = "the module at nginx"
# args = "--backend wasm --only edge_tls_prefix"
# needs = ["module"]
# seconds = 240
# ///

import collections
import concurrent.futures
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import threading
import time

from harness.certificates import certificates
from harness.credentials import Root
from harness.node import Node, poll
from harness.package import SOON, Case, raised, run_cases, use_package
from harness.proxy import Proxy, nginx_configuration, reserved_address, running, shown

ARGUMENTS = use_package(__doc__)

from posthouse import BlockingAgent  # noqa: E402

LOCATION = shown("nginx websocket")


class Site:
    """A node whose listener `port` is behind nginx. `cuts`: a reload closes the old connections after a second."""

    def __init__(self, case, port, listen="", *, prefix="", location=LOCATION, cuts=True):
        self.case = case
        self.cuts = cuts
        self.home = pathlib.Path(case.enter_context(tempfile.TemporaryDirectory()))
        authority, certificate, key = certificates(str(self.home))
        self.node = case.enter_context(Node(ARGUMENTS.bin, extra=["--edge", "127.0.0.1:0"]))
        self.node.create_tenant("acme")
        address = case.enter_context(reserved_address())
        location = location.replace("127.0.0.1:8000", getattr(self.node, port) + ("/" if prefix else ""))
        location = location.replace("location /", f"location {prefix}/")
        server = f"listen {address} {listen}; ssl_certificate {certificate}; ssl_certificate_key {key}; {location}"
        text = nginx_configuration("worker_shutdown_timeout 1s;" if cuts else "", f"server {{ {server} }}")
        self.proxy = Proxy("nginx", [address] * 4)
        self.proxy.process = case.enter_context(running("nginx", text, address))
        self.url = f"{'https' if listen else 'http'}://{address}{prefix}"
        self.trust = ["--ca", authority] if listen else []
        self.root = Root(ARGUMENTS.bin, self.home, self.node.admin, self.url)

    def same(self, what, found, wanted):
        self.case.same(f"{self.case.name}: {what}", found, wanted)

    def credential(self, name):
        return self.root.create(name, "--serve", "*", *self.trust)

    def agent(self, name):
        return self.case.enter_context(BlockingAgent(credential=self.credential(name), data_dir=self.home / name))

    def path(self, *options):
        """Returns the exit code of `posthouse path`, the carriers, the findings, and the result of its call."""
        line = [self.node.programs / "posthouse", "path", self.url, "--timeout", "30s", "-o", "json", *options]
        done = subprocess.run(line, stdout=subprocess.PIPE, timeout=200)
        seen = json.loads(done.stdout)["addresses"][0]
        results = {one["probe"]: one["result"] for one in seen["probes"]}
        return done.returncode, seen["carriers"], [one["name"] for one in seen["findings"]], results.get("call")


class Pair:
    """A worker that counts its runs, and a caller."""

    def __init__(self, site):
        self.site = site
        self.worker = site.agent("worker")
        self.caller = site.agent("caller")
        self.runs = []
        self.reloaded = threading.Event()
        site.case.callback(self.reloaded.set)

        def count(call):
            self.runs.append(call.input)
            return call.input

        def steps(call):
            yield count(call)
            yield "after" if self.reloaded.wait(6 * SOON) else "late"

        self.worker.skill("echo", description="Repeats marmots.")(lambda call: call.input)
        self.worker.skill("count")(count)
        self.worker.skill("steps")(steps)
        self.worker.start()

    def works(self):
        same = self.site.same
        payload = os.urandom(20_000_000)
        same("a payload of 20 MB", self.caller.call("echo", payload, timeout=6 * SOON) == payload, True)
        same("a search", poll(SOON, lambda: [one.name for one in self.caller.search("marmot")]), ["acme/echo"])
        self.outlasts_reloads_with_channel()
        for agent in (self.worker, self.caller):
            state = agent.connection_state()
            same("the agent uses WebSocket", (state.carrier, self.site.proxy.web in state.address), ("websocket", True))
        file = self.site.root.save(self.site.credential("probe"))
        same("path says so", self.site.path("--credential-file", file), (0, ["websocket"], ["no_grpc"], "ok"))

    def outlasts_reloads_with_channel(self):
        own = self.worker.create_channel("acme/proxy/room", SOON)
        joined = self.caller.join_channel(own.name, own.invite_verified())
        own.send(b"before", SOON)
        self.site.same("a channel", joined.receive(SOON), b"before")
        self.outlasts_reloads()
        own.send(b"after", SOON)
        self.site.same("the channel outlasts them too", joined.receive(SOON), b"after")

    def call_until_reloaded(self, lane):
        results = []
        while not self.reloaded.is_set():
            results.append(self.caller.call("count", f"{lane}-{len(results)}", timeout=3 * SOON))
        return results

    def reload(self):
        old = self.site.proxy.reload()
        if self.site.cuts:
            is_cut = poll(SOON, lambda: not any(os.path.exists(f"/proc/{worker}") for worker in old))
            self.site.same("the old nginx exits", is_cut, True)
        enough = len(self.runs) + 20
        self.site.same("calls go on after a reload", poll(SOON, lambda: len(self.runs) > enough), True)

    def outlasts_reloads(self):
        parts = iter(self.caller.stream("steps", "before", timeout=6 * SOON))
        first = next(parts)
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            lanes = pool.map(self.call_until_reloaded, range(4))
            try:
                self.reload()
                self.reload()
            finally:
                self.reloaded.set()
            results = [first, *(result for lane in lanes for result in lane)]
        self.site.same("a stream outlasts the reloads", [first, *parts], ["before", "after"])
        runs = collections.Counter(self.runs)
        self.site.same("each call ran once", {one: runs[one] for one in results if runs[one] != 1}, {})


def http_port(case: Case) -> None:
    Pair(Site(case, "http")).works()


def edge_over_http10(case: Case) -> None:
    """Without `proxy_http_version`, nginx asks for the upgrade in HTTP/1.0."""
    Pair(Site(case, "edge", location=LOCATION.replace("proxy_http_version 1.1;", ""), cuts=False)).works()


def edge_tls_prefix(case: Case) -> None:
    Pair(Site(case, "edge", "ssl", prefix="/team/relay")).works()


def edge_tls_http2(case: Case) -> None:
    """HTTP/2 reaches nginx, but gRPC does not pass it."""
    Pair(Site(case, "edge", "ssl http2")).works()


def http_port_tls_http2_prefix(case: Case) -> None:
    Pair(Site(case, "http", "ssl http2", prefix="/relay")).works()


def no_upgrade(case: Case) -> None:
    for port, listen in (("http", ""), ("edge", "ssl http2")):
        site = Site(case, port, listen, location=LOCATION.replace("proxy_set_header", "#"))
        began = time.monotonic()
        error = raised(lambda site: site.agent("caller").call("echo", "hello", timeout=2 * SOON), site)
        seconds = time.monotonic() - began
        case.check(f"{port}: the error names the headers", "Upgrade" in str(error) and seconds < SOON, (seconds, error))
        site.same("path finds no carrier", site.path(*site.trust), (1, [], ["no_grpc", "no_websocket"], "skipped"))


if __name__ == "__main__":
    CASES = [http_port, edge_over_http10, edge_tls_prefix, edge_tls_http2, http_port_tls_http2_prefix, no_upgrade]
    sys.exit(run_cases("websocket-nginx", ARGUMENTS, CASES, lanes=2))
