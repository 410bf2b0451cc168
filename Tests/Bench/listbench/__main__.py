"""The time for a page of 50 open questions among --jobs jobs of one skill. It exits with 1 beyond 100 ms.

The questions are the oldest jobs, so a list has to pass all others. Of those, one in a hundred is the listing
caller's own, and the rest are submitted in bulk."""

import asyncio
import contextlib
import logging
import pathlib
import statistics
import sys
import time
from typing import TYPE_CHECKING, Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "System"))

from harness.bulk_jobs import BulkJobs  # noqa: E402
from harness.load_meter import LoadReport  # noqa: E402
from harness.node import arguments  # noqa: E402
from harness.program import in_parallel  # noqa: E402
from harness.relay import Relay, Tenant  # noqa: E402

if TYPE_CHECKING:
    from posthouse import Agent

SKILL = "approve"
QUEUE = f"acme/{SKILL}"
PAGE_JOBS = 50
USERS = ("ann", "bob")
QUESTIONS = 2 * PAGE_JOBS * len(USERS)
MOST_MS = 100
ROUNDS = 21
DAY = 86_400


async def park(tenant: Tenant, caller: "Agent") -> None:
    from posthouse import Ask

    async def ask(call: Any) -> None:
        raise Ask(f"May {call.input} go on?", bool)

    async def submit(number: int) -> None:
        job = await caller.submit(SKILL, number, user=USERS[number % len(USERS)], timeout=DAY)
        await job.question(120)

    async with tenant.agent("worker") as worker:
        worker.skill(SKILL)(ask)
        await worker.start()
        await in_parallel(16, submit, range(QUESTIONS))


async def time_page(caller: "Agent", **selection: Any) -> float:
    began = time.perf_counter()
    page = await caller.jobs(SKILL, state="asking", limit=PAGE_JOBS, **selection)
    milliseconds = 1_000 * (time.perf_counter() - began)
    if (count := sum(job.status.question is not None for job in page)) != PAGE_JOBS:
        raise RuntimeError(f"a page has {count} questions, and not {PAGE_JOBS}")
    return milliseconds


async def measure(report: LoadReport, relay: Relay, count: int) -> None:
    tenant = relay.create_tenant("acme")
    node = relay.owner(QUEUE)
    own = count // 100
    async with tenant.agent("caller") as caller:
        await park(tenant, caller)
        await in_parallel(64, lambda number: caller.submit(SKILL, number, user=USERS[0], timeout=DAY), range(own))
        await asyncio.to_thread(BulkJobs(tenant, SKILL).submit, node, count - own - QUESTIONS)
        shown = relay.ask("queue", "show", QUEUE)
        report.same(
            f"the queue has {count:,} jobs", [shown["asking"], shown["waiting"]], [QUESTIONS, count - QUESTIONS]
        )
        report.time("the first list", await time_page(caller), MOST_MS, "ms")
        token = (await caller.jobs(SKILL, state="asking", limit=PAGE_JOBS)).next_page_token
        pages: dict[str, dict[str, Any]] = {
            "the first page": {},
            "the second page": {"page_token": token},
            "one user's page": {"user": USERS[0]},
        }
        for name, selection in pages.items():
            times = [await time_page(caller, **selection) for _ in range(ROUNDS)]
            report.time(f"{name} (worst {max(times):.0f} ms), median", statistics.median(times), MOST_MS, "ms")
    node.kill9()
    node.start()
    async with tenant.agent("caller") as caller:
        # The status waits until the node has loaded the queue.
        await caller.handle(SKILL, "unknown").status(300)
        report.time("the first list after a restart", await time_page(caller), MOST_MS, "ms")


def main() -> int:
    a = arguments(__doc__, jobs=1_000_000)
    if a.jobs < 1_000:
        sys.exit("--jobs must be at least 1000")
    logging.getLogger("posthouse").setLevel(logging.CRITICAL)
    report = LoadReport("lists", is_timed=True)
    with contextlib.ExitStack() as stack:
        asyncio.run(measure(report, Relay(stack, a.bin, keep=a.keep), a.jobs))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
