#!/usr/bin/env python3
"""A wrong scheme or port is reported within seconds, in Python and in the shell, which uses the Swift API.
An agent that starts before its relay opens, and its requests wait.

agent_tls.py has wrong CAs, and Tests/Suites/nodejs/settings.mjs has Node.js."""

# /// rows
# [wrong-address]
# shows = "a wrong scheme or port is reported in seconds"
# pages = true
# seconds = 120
# ///

import concurrent.futures
import contextlib
import pathlib
import socket
import subprocess
import sys
import tempfile
import time

from harness.api_proxy import Forwarder, Listener
from harness.backend import is_module
from harness.credentials import Root
from harness.node import poll
from harness.package import SOON, Case, raised, run_cases, use_package
from harness.proxy import reserved_address
from harness.secure_node import SecureNode

ARGUMENTS = use_package(__doc__)

from posthouse import BlockingAgent  # noqa: E402


class WebServer(Listener):
    """Speaks only HTTP/1."""

    def serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError):
            client.recv(65536)
            client.sendall(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n")


class Site:
    def __init__(self, case: Case) -> None:
        self.home = pathlib.Path(case.enter_context(tempfile.TemporaryDirectory()))
        self.node = case.enter_context(SecureNode(ARGUMENTS, self.home))
        self.node.create_tenant("acme")
        root = Root(ARGUMENTS.bin, self.home, self.node.admin, self.node.tls_url)
        self.credential = root.create("visitor", "--ca", self.node.authority)

    def python(self, url: str) -> str:
        """Returns the error of opening an agent, or nothing."""
        with contextlib.closing(BlockingAgent(credential=self.credential, url=url)) as agent:
            return str(raised(agent.open) or "")

    def shell(self, url: str, *options: str) -> str:
        variables = {"HOME": str(self.home), "POSTHOUSE_CREDENTIAL": self.credential, "POSTHOUSE_URL": url}
        line = [self.node.programs / "posthouse", "skill", "search", *options]
        return subprocess.run(line, env=variables, capture_output=True, text=True, timeout=60).stderr


def mistakes(case: Case) -> None:
    site = Site(case)
    rows = [
        ("https at the HTTP port", f"https://{site.node.http}", "this port has no TLS"),
        ("https at the gRPC port", f"https://{site.node.grpc}", "this port has no TLS"),
        ("http at a TLS port", site.node.tls_url.replace("https", "http"), "write https://"),
        ("the gRPC port", site.node.tls_relay, "does not answer as a token API"),
        ("another server", case.enter_context(WebServer("")).url, "must offer HTTP/2"),
    ]

    def fails(client: str, what: str, url: str, remedy: str) -> None:
        if (client, what) == ("python", "the gRPC port") and is_module():
            remedy = "this may be a gRPC port"
        began = time.monotonic()
        said = getattr(site, client)(url)
        seconds = time.monotonic() - began
        case.check(f"{client}: {what}", remedy in said and seconds < SOON, (seconds, said))

    with concurrent.futures.ThreadPoolExecutor(2 * len(rows)) as pool:
        for job in [pool.submit(fails, client, *row) for row in rows for client in ("python", "shell")]:
            job.result()


def no_answer(case: Case) -> None:
    site = Site(case)
    silent = case.enter_context(socket.create_server(("127.0.0.1", 0)))
    for address, cause, timeout in (
        (case.enter_context(reserved_address()), "Connection refused", "3s"),
        (f"127.0.0.1:{silent.getsockname()[1]}", "nothing answers", "7s"),
    ):
        said = site.shell(f"http://{address}", "--timeout", timeout)
        case.check(f"the warning and the error say: {cause}", said.count(cause) == 2 and "POSTHOUSE_URL" in said, said)


def early_start(case: Case) -> None:
    site = Site(case)
    url = site.node.tls_url
    secure = case.enter_context(Forwarder(url.removeprefix("https://")))
    plain = case.enter_context(Forwarder(site.node.http))
    urls = [url, secure.url.replace("http", "https"), plain.url]
    site.node.kill9()
    agents = [case.enter_context(BlockingAgent(credential=site.credential, url=one)) for one in urls]
    with concurrent.futures.ThreadPoolExecutor(len(urls)) as pool:
        errors = pool.map(lambda agent: raised(agent.search), agents)
        is_logged = poll(SOON / 2, lambda: all(case.log.has(one.partition("//")[2] + ": ") for one in urls))
        case.check("each cause is logged while the agents wait", is_logged)
        plain.upstream = site.node.start().http
        secure.is_up = plain.is_up = True
        case.same("and they get answers once the relay is up", list(errors), [None] * len(urls))


if __name__ == "__main__":
    sys.exit(run_cases("wrong-address", ARGUMENTS, [mistakes, no_answer, early_start], lanes=3))
