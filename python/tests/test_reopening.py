"""In a notebook or a test, a skill is defined again and an agent is opened again."""

import asyncio
import linecache
import sys
import types

import pytest
from harness.package import SOON, code_of
from harness.serving import echo
from posthouse import Agent, BlockingAgent, Call


def test_the_next_call_reaches_the_new_definition(skill, serving, gate):
    hooks = []
    agent = serving(gate.handle, on_stop=lambda: hooks.append("stop"))
    running = agent.submit(skill, "old")
    gate.wait_for()

    @agent.skill(skill, on_start=lambda: hooks.append("start"))
    def double(call: Call[int]):
        return 2 * call.input

    waiting = agent.submit(skill, 2)
    gate.open()
    assert (running.result(SOON), waiting.result(SOON), hooks) == ("old", 4, ["stop", "start"])
    assert code_of(agent.call, skill, "text") == "invalid_request"


async def test_serve_outlasts_new_definitions_and_raises_for_a_faulty_one(skill, settings):
    async with Agent(**settings("worker")) as agent:
        agent.skill(skill)(echo)
        serving = asyncio.create_task(agent.serve())
        for number in range(5):
            agent.skill(skill)(echo)
            await asyncio.sleep(0)
            agent.skill(skill)(lambda call, number=number: number)
            assert await agent.call(skill, timeout=SOON) == number and not serving.done()
        agent.skill(skill, input_schema={"type": "mistyped"})(echo)
        with pytest.raises(ValueError, match="input_schema"):
            await asyncio.wait_for(serving, SOON)


@pytest.mark.parametrize("closes", [True, False])
def test_an_agent_opens_again_in_another_event_loop(skill, settings, closes):
    agent = Agent(**settings("worker"))
    agent.skill(skill)(echo)

    async def use():
        await agent.open()
        await agent.start()
        results = await asyncio.gather(*(agent.call(skill, agent.fingerprint, timeout=SOON) for _ in range(4)))
        if closes:
            await agent.close()
        return results

    assert asyncio.run(use()) == asyncio.run(use()) == asyncio.run(use())
    asyncio.run(agent.close())


def test_a_cell_that_runs_again_replaces_its_agent(skill, settings, sandbox, monkeypatch):
    names = {"make": lambda: sandbox.enter_context(BlockingAgent(**settings("worker"))), "skill": skill}
    shell = types.SimpleNamespace(execution_count=0, user_global_ns=names)
    monkeypatch.setitem(sys.modules, "IPython", types.SimpleNamespace(get_ipython=lambda: shell))

    def run(cell):
        shell.execution_count += 1
        file = f"<cell {shell.execution_count}>"
        monkeypatch.setitem(linecache.cache, file, (len(cell), None, cell.splitlines(True), file))
        exec(compile(cell, file, "exec"), names)

    serve = "\nagent.skill(skill)(lambda call: {})\nagent.start()"
    run("agent = make()" + serve.format(1))
    fingerprint = names["agent"].fingerprint
    run("caller = make()")
    run("agent = make()" + serve.format(2))
    assert names["agent"].fingerprint == fingerprint, "the new agent has the directory"
    run("agent = make()  # edited" + serve.format(3))
    assert {names["caller"].call(skill, timeout=SOON) for _ in range(10)} == {3}
