"""Reports what each phase of a large load costs a node, and how long it holds up another tenant."""

import argparse
import asyncio
import contextlib
import sys
import traceback
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from typing import Any

from harness.cluster_node import ClusterNode
from harness.node import Report
from harness.program import Program
from harness.prometheus import Scrape
from harness.relay import Tenant
from harness.usage import cpu_seconds

LONGEST_WAIT_MS = 50
# The pause between the other tenant's calls. It can hide so much of a long turn.
PAUSE_SECONDS = 0.01


async def echo(call: Any) -> Any:
    return call.input


async def bystander(tenant: Tenant, pid: int) -> AsyncIterator[list[float]]:
    """Calls from the first step to the second, which returns the node's CPU milliseconds during each call."""
    agent = await tenant.agent("bystander").open()
    agent.skill("echo")(echo)
    await agent.start()
    await agent.call("echo", "hello")
    waits: list[float] = []
    is_over = asyncio.Event()

    async def call_steadily() -> None:
        while not (is_over.is_set() and waits):
            before = cpu_seconds(pid)
            await agent.call("echo", "hello", timeout=120)
            waits.append((cpu_seconds(pid) - before) * 1e3)
            await asyncio.sleep(PAUSE_SECONDS)

    calls = asyncio.create_task(call_steadily())
    yield []
    is_over.set()
    await calls
    await agent.close()
    yield sorted(waits)


class LoadReport(Report):
    """Times depend on the machine, so only a benchmark (`is_timed`) fails for them."""

    def __init__(self, name: str, is_timed: bool = False) -> None:
        super().__init__(name)
        self.is_timed = is_timed

    def note(self, text: str) -> None:
        """Prints a figure that the last line does not repeat."""
        print(f"     {self.name}: {text}", flush=True)

    def same(self, what: str, found: object, wanted: object) -> None:
        self.check(what, found == wanted, "" if found == wanted else f"{found!r:.400}, not {wanted!r:.400}")

    def time(self, what: str, value: float, most: float, unit: str) -> None:
        if self.is_timed:
            self.check(f"{what}: at most {most:g} {unit}", value <= most, f"{value:.2f}")
        else:
            self.note(f"{what}: {value:.2f} {unit}")

    def memory(self, when: str, node: ClusterNode) -> None:
        usage = node.usage()
        figures = f"memory {usage.own_mib} MiB, peak {usage.own_peak_mib} MiB, disk {node.disk_mib()} MiB"
        self.note(f"{when}: {figures}")
        if node.limit_mib:
            self.check(f"{when}: the node has stayed within {node.limit_mib} MiB", usage.own_peak_mib <= node.limit_mib)

    @contextlib.contextmanager
    def phase(self, name: str, node: ClusterNode, other: Tenant, count: int) -> Iterator[None]:
        """Measures the work on `count` items. The other tenant calls meanwhile, and a failed call is an error."""
        with Program(bystander, other, node.pid) as calls:
            calls.step()
            before = node.usage()
            yield
            used = node.usage() - before
            waits = calls.step()
        series = Scrape(node.metrics()).series
        turns = [f"{value * 1e3:.0f} ms" for key, value in series.items() if "loop_longest_turn_seconds" in key]
        self.note(
            f"{name}: {count:,} in {used.seconds:.1f} s, {used.cpu / count * 1e6:.0f} us of CPU each; "
            f"longest turn of the last minute: {', '.join(turns) or 'unknown'}"
        )
        spread = f"p50 {waits[len(waits) // 2]:.0f} ms, p99 {waits[len(waits) * 99 // 100]:.0f} ms"
        what = f"{name}: the node's CPU during the worst of {len(waits)} other calls ({spread})"
        self.time(what, waits[-1], LONGEST_WAIT_MS, "ms")
        self.memory(name, node)

    @contextlib.contextmanager
    def part(self, name: str) -> Iterator[None]:
        """Counts an exception as a failed check, so that the later parts still run."""
        try:
            yield
        except Exception as error:
            traceback.print_exc()
            self.check(f"{name} runs to its end", False, repr(error))

    def run_parts(self, a: argparse.Namespace, parts: Mapping[str, Callable[..., None]]) -> int:
        """Calls each part of --parts with this report, the options and an ExitStack. Returns the exit status."""
        chosen = a.parts.split(",")
        if unknown := set(chosen) - set(parts):
            sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(parts)}")
        for name in chosen:
            with self.part(name), contextlib.ExitStack() as stack:
                parts[name](self, a, stack)
        return self.finish()
