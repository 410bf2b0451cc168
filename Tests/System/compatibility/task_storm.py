#!/usr/bin/env python3
"""100,000 tasks (2,000 in `make test`) between two agents that reach each other through relays alone, while daemons and
relays are killed and started again, and connections are cut: every task ends once, with its own result; none is lost or
doubled.

Tasks that are sent over a channel are not covered."""

# /// rows
# [task-storm]
# shows = "tasks over relays while daemons and relays are killed: each ends once"
# programs = ["taskload"]
# seconds = 120
# full = 3600
# ///

import argparse
import asyncio
import contextlib
import os
import pathlib
import signal
import socket
import subprocess
import threading
import time

from harness.anycast import Daemon
from harness.node import Node, Report, _die_with_parent, arguments, poll

# Tasks that are open at a time.
WINDOW = 250


class Cable:
    """Carries TCP connections to a port, until it is cut."""

    def __init__(self, port: int) -> None:
        self.target = port
        self.loop = asyncio.new_event_loop()
        self.lines: set[asyncio.StreamWriter] = set()
        self.is_cut = False
        ready = threading.Event()

        async def serve() -> None:
            server = await asyncio.start_server(self.carry, "127.0.0.1", 0)
            self.port = server.sockets[0].getsockname()[1]
            ready.set()
            await server.serve_forever()

        threading.Thread(target=self.loop.run_until_complete, args=(serve(),), daemon=True).start()
        ready.wait()

    async def carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            if not self.is_cut:
                far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self.target)
                await asyncio.gather(self.pass_on(reader, far_writer), self.pass_on(far_reader, writer))
        writer.close()

    async def pass_on(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.lines.add(writer)
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 18):
                writer.write(data)
                await writer.drain()
        writer.close()
        self.lines.discard(writer)

    def cut(self, is_cut: bool) -> None:
        def work() -> None:
            self.is_cut = is_cut
            for line in list(self.lines) if is_cut else []:
                line.transport.abort()

        self.loop.call_soon_threadsafe(work)


class Storm:
    """Two relays behind cables, and two daemons that listen nowhere: they can only meet at a relay."""

    def __init__(self, a: argparse.Namespace) -> None:
        self.relays = []
        for _ in range(2):
            with socket.socket() as one:
                one.bind(("127.0.0.1", 0))
                port = one.getsockname()[1]
            self.relays.append(Node(a.bin, keep=a.keep, extra=["--p2p", f"127.0.0.1:{port}"]).start())
        self.cables = [Cable(int(relay.p2p.split("/")[4])) for relay in self.relays]
        pairs = zip(self.cables, self.relays, strict=True)
        settings = {
            "BOOTSTRAP_PEERS": ",".join(f"/ip4/127.0.0.1/tcp/{c.port}/p2p/{r.p2p.split('/')[-1]}" for c, r in pairs),
            "LISTEN_ADDRS": "/ip4/127.0.0.1/udp/0/quic-v1",
            "ENABLE_QUIC": "false",
            "ENABLE_HOLE_PUNCHING": "false",
        }
        self.asker, self.worker = Daemon(a.bin, settings), Daemon(a.bin, settings)

    def strike(self, number: int) -> None:
        """One fault after the other; what ended is started again."""
        side = number // 4 % 2
        if number % 4 == 0:
            self.asker.kill()
            self.asker.start()
        elif number % 4 == 1:
            self.worker.kill()
            self.worker.start()
        elif number % 4 == 2:
            self.relays[side].kill9()
            self.relays[side].start()
        else:
            self.cables[side].cut(True)
            time.sleep(1)
            self.cables[side].cut(False)

    def close(self) -> None:
        for daemon in (self.asker, self.worker):
            daemon.end()
        for relay in self.relays:
            relay.close()


class Agents:
    """Both agents, in one process: `taskload`."""

    def __init__(self, program: pathlib.Path, storm: Storm, count: int) -> None:
        sockets = [daemon.calls.removeprefix("unix://") for daemon in (storm.asker, storm.worker)]
        self.process = subprocess.Popen(
            [program, *sockets, storm.worker.id, str(count), str(WINDOW)],
            stdout=subprocess.PIPE,
            text=True,
            preexec_fn=_die_with_parent,
        )
        self.ended = 0
        self.counts: dict[str, int] = {}
        self.others: list[str] = []
        threading.Thread(target=self._listen, daemon=True).start()

    def reach(self, ended: int) -> bool:
        return bool(poll(120, lambda: self.ended >= ended, 0.01))

    def _listen(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            kind, *words = line.split()
            if kind == "ended":
                self.ended = int(words[0])
            elif kind == "done":
                self.counts = {name: int(value) for name, value in (word.split("=") for word in words[1:])}
            else:
                self.others.append(line.strip())


def main() -> int:
    a = arguments(__doc__, tasks=0, faults=0)
    report = Report("tasks in a storm")
    count = a.tasks or (100_000 if a.counts == "proof" else 2_000)
    faults = a.faults or (200 if a.counts == "proof" else 8)
    storm = Storm(a)
    agents = Agents(pathlib.Path(a.bin) / "taskload", storm, count)
    began = time.monotonic()
    struck = 0
    while struck < faults and agents.reach(count * (struck + 1) // (faults + 1)):
        storm.strike(struck)
        struck += 1
    got = poll(120, lambda: agents.counts)
    seconds = time.monotonic() - began
    report.number(f"{count} tasks in {seconds:.0f} s, {struck} faults")
    if report.check("all tasks end", got, (agents.ended, agents.others)):
        report.check("each once, with its own result", (got["once"], got["wrong"]) == (count, 0), got)
        report.check("none is doubled, and none refused", (got["doubled"], got["refused"]) == (0, 0), agents.others)
        report.check("both agents know the same tasks", got["alike"] == count, got)
    agents.process.kill()
    storm.worker.process.send_signal(signal.SIGSEGV)
    storm.worker.process.wait(60)
    gone = not os.path.exists(storm.worker.calls.removeprefix("unix://"))
    report.check("a daemon that crashes leaves no socket's file", gone)
    storm.close()
    return report.finish()


if __name__ == "__main__":
    raise SystemExit(main())
