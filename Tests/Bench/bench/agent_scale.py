#!/usr/bin/env python3
"""The Python package with many agents, many channels and many unread messages, for `bench agent`: one line of JSON.

  agent_scale.py POSTHOUSED    with `posthouse` importable, and its library in the wheel or POSTHOUSE_AGENT_LIBRARY

Each figure is measured in a process of its own."""

import concurrent.futures
import contextlib
import json
import multiprocessing
import pathlib
import re
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from posthouse import SkytaleChannelManager, SkytaleClient
from posthouse.testing import Relay

AGENTS, CHANNELS, UNREAD_MIB = 100, 200, 300
IDLE_SECONDS = 10
Settings = dict[str, Any]


def status(field: str, process: int | str = "self") -> int:
    found = re.search(rf"^{field}:\s+(\d+)", pathlib.Path(f"/proc/{process}/status").read_text(), re.M)
    assert found
    return int(found[1])


def join_together(inviter: Settings, fleet: list[Settings]) -> float:
    """Seconds from their common start until all agents are in."""
    with contextlib.ExitStack() as stack:
        channel = stack.enter_context(SkytaleClient(**inviter)).create_channel("acme/bench/fleet")
        token, start = channel.invite(max_uses=len(fleet)), threading.Barrier(len(fleet) + 1)

        def join(settings: Settings) -> None:
            start.wait()
            stack.enter_context(SkytaleClient(**settings)).join_with_token(channel.name, token, 100)

        with concurrent.futures.ThreadPoolExecutor(len(fleet)) as pool:
            joins = [pool.submit(join, settings) for settings in fleet]
            start.wait()
            began = time.monotonic()
            for one in joins:
                one.result()
        return time.monotonic() - began


def idle(settings: Settings) -> tuple[float, int]:
    """Percent of a core, and threads of the process. Each channel has an invitation out and was asked for messages."""
    with SkytaleChannelManager(**settings) as manager:
        for number in range(CHANNELS):
            name = f"acme/idle/{number}"
            manager.create(name)
            manager.invite(name)
            manager.receive(name, 0)
        time.sleep(2)
        used, began = time.process_time(), time.monotonic()
        time.sleep(IDLE_SECONDS)
        return 100 * (time.process_time() - used) / (time.monotonic() - began), status("Threads")


def send_unread(settings: Settings, name: str) -> None:
    with SkytaleClient(**settings) as sender:
        channel = sender.open_channel(name)
        for _ in range(UNREAD_MIB * 4):
            channel.send(bytes(256 << 10), 60)


def unread(sender: Settings, reader: Settings) -> float:
    """MiB by which the peak memory of a member grows while it takes none of its messages."""
    name = "acme/bench/unread"
    with SkytaleChannelManager(**reader) as manager:
        with SkytaleClient(**sender) as other:
            manager.join(name, other.create_channel(name).add_member(manager.key_package()))
        manager.receive(name, 0)
        before = status("VmRSS")
        apart(send_unread, sender, name)
        # A send returns when the agent has read the channel up to it.
        manager.send(name, "all is here", 100)
        return (status("VmHWM") - before) / 1024


def apart(measure: Callable[..., Any], *arguments: object) -> Any:  # noqa: ANN401 - what `measure` returns
    with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        return process.submit(measure, *arguments).result()


def main() -> None:
    (program,) = sys.argv[1:]
    with Relay(program=program) as relay:
        seconds = apart(join_together, relay.agent("inviter"), [relay.agent(f"agent{n}") for n in range(AGENTS)])
        percent, threads = apart(idle, relay.agent("idler"))
        mib = apart(unread, relay.agent("sender"), relay.agent("reader"))
    figures = [
        (f"{AGENTS} agents join on one invitation, s", seconds, 10),
        (f"{CHANNELS} idle channels, % of a core", percent, 2),
        (f"{CHANNELS} idle channels, threads", threads, 10),
        (f"{UNREAD_MIB} MiB unread, MiB of memory", mib, 64),
    ]
    print(json.dumps([{"name": name, "value": round(value, 2), "goal": goal} for name, value, goal in figures]))


if __name__ == "__main__":
    main()
