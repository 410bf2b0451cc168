#!/usr/bin/env python3
"""Three nodes, four workers and two callers; all of them are killed in turn, and the queue's slot moves. Every call
gets one result, and no two workers run one call at a time. With --preload LIBRARY, the agents load a sanitizer."""

# /// rows
# [skill-storm]
# shows = "calls while workers, callers and nodes are killed: one result each"
# cores = 1.5
# seconds = 240
# full = 1200
# ///

import asyncio
import collections
import json
import os
import pathlib
import random
import subprocess
import sys
import tempfile
import time

from harness.cluster import NODES, Cluster
from harness.cluster_views import whole
from harness.node import ROOT, Report, _die_with_parent, arguments, poll

LOG = "acme//storm"
IN_FLIGHT = 32


def journal(home, name):
    """Lines that a kill -9 does not lose."""
    descriptor = os.open(f"{home}/{name}.{os.getpid()}", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    return lambda *fields: os.write(descriptor, f"{json.dumps(fields)}\n".encode())


def read(home, name):
    return [json.loads(line) for path in pathlib.Path(home).glob(name + ".*") for line in path.read_text().splitlines()]


async def work(agent, home):
    note = journal(home, "runs")

    @agent.skill("storm", lease=3, attempts=100)
    async def run(call):
        token = os.urandom(6).hex()
        note(call.input, token, os.getpid(), time.monotonic())
        try:
            # One call runs until a fault hits it, however the others are timed.
            if call.input == 0 and not os.path.exists(f"{home}/stuck"):
                pathlib.Path(home, "stuck").touch()
                await asyncio.Future()
            # A few calls outlast their first lease.
            await asyncio.sleep(4 if call.input % 500 == 7 and call.attempt == 1 else random.random() / 100)
            return [call.input, token]
        finally:
            note(call.input, token, os.getpid(), time.monotonic())

    await agent.serve()


async def ask(agent, home, side):
    """Makes every second call, as far as the file `allowed` goes. A successor repeats what has no result."""
    note, done = journal(home, "results"), {line[0] for line in read(home, "results")}
    numbers = (number for number in range(side, 1 << 30, 2) if number not in done)

    async def lane():
        for number in numbers:
            while number >= os.path.getsize(f"{home}/allowed"):
                await asyncio.sleep(0.05)
            note(number, await agent.call("storm", number, key=str(number), timeout=600))

    await asyncio.gather(*(lane() for _ in range(IN_FLIGHT)))


async def child(role, home, url, key):
    from posthouse import Agent

    async with Agent(role, url, key, data_dir=f"{home}/agents/{role}") as agent:
        await (work(agent, home) if role == "worker" else ask(agent, home, int(role[-1])))


class Storm:
    def __init__(self, cluster, home, calls):
        self.cluster, self.home, self.calls = cluster, home, calls
        self.key = cluster.json("n1", "tenant", "create", "acme")["api_key"]
        self.deaths, self.logs, self.ended = {}, {}, []
        self.allow(0)
        self.roles = ["worker"] * 4 + ["caller0", "caller1"]
        self.children = [self.start(role) for role in self.roles]

    def allow(self, count):
        with open(f"{self.home}/allowed", "a") as file:
            file.truncate(count)

    def start(self, role):
        urls = [f"http://{node.http}" for node in self.cluster.nodes.values()]
        random.shuffle(urls)
        with tempfile.NamedTemporaryFile(dir=self.home, prefix="log-", delete=False) as log:
            line = [sys.executable, __file__, "child", role, self.home, ",".join(urls), self.key]
            preload = {"LD_PRELOAD": self.cluster.a.preload} if self.cluster.a.preload else {}
            process = subprocess.Popen(line, stderr=log, env=os.environ | preload, preexec_fn=_die_with_parent)
        self.logs[process.pid] = pathlib.Path(log.name)
        return process

    def last_words(self, place):
        process = self.children[place]
        return f"{self.roles[place]}, status {process.poll()}: {self.logs[process.pid].read_text()[-1500:]}"

    def kill(self, place):
        if self.children[place].poll() is not None:
            self.ended.append(self.last_words(place))
        self.children[place].kill()
        self.children[place].wait()
        self.deaths[self.children[place].pid] = time.monotonic()

    def restart(self, place):
        self.kill(place)
        self.children[place] = self.start(self.roles[place])

    def answered(self):
        return sum(path.read_bytes().count(b"\n") for path in pathlib.Path(self.home).glob("results.*"))

    def owner(self):
        return next(found for node in NODES if (found := self.cluster.json(node, "ring", "owner", LOG)))["owner"]

    def kill_node(self, name):
        self.cluster[name].kill9()
        before = self.answered()
        poll(
            30, lambda: self.answered() > before + 10 or self.answered() >= os.path.getsize(f"{self.home}/allowed") - 10
        )
        self.cluster[name].start()
        poll(60, lambda: whole(self.cluster), 0.3)

    def faults(self):
        yield lambda: self.restart(random.randrange(4))
        yield lambda: self.kill_node(self.owner())
        yield lambda: self.restart(random.randrange(4, 6))
        yield lambda: [self.restart(place) for place in range(6)]
        yield lambda: self.kill_node(random.choice([node for node in NODES if node != self.owner()]))

    def run(self, rounds):
        """Each fault comes just after a share of the calls is let go."""
        faults = [fault for _ in range(rounds) for fault in self.faults()]
        for number, fault in enumerate(faults):
            before = self.answered()
            self.allow(self.calls * (number + 1) // len(faults))
            poll(60, lambda before=before: self.answered() > before + 10, 0.005)
            poll(60, lambda: os.path.exists(f"{self.home}/stuck"), 0.005)
            began = time.monotonic()
            fault()
            print(
                f"     fault {number + 1} took {time.monotonic() - began:.1f} s; {self.answered()} results", flush=True
            )
        poll(120, lambda: self.answered() >= self.calls, 0.2)


def judge(report, storm):
    results = read(storm.home, "results")
    numbers = sorted(number for number, _ in results)
    is_whole = numbers == list(range(storm.calls))
    errors = "\n".join(storm.last_words(place) for place in range(len(storm.children)))
    report.check("no agent has ended by itself", not storm.ended, "\n".join(storm.ended))
    report.check(f"each of {storm.calls} calls has one result", is_whole, "" if is_whole else errors)
    times = collections.defaultdict(list)
    for number, token, pid, moment in read(storm.home, "runs"):
        times[number, token, pid].append(moment)
    runs = collections.defaultdict(list)
    for (number, token, pid), moments in times.items():
        runs[number].append((moments[0], moments[1] if len(moments) > 1 else storm.deaths[pid], token))
    wrong = [
        number
        for number, (echoed, token) in results
        if echoed != number or token not in [run[2] for run in runs[number]]
    ]
    report.check("it is the result of a run of that call", not wrong, wrong[:5])
    overlaps = [
        n for n, found in runs.items() for a, b in zip(sorted(found), sorted(found)[1:], strict=False) if b[0] < a[1]
    ]
    report.check("no two workers have run a call at one time", not overlaps, overlaps[:5])
    again = len(times) - len(runs)
    report.check(f"the faults have hit running calls: {again} further attempts", again > 0)


def main():
    a = arguments(__doc__, calls=0, preload="")
    calls, rounds = a.calls or (20_000 if a.counts == "proof" else 1_000), 3 if a.counts == "proof" else 1
    os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", str(pathlib.Path(a.bin).resolve() / "libposthouse_agent.so"))
    os.environ["PYTHONPATH"] = str(ROOT / "python")
    report = Report("skill-storm")
    with tempfile.TemporaryDirectory(prefix="posthouse-storm-") as home:
        with Cluster(a, report) as cluster:
            storm = Storm(cluster, home, calls)
            try:
                storm.run(rounds)
                lists = [cluster.run(node, "queue", "ls", "-o", "name") for node in NODES]
                is_listed = all(done.returncode == 0 and len(done.stdout.split()) == 1 for done in lists)
                report.check("each node lists the queue", is_listed)
                shown = [cluster.run(node, "queue", "show", "acme/storm").returncode for node in NODES]
                report.check("and shows it", shown == [0] * len(NODES), shown)
            finally:
                for place in range(len(storm.children)):
                    storm.kill(place)
            judge(report, storm)
    return report.finish()


if __name__ == "__main__":
    sys.exit(asyncio.run(child(*sys.argv[2:])) if sys.argv[1:2] == ["child"] else main())
