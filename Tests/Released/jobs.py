#!/usr/bin/env python3
"""Roots, credentials, jobs and catalogue records that a released version stored still work.

  jobs.py check BIN [COMMIT]   open each archive (or one) with the programs in BIN and this checkout's Python package;
                               exit status 0: all is there, 1: something differs or an archive is missing
  jobs.py make BIN COMMIT      write COMMIT.jobs.txz

An archive holds two tenants' roots and credentials, one of them rotated; finished, failed, cancelled, delayed, grouped
and large jobs; a stored stream; and a signed record."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import pathlib
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator

from agents import ANSWER_SECONDS, use_build
from archives import FOLDER, Comparison, check_archives, originals, pack, run_unpacked
from calls import Node, Peer, outcome, posthouse

LARGE = "0123456789" * 250_000
PARTS = 500
DELAY_SECONDS = 300


def agent(name: str) -> posthouse.Agent:
    """Roots and credentials are in the working directory."""
    return posthouse.Agent(credential=pathlib.Path(f"{name}.cred"))


def run_offline(node: Node, *words: str) -> str:
    return subprocess.check_output([node.programs / "posthouse", *words], stdin=subprocess.DEVNULL, text=True).strip()


async def serve(worker: posthouse.Agent) -> list[str]:
    """Starts the skills. Returns a list that gets an entry for each call that runs."""
    ran = []

    @worker.skill("shout", callers=["globex"], description="Repeats a sentence loudly.")
    async def shout(call: posthouse.Call[str]) -> str:
        ran.append(call.input[:10])
        if call.input == "wrong":
            raise ValueError("not this one")
        return call.input.upper()

    @worker.skill("count")
    async def count(call: posthouse.Call) -> AsyncIterator[int]:
        ran.append("count")
        for number in range(call.input):
            yield number

    await worker.start()
    return ran


async def collect(stream: AsyncIterator[object]) -> list[object]:
    return [part async for part in stream]


# --- check -----------------------------------------------------------------------------------------


async def check_record(caller: posthouse.Agent, partner: posthouse.Agent, seen: Comparison) -> None:
    deadline = time.monotonic() + ANSWER_SECONDS
    while not (found := await partner.search("loudly")) and time.monotonic() < deadline:
        await asyncio.sleep(0.05)
    seen.same("the record, without a worker", [(one.name, one.is_verified) for one in found], [("acme/shout", True)])
    seen.same("the record's schema", (await caller.describe("acme/shout")).input_schema, {"type": "string"})


async def check_jobs(caller: posthouse.Agent, partner: posthouse.Agent, failure: str, seen: Comparison) -> None:
    results = {key: key.upper() for key in ("done", "delayed", "a", "b", "c")} | {"large": LARGE, "wrong": failure}
    for key, result in results.items():
        seen.same(f"the job {key}", await outcome(caller.handle("shout", key).result(wait=ANSWER_SECONDS)), result)
    parts = await outcome(collect(caller.handle("count", "parts").stream(wait=ANSWER_SECONDS)))
    seen.same("the stored stream", parts, list(range(PARTS)))
    found = await outcome(partner.handle("acme/shout", "partner").result(wait=ANSWER_SECONDS))
    seen.same("the partner's job", found, "PARTNER")
    for key, state in (("tomorrow", "delayed"), ("cancelled", "cancelled")):
        seen.same(f"the job {key}", (await caller.handle("shout", key).status()).state, state)


async def check_stored(node: Peer, failure: str, seen: Comparison) -> None:
    async with agent("caller") as caller, agent("partner") as partner, agent("worker") as worker:
        await check_record(caller, partner, seen)
        ran = await serve(worker)
        await check_jobs(caller, partner, failure, seen)
        seen.same("the group's order", [turn for turn in ran if len(turn) == 1], ["a", "b", "c"])
        seen.same("the calls that ran", sorted(ran), [LARGE[:10], "a", "b", "c", "delayed", "partner"])
        run_offline(node, "credential", "renew", "caller.cred", "--root", "acme.root", "--out", "renewed.cred")
        async with agent("renewed") as renewed:
            found = await outcome(renewed.call("shout", "other", key="done", timeout=ANSWER_SECONDS))
            seen.same("an idempotency key, after renewing", found, "DONE")


def check_unpacked(programs: str, home: pathlib.Path, seen: Comparison) -> None:
    want = json.loads((home / "want.json").read_text())
    with contextlib.chdir(home), Peer(programs, home, "one", *want["ports"]) as node:
        asyncio.run(check_stored(node, want["failure"], seen))


def check(programs: str, only: str = "") -> int:
    archives = originals("jobs.txz", only)
    use_build(programs)
    return 0 if all(check_archives(__file__, programs, archives, age_seconds=2 * DELAY_SECONDS)) else 1


# --- make ------------------------------------------------------------------------------------------


def make_credentials(node: Peer) -> None:
    roots = {}
    for tenant in ("acme", "globex"):
        node.create_tenant(tenant)
        run_offline(node, "root", "create", tenant)
        roots[tenant] = run_offline(node, "root", "show", f"{tenant}.root", "-o", "name")
    for name, tenant, *options in (
        ("worker", "acme", "--serve", "shout", "--serve", "count", "--trust", f"globex={roots['globex']}"),
        ("caller", "acme"),
        ("partner", "globex", "--trust", f"acme={roots['acme']}"),
    ):
        files = ["--root", f"{tenant}.root", "--out", f"{name}.cred"]
        node.run("credential", "create", name, "--url", node.url, *files, *options)


async def make_jobs(node: Peer) -> object:
    """Returns the outcome of the job that fails."""
    async with agent("caller") as caller, agent("partner") as partner:
        async with agent("worker") as worker:
            await serve(worker)
            await caller.call("shout", "done", key="done")
            failure = await outcome(caller.call("shout", "wrong", key="wrong"))
            await collect(caller.stream("count", PARTS, key="parts"))
        await caller.submit("shout", "delayed", key="delayed", delay=DELAY_SECONDS)
        await caller.submit("shout", "tomorrow", key="tomorrow", delay=86_400)
        run_offline(node, "credential", "rotate", "worker.cred", "--root", "acme.root", "--out", "worker.cred")
        async with agent("worker") as worker:
            await serve(worker)
        for turn in "abc":
            await caller.submit("shout", turn, key=turn, group="talk")
        await caller.submit("shout", LARGE, key="large")
        cancelled = await caller.submit("shout", "cancelled", key="cancelled")
        await cancelled.cancel()
        await partner.submit("acme/shout", "partner", key="partner")
    return failure


def make(programs: str, commit: str) -> int:
    use_build(programs)
    archive = FOLDER / f"{commit}.jobs.txz"
    # Below the kernel's range for outgoing connections.
    ports = random.sample(range(20_000, 32_000), 2)
    with tempfile.TemporaryDirectory(prefix="ph-") as folder, contextlib.chdir(folder):
        home = pathlib.Path(folder)
        with Peer(programs, home, "one", *ports) as node:
            make_credentials(node)
            failure = asyncio.run(make_jobs(node))
        (home / "want.json").write_text(json.dumps({"failure": failure, "ports": ports}))
        pack(home, archive)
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
