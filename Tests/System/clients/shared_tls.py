#!/usr/bin/env python3
"""What makes a start cheap. Behind a proxy that terminates TLS, an agent signs in and calls on one connection.
The agents of one process share TLS contexts, but none gets another's CAs or resumes another's session."""

# /// rows
# [shared-tls]
# shows = "one handshake for an agent's start at the edge, and no agent with another's trust"
# seconds = 240
# ///

import argparse
import asyncio
import contextlib
import os
import pathlib
import shutil
import ssl
import sys
import tempfile
from typing import Any

from harness.certificates import certificates
from harness.credentials import Root
from harness.node import Node, Report, arguments
from harness.source_sdk import Agent, Call, SkytaleError

UNTRUSTED = "no_trusted_address"


class TlsProxy:
    """Terminates TLS in front of a node's edge listener, with a CA of its own. Notes which sessions were resumed."""

    def __init__(self, folder: pathlib.Path, edge: str) -> None:
        folder.mkdir()
        self.ca, certificate, key = certificates(str(folder))
        self.url = ""
        self.resumed: list[bool] = []
        self._edge = edge
        self._clients: list[asyncio.StreamWriter] = []
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.load_cert_chain(certificate, key)
        self._context.set_alpn_protocols(["h2"])

    async def start(self) -> "TlsProxy":
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0, ssl=self._context)
        self.url = f"https://127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        return self

    def cut(self) -> None:
        for client in self._clients:
            client.transport.abort()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        session = writer.get_extra_info("ssl_object")
        # On a slow machine, an agent also tries WebSocket.
        if session.selected_alpn_protocol() != "h2":
            return writer.close()
        self.resumed.append(session.session_reused)
        self._clients.append(writer)
        host, _, port = self._edge.rpartition(":")
        far_reader, far_writer = await asyncio.open_connection(host, int(port))
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.gather(self._carry(reader, far_writer), self._carry(far_reader, writer))

    @staticmethod
    async def _carry(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError), contextlib.closing(sink):
            while data := await source.read(1 << 16):
                sink.write(data)


async def echo(call: Call) -> object:
    return call.input


async def visit(**settings: Any) -> str:
    """Returns `served`, or why the visit has failed."""
    try:
        async with Agent(name="caller", **settings) as agent:
            return await agent.call("echo", "served", timeout=60)
    except SkytaleError as error:
        return error.reason or error.code


async def one_connection(report: Report, proxy: TlsProxy, credential: str) -> None:
    for name, settings in {"located": {}, "named": {"relay": proxy.url}, "fixed": {"nearest": False}}.items():
        before = len(proxy.resumed)
        result = await visit(credential=credential, **settings)
        handshakes = len(proxy.resumed) - before
        report.check(f"a visit to a {name} relay has one handshake", (result, handshakes) == ("served", 1), handshakes)


async def after_the_start(report: Report, proxy: TlsProxy, credential: str, folder: pathlib.Path) -> None:
    async with Agent(name="caller", credential=credential, data_dir=str(folder / "caller")) as agent:
        await agent.call("echo", 0, timeout=60)
        before = len(proxy.resumed)
        await agent.create_channel("acme/team/notes")
        report.check("the token API has a connection of its own for a write", len(proxy.resumed) > before)
        proxy.cut()
        report.check("the agent replaces a lost connection", await agent.call("echo", 1, timeout=60) == 1)


async def separate_trust(report: Report, proxy: TlsProxy, other: TlsProxy, root: Root, folder: pathlib.Path) -> None:
    def expect(what: str, found: list[str]) -> None:
        report.check(what, found == ["served", UNTRUSTED, "served"], found)

    own, foreign = (root.create("caller", "--ca", one.ca) for one in (proxy, other))
    async with Agent(name="caller", credential=own) as neighbour:
        await neighbour.call("echo", 0, timeout=60)
        found = [await visit(credential=own), await visit(credential=foreign)]
        expect("a credential's CA serves no other credential", [*found, await visit(credential=foreign, url=other.url)])

    unpinned = root.create("caller")
    file = str(folder / "changing.pem")

    async def visits_while_file_changes(**settings: str) -> list[str]:
        found = []
        for ca in (proxy.ca, other.ca, proxy.ca):
            os.replace(shutil.copy(ca, f"{file}.new"), file)
            found.append(await visit(credential=unpinned, **settings))
        return found

    expect("a new agent reads a changed file of CAs", await visits_while_file_changes(authority=file))
    os.environ["SSL_CERT_FILE"] = file
    expect("a new agent reads a changed bundle of the system", await visits_while_file_changes())
    report.check("the system's CAs serve no agent with its own", await visit(credential=foreign) == UNTRUSTED)
    del os.environ["SSL_CERT_FILE"]
    report.check("nor does an earlier bundle serve later agents", await visit(credential=unpinned) == UNTRUSTED)
    report.check("no agent has resumed a session", not any(proxy.resumed + other.resumed))


async def run(a: argparse.Namespace, report: Report, node: Node, folder: pathlib.Path) -> None:
    proxy = await TlsProxy(folder / "proxy", node.edge).start()
    other = await TlsProxy(folder / "other", node.edge).start()
    node.create_tenant("acme")
    root = Root(a.bin, folder, node.admin, proxy.url)
    serving = root.create("worker", "--serve", "echo")
    async with Agent(name="worker", credential=serving, url=f"http://{node.edge}") as worker:
        worker.skill("echo")(echo)
        await worker.start()
        credential = root.create("caller", "--ca", proxy.ca)
        await one_connection(report, proxy, credential)
        await after_the_start(report, proxy, credential, folder)
        await separate_trust(report, proxy, other, root, folder)


def main() -> int:
    a = arguments(__doc__ or "")
    report = Report("shared-tls")
    with tempfile.TemporaryDirectory() as folder, Node(a.bin, keep=a.keep, extra=["--edge", "127.0.0.1:0"]) as node:
        asyncio.run(run(a, report, node, pathlib.Path(folder)))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
