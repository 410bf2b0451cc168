#!/usr/bin/env python3
"""Calls on a volume that fills up: new calls are refused, while the backlog is read, worked off and purged, and its
space comes back. The backlog is also loaded after a crash, and leaves space for another tenant. Needs root (tmpfs)."""

# /// rows
# [queue-disk]
# shows = "a full disk refuses new calls only, and their space comes back"
# needs = ["root"]
# seconds = 240
# ///

import argparse
import asyncio
import functools
import hashlib
import os
import pathlib
import sys
import tempfile

from harness.disks import free_mib, small
from harness.node import Node, Report, arguments, poll
from harness.source_sdk import Agent, Call, SkytaleError

MIN_FREE_MIB = 128
REQUEST = os.urandom(1_000_000)
DIGEST = hashlib.sha256(REQUEST).hexdigest()


class Trial:
    """One node on the small volume, with its agents' directories elsewhere."""

    def __init__(self, report: Report, node: Node, mount: str, home: str, tenant: str = "acme") -> None:
        self.report = report
        self.node = node
        self.mount = mount
        self.home = home
        self.key = node.create_tenant(tenant)

    def agent(self, name: str) -> Agent:
        return Agent(name, f"http://{self.node.http}", self.key, data_dir=f"{self.home}/{name}")

    async def leave_free(self, mib: int) -> None:
        """Takes the volume's space with another file."""
        ballast = pathlib.Path(self.mount, "ballast")
        with ballast.open("ab") as file:
            os.posix_fallocate(file.fileno(), ballast.stat().st_size, max(int(free_mib(self.mount)) - mib << 20, 1))
        # The node looks at its volume once a second.
        await asyncio.sleep(1.5)

    async def work(self, keys: list[str]) -> list[str]:
        """Runs a worker until these stored calls have their results."""
        async with self.agent("worker") as worker, self.agent("caller") as caller:

            @worker.skill("digest")
            async def digest(call: Call) -> str:
                return hashlib.sha256(call.input).hexdigest()

            await worker.start()
            return [await caller.call("digest", b"", key=key, timeout=60) for key in keys]

    async def submit(self, prefix: str, count: int) -> tuple[list[str], str]:
        """Returns the keys of the stored calls, and the code of the first refusal."""
        keys: list[str] = []
        async with self.agent("caller") as caller:
            for number in range(count):
                try:
                    await asyncio.wait_for(caller.submit("digest", REQUEST, key=f"{prefix}{number}"), 20)
                except SkytaleError as error:
                    return keys, error.code
                keys.append(f"{prefix}{number}")
        return keys, ""

    async def expect_space(self, claim: str) -> None:
        is_back = poll(40, lambda: free_mib(self.mount) > MIN_FREE_MIB + 8 and self.node.get("/readyz")[0] == 200)
        self.report.check(claim, is_back, f"{free_mib(self.mount):.0f} MiB free")
        keys, code = await self.submit(claim, 1)
        self.report.check("a new call runs", await self.work(keys) == [DIGEST], code)
        pathlib.Path(self.mount, "ballast").unlink()

    async def run(self) -> None:
        check = self.report.check
        await self.work([])
        early, _ = await self.submit("early", 1)
        await self.work(early)

        keys, code = await self.submit("backlog", 400)
        check("a backlog fills the volume until a call is refused", code == "disk_full", (len(keys), code))
        await self.leave_free(MIN_FREE_MIB - 16)
        status, answer = self.node.call("POST", "/v1/tokens", {}, self.key)
        check("an agent can sign in on the full volume", status == 200, (status, answer.get("code")))
        self.node.kill9()
        self.node.start()
        async with self.agent("caller") as caller:
            result = await caller.call("digest", b"", key=early[0], timeout=30)
        check("after a crash on the full volume a stored result is read", result == DIGEST)
        check("the backlog is worked off, each request whole", await self.work(keys) == [DIGEST] * len(keys))
        await self.expect_space("its space comes back")

        await self.submit("purged", 100)
        await self.leave_free(MIN_FREE_MIB - 16)
        purge = self.node.posthouse("queue", "purge", "acme/digest", "--waiting", "--yes", check=False)
        check("a backlog is purged on the full volume", purge.returncode == 0, purge.stderr)
        await self.expect_space("the space of purged calls comes back")

        keys, _ = await self.submit("finished", 100)
        before = free_mib(self.mount)
        await self.work(keys)
        is_back = poll(40, lambda: free_mib(self.mount) > before + 24)
        check("the space of finished calls also comes back on a volume that is not full", is_back)
        await self.share_volume()

    async def share_volume(self) -> None:
        check = self.report.check
        other = Trial(self.report, self.node, self.mount, tempfile.mkdtemp(dir=self.home), "globex")
        await other.work([])
        await self.submit("large", 160)
        await self.leave_free(MIN_FREE_MIB + 12)
        warns = poll(20, lambda: "the disk is filling" in self.node.posthouse("check", check=False).stdout, 0.3)
        check("check warns of the filling disk", warns)
        _, code = await self.submit("beyond", 1)
        check("the tenant above its share is refused before the volume is full", code == "disk_full", code)
        keys, code = await other.submit("small", 2)
        check("another tenant goes on", await other.work(keys) == [DIGEST] * 2, code)


def on_volume(a: argparse.Namespace, report: Report, mount: str) -> None:
    extra = ["--set", f"disk.min_free={MIN_FREE_MIB}MiB", "--registry", "127.0.0.1:0"]
    with Node(a.bin, data=f"{mount}/data", keep=a.keep, extra=extra) as node, tempfile.TemporaryDirectory() as home:
        asyncio.run(Trial(report, node, mount, home).run())


def main() -> int:
    a = arguments(__doc__ or "")
    report = Report("queue-disk")
    if os.geteuid() != 0:
        return report.skip("NOT RUN: needs root to mount a small file system")
    # The last backlog must stay well above the minimum, as a node that is near it frees space at once.
    small("480m", functools.partial(on_volume, a, report))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
