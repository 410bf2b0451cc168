#!/usr/bin/env python3
"""With 10,000 skills of the longest names, /metrics stays under 2 MiB and busy skills get labels.  --skills N"""

# /// rows
# [metrics-skills]
# shows = "10,000 skills: /metrics under 2 MiB, labels for the busy ones"
# seconds = 900
# ///

import asyncio
import shutil
import sys
import time

from harness.many_skills import publish_skills
from harness.node import Node, Report, arguments, poll
from harness.prometheus import Scrape, promtool
from harness.source_sdk import Agent, Call

LABELS = 100


async def echo(call: Call) -> object:
    return call.input


async def load(report: Report, node: Node, tenant: str, key: str) -> list[Scrape]:
    """Calls more skills than there are labels, and then one that has found none."""
    skills = [f"zz-{number:03}-".ljust(128, "x") for number in range(LABELS + 10)]
    async with Agent("worker", f"http://{node.http}", key, data_dir=f"{node.home}/worker") as agent:
        for skill in skills:
            agent.skill(skill)(echo)
        await agent.start()
        idle = Scrape(await asyncio.to_thread(node.metrics))
        for skill in skills:
            await agent.call(skill, "x", timeout=60)
        spread = Scrape(await asyncio.to_thread(node.metrics))
        busy = {f"{tenant}/{skill}" for skill in skills}
        report.check("busy skills take all labels from idle ones", len(spread.skills & busy) == LABELS)
        report.check("the remaining calls count as other", spread.total("skill_calls_total", skill="other") == 10)
        late = min(busy - spread.skills)
        for _ in range(20):
            await agent.call(late, "x", timeout=60)
        last = Scrape(await asyncio.to_thread(node.metrics))
        report.check("a busier skill gets a label, with its calls", last.total("skill_calls_total", skill=late) == 20)
    return [idle, spread, last]


def main() -> int:
    a = arguments(__doc__, skills=10_000)
    report = Report("metrics-skills")
    if not shutil.which("promtool"):
        return report.absent("promtool is not on PATH")
    with Node(a.bin, keep=a.keep, extra=["--registry", "127.0.0.1:0"]) as node:
        publish_skills(node, a.skills)
        report.check("the node has the skills", poll(30, lambda: Scrape(node.metrics()).total("queues") == a.skills, 1))
        tenant = "z" * 63
        idle, spread, last = scrapes = asyncio.run(load(report, node, tenant, node.create_tenant(tenant)))
        report.check("the number of labels is bounded", all(len(one.skills) == LABELS for one in scrapes))
        fallen = spread.fallen_since(idle) + last.fallen_since(spread)
        report.check("no counter falls", not fallen, fallen[:3])
        size = len(last.text.encode())
        report.check("under 2 MiB, also if each value had 20 digits more", size + 20 * len(last.series) < 2 << 20, size)
        complaints = promtool("check", "metrics", text=last.text)
        report.check("promtool accepts the metrics", not complaints, complaints)
        report.check("idle skills are no problem for check", "backlog" not in node.posthouse("check").stdout)
        began = time.monotonic()
        node.metrics()
        report.number(f"a scrape of {size >> 10} KiB takes {time.monotonic() - began:.2f} s")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
