#!/usr/bin/env python3
"""The code of docs/agents/catalogue.md runs, and prints what its comments say."""

import ast
import asyncio
import os
import re
import sys

from kit.lazy_package import posthouse
from kit.node import ROOT, Report, arguments


async def run(report: Report, settings: dict[str, str]) -> None:
    worker, *callers = re.findall(r"```python\n(.*?)```", (ROOT / "docs/agents/catalogue.md").read_text(), re.DOTALL)
    printed = []
    async with posthouse.Agent(**settings) as agent, asyncio.timeout(60):
        names = {"posthouse": posthouse, "agent": agent, "print": lambda *values: printed.append(values)}
        exec(worker, names)
        await agent.start()
        while not any(skill.workers for skill in await agent.search()):
            await asyncio.sleep(0.1)
        await eval(compile("".join(callers), "catalogue.md", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), names)
    for values, comment in zip(printed, re.findall(r"# (.*)", "".join(callers)), strict=True):
        report.check(f"it prints {comment}", " ".join(map(str, values)) == comment, values)


def main() -> int:
    a = arguments(__doc__)
    report = Report("catalogue-manual")
    os.environ["POSTHOUSE_AGENT_LIBRARY"] = f"{a.bin}/libposthouse_agent.so"
    from posthouse.testing import Relay

    with Relay(program=f"{a.bin}/posthoused") as relay:
        asyncio.run(run(report, relay.settings("translator")))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
