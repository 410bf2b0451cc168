"""mypy and pyright, both strict, report exactly the marked lines of a program with typed skills."""

import importlib.util
import json
import pathlib
import re
import shutil
import subprocess
import sys

import pytest
from harness.node import ROOT

pytestmark = pytest.mark.slow

PROGRAM = """
from dataclasses import dataclass
from typing import Any, assert_type

from posthouse import Agent, BlockingAgent, Call, FoundSkill

@dataclass
class Order:
    count: int

@dataclass
class Receipt:
    cents: int

agent = Agent("shop")

@agent.skill("typed", examples=[Order(1)])
async def typed(call: Call[Order]) -> Receipt:
    assert_type(call.input, Order)
    async for part in call.parts():
        assert_type(part, Order)
    print(call.input.cuont)  # wrong
    return call.input  # wrong

@agent.skill("untyped")
def untyped(call: Call) -> None:
    assert_type(call.input, Any)

@agent.skill("no-call")  # wrong
def no_call(order: Order) -> None: ...

async def use() -> str:
    page = await agent.search("orders")
    assert_type(page.next_page_token, str | None)
    assert_type(await agent.describe(page[0]), FoundSkill)
    assert_type(await agent.call("a"), Any)
    assert_type(await agent.call(page[0], Order(1), result_type=Receipt), Receipt)
    assert_type(await agent.call("a", result_type=list[Receipt]), list[Receipt])
    assert_type(await agent.call("a", result_type=Receipt | None), Receipt | None)
    async for part in agent.stream("a", result_type=Receipt):
        print(part.count)  # wrong
    job = await agent.submit(page[0])
    assert_type(await job.result(), Any)
    assert_type(await job.result(result_type=Receipt), Receipt)
    assert_type(await anext(job.stream(result_type=Receipt)), Receipt)
    await agent.call(page)  # wrong
    return await agent.call("a", result_type=Receipt)  # wrong

def block(other: BlockingAgent) -> None:
    text: str = other.call("a")
    print(text, other.call("a")["any"].thing)
    assert_type(next(other.stream("a")), Any)
    assert_type(next(other.stream("a", result_type=Receipt)), Receipt)
    assert_type(other.submit("a").result(result_type=Receipt), Receipt)
    assert_type(next(other.submit("a").stream(result_type=Receipt)), Receipt)
    print(other.call(other.search()[0], result_type=Receipt).count)  # wrong
"""


def command(checker):
    if checker == "mypy":
        return [sys.executable, "-m", "mypy"]
    pyright = importlib.util.find_spec("pyright")
    assert pyright and shutil.which("node"), "pyright or Node.js is missing: run ops/dev/setup everything"
    # The package's own launcher would ask the network for a newer version.
    return ["node", pathlib.Path(pyright.origin).with_name("dist") / "index.js"]


@pytest.mark.parametrize("checker", ["mypy", "pyright"])
def test_a_checker_reports_the_mistakes_and_nothing_else(tmp_path, checker):
    files = {
        "program.py": PROGRAM,
        "mypy.ini": f"[mypy]\nstrict = True\nfollow_imports = silent\nmypy_path = {ROOT / 'python'}\n",
        "pyrightconfig.json": json.dumps({"typeCheckingMode": "strict", "extraPaths": [str(ROOT / "python")]}),
    }
    marked = {number for number, line in enumerate(PROGRAM.splitlines(), 1) if line.endswith("# wrong")}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    done = subprocess.run([*command(checker), "program.py"], cwd=tmp_path, capture_output=True, text=True, timeout=140)
    found = {int(number) for number in re.findall(r"program\.py:(\d+):.* error:", done.stdout)}
    assert found == marked, done.stdout + done.stderr
