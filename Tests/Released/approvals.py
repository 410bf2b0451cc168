#!/usr/bin/env python3
"""A managed cluster of three regions that a released version stored, and its backup, still work.

  approvals.py check BIN [COMMIT]   open each archive (or one), and then restore its backup, with the programs in BIN
                                    and this checkout's Python package; exit status 0: all is there,
                                    1: something differs or an archive is missing
  approvals.py make BIN COMMIT      write COMMIT.approvals.txz

An archive holds three joined nodes with their certificates and etcd; a policy with a partner and a revoked agent; a job
that waits for an answer with a saved state; a paused queue with a paged backlog; and a failed job with its request."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Iterator

from agents import ANSWER_SECONDS, use_build
from archives import FOLDER, ROOT, Comparison, check_archives, originals, pack, run_unpacked
from calls import outcome, posthouse
from jobs import agent, collect, run_offline

sys.path.insert(0, str(ROOT / "Tests/System"))
from harness.cluster_node import ClusterNode  # noqa: E402
from harness.node import poll  # noqa: E402

REGIONS = {"n1": "eu", "n2": "us", "n3": "ap"}
QUESTION = "Refund 25 euros?"
BACKLOG = 5_000
BACKLOG_SECONDS = 120
# Unoptimised nodes need minutes on two cores to recover and replicate all slots.
CLUSTER_SECONDS = 240
DAY_SECONDS = 86_400
AGE_SECONDS = 600


class Member(ClusterNode):
    """A node whose data directory is in an archive's folder. That directory stores the node's ports."""

    def __init__(self, programs: str, folder: pathlib.Path, name: str) -> None:
        super().__init__(programs, name, str(folder / name))
        self.manage()
        # A starting node can be silent for seconds on a busy machine, and failovers would add to the load.
        self.configure("cluster.failover_after=0s")

    def operate(self, *words: str) -> str:
        return self.posthouse(*words, offline=True).stdout.strip()

    def operate_when_ready(self, *words: str) -> str:
        """Repeats a command that fails while the cluster forms or loads a queue."""
        deadline = time.monotonic() + CLUSTER_SECONDS
        while True:
            try:
                return self.operate(*words)
            except RuntimeError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.2)


def is_in_use(folder: pathlib.Path) -> bool:
    """Whether a process works in this folder or below it, as a node's etcd does."""
    for link in pathlib.Path("/proc").glob("[0-9]*/cwd"):
        with contextlib.suppress(OSError):
            if link.readlink().is_relative_to(folder):
                return True
    return False


@contextlib.contextmanager
def members(programs: str, home: pathlib.Path) -> Iterator[list[Member]]:
    """Yields the three nodes without starting them, and kills them afterwards."""
    # The policy commands store the tenant's last policy there.
    os.environ["XDG_CONFIG_HOME"] = str(home / "config")
    nodes = [Member(programs, home, name) for name in REGIONS]
    try:
        with contextlib.chdir(home):
            yield nodes
    finally:
        for node in nodes:
            node.close()
        poll(CLUSTER_SECONDS, lambda: not any(is_in_use(home.resolve() / name) for name in REGIONS))


async def serve(worker: posthouse.Agent, is_repaired: bool) -> set[int]:
    """Starts the skills. Returns a set that gets the input of each job of the backlog that runs."""
    ran = set()

    @worker.skill("refund")
    async def refund(call: posthouse.Call) -> AsyncIterator[str]:
        if call.answer is None:
            yield "checked"
            raise posthouse.Ask(QUESTION, bool, state={"euros": 25})
        yield f"refunded {call.state['euros']}"

    @worker.skill("index", concurrency=64)
    async def index(call: posthouse.Call) -> None:
        ran.add(call.input)

    @worker.skill("flaky")
    async def flaky(call: posthouse.Call) -> str:
        if not is_repaired:
            raise ValueError("broken")
        return call.input.upper()

    await worker.start()
    return ran


# --- check -----------------------------------------------------------------------------------------


async def check_question(buyer: posthouse.Agent, source: str, seen: Comparison) -> None:
    job = buyer.handle("acme/refund", "asking")
    question = await job.question(wait=CLUSTER_SECONDS)
    seen.same(f"{source}: the question", question.text, QUESTION)
    await job.answer(question, True)
    parts = await outcome(collect(job.stream(wait=ANSWER_SECONDS)))
    seen.same(f"{source}: the parts around the question", parts, ["checked", "refunded 25"])


async def call_as_revoked_agent() -> object:
    async with agent("gone") as gone:
        return await gone.call("flaky", "let me in", timeout=ANSWER_SECONDS)


async def check_rights(buyer: posthouse.Agent, source: str, seen: Comparison) -> None:
    found = await outcome(buyer.call("acme/flaky", "no", timeout=ANSWER_SECONDS))
    seen.same(f"{source}: the partner at another skill", found, "error forbidden")
    seen.same(f"{source}: the revoked agent", await outcome(call_as_revoked_agent()), "error key_revoked")


async def check_backlog(node: Member, ran: set[int], source: str, seen: Comparison) -> None:
    seen.same(f"{source}: the jobs that ran during the pause", len(ran), 0)
    node.operate_when_ready("queue", "resume", "acme/index")
    deadline = time.monotonic() + BACKLOG_SECONDS
    while len(ran) < BACKLOG and time.monotonic() < deadline:
        await asyncio.sleep(0.1)
    seen.same(f"{source}: the jobs of the backlog", sorted(ran), list(range(BACKLOG)))


async def check_stored(node: Member, source: str, seen: Comparison) -> None:
    async with agent("worker") as worker, agent("caller") as caller, agent("buyer") as buyer:
        ran = await serve(worker, is_repaired=True)
        await check_question(buyer, source, seen)
        await check_rights(buyer, source, seen)
        node.operate_when_ready("queue", "retry", "acme/flaky", "--failed")
        found = await outcome(caller.handle("flaky", "failed").result(wait=ANSWER_SECONDS))
        seen.same(f"{source}: the failed job", found, "AGAIN")
        await check_backlog(node, ran, source, seen)


def check_cluster(nodes: list[Member], policy: str, source: str, seen: Comparison) -> None:
    for node in nodes:
        node.begin()
    for node in nodes:
        node.finish_start(CLUSTER_SECONDS)
    seen.same(f"{source}: the policy", nodes[0].operate_when_ready("policy", "show", "acme"), policy)
    asyncio.run(check_stored(nodes[0], source, seen))


def check_unpacked(programs: str, home: pathlib.Path, seen: Comparison) -> None:
    policy = json.loads((home / "want.json").read_text())["policy"]
    with members(programs, home) as nodes:
        check_cluster(nodes, policy, "disks", seen)
    with members(programs, home) as nodes:
        for node in nodes:
            os.rename(node.data, f"{node.data}.old")
            node.operate("backup", "restore", "--from", "backup", "--node", node.name)
        check_cluster(nodes, policy, "backup", seen)


def check(programs: str, only: str = "") -> int:
    archives = originals("approvals.txz", only)
    use_build(programs)
    return 0 if all(check_archives(__file__, programs, archives, AGE_SECONDS)) else 1


# --- make ------------------------------------------------------------------------------------------


def form_cluster(nodes: list[Member]) -> None:
    first = nodes[0]
    for node in nodes:
        verb = ["create"] if node is first else ["join", first.operate_when_ready("cluster", "token", "-o", "name")]
        options = [*node.options(), "--region", REGIONS[node.name], "--no-start"]
        subprocess.check_output([node.programs / "posthouse", "cluster", *verb, *options], stdin=subprocess.DEVNULL)
        node.start(CLUSTER_SECONDS)
    for tenant in ("acme", "globex"):
        first.operate_when_ready("tenant", "create", tenant, "--root", f"{tenant}.root")


def grant_rights(node: Member) -> None:
    for name, tenant, *options in (
        ("worker", "acme", "--serve", "refund", "--serve", "index", "--serve", "flaky"),
        ("caller", "acme"),
        ("gone", "acme"),
        ("buyer", "globex"),
    ):
        node.operate("credential", "create", name, "--root", f"{tenant}.root", "--out", f"{name}.cred", *options)
    fingerprint = run_offline(node, "root", "show", "globex.root", "-o", "name")
    node.operate(
        "policy", "admit", "globex/*", "--skill", "refund", "--fingerprint", fingerprint, "--root", "acme.root"
    )
    node.operate("policy", "revoke", "gone", "--root", "acme.root")


async def make_jobs(node: Member) -> None:
    async with agent("worker") as worker, agent("caller") as caller, agent("buyer") as buyer:
        await serve(worker, is_repaired=False)
        job = await buyer.submit("acme/refund", "order 7", key="asking", timeout=DAY_SECONDS)
        await job.question()
        await outcome(caller.call("flaky", "again", key="failed"))
        node.operate("queue", "pause", "acme/index")
        for first in range(0, BACKLOG, 200):
            numbers = range(first, first + 200)
            await asyncio.gather(*(caller.submit("index", n, key=f"k{n}", timeout=DAY_SECONDS) for n in numbers))


def make(programs: str, commit: str) -> int:
    use_build(programs)
    archive = FOLDER / f"{commit}.approvals.txz"
    with tempfile.TemporaryDirectory(prefix="ph-") as folder:
        home = pathlib.Path(folder)
        with members(programs, home) as nodes:
            form_cluster(nodes)
            grant_rights(nodes[0])
            asyncio.run(make_jobs(nodes[0]))
            nodes[0].operate_when_ready("cluster", "backup", str(home / "backup"))
            policy = nodes[0].operate("policy", "show", "acme")
        (home / "want.json").write_text(json.dumps({"policy": policy}))
        pack(home, archive, keeps=lambda path: path.suffix != ".tmp")
    print(archive)
    return 0


def main() -> int:
    match sys.argv[1:]:
        case ["check", programs, *only] if len(only) < 2:
            return check(os.path.abspath(programs), *only)
        case ["unpacked", programs, folder]:
            return run_unpacked(check_unpacked, programs, folder)
        case ["make", programs, commit]:
            return make(os.path.abspath(programs), commit)
    print(__doc__, file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main())
