"""A caller lists its own jobs by skill, state and user, in pages."""

import asyncio
import datetime
import json
import time

import pytest
from family import approve, await_status
from harness.package import SOON, raised
from harness.serving import echo
from posthouse import Agent, BlockingAgent, PosthouseError, Retry


def keys(page):
    return [job.handle.key for job in page]


@pytest.mark.quick
def test_jobs_are_listed_by_state(skill, serving):
    async def become(call):
        if call.input == "running":
            await asyncio.Future()
        if call.input in ("failed", "dead_letter"):
            raise ValueError() if call.input == "failed" else Retry()
        return None if call.input == "succeeded" else approve(call)

    agent = serving(become, attempts=1, concurrency=1)
    assert agent.jobs(skill) == [] and agent.jobs(skill).next_page_token is None
    agent.call(skill, "succeeded")
    states = ["succeeded", "failed", "dead_letter", "asking", "cancelled", "delayed", "running", "waiting"]
    for state in states:
        job = agent.submit(skill, state, key=state, delay=600 if state == "delayed" else 0)
        if state == "cancelled":
            job.cancel()
        await_status(job, state=state)
        # The order is by the relay's time in milliseconds.
        time.sleep(0.002)

    page = agent.jobs(skill)
    assert keys(page) == [job.status.state for job in page] == states[::-1], "a call without a key is not listed"
    assert all(abs(datetime.datetime.now(datetime.UTC) - job.created).total_seconds() < 180 for job in page)
    assert [keys(agent.jobs(skill, state=state)) for state in states] == [[state] for state in states]
    assert keys(agent.jobs(skill, state=["failed", "asking"])) == ["asking", "failed"]
    agent.handle(skill, "running").erase()
    assert "running" not in keys(agent.jobs(skill))


def test_a_list_has_the_handles_and_questions_of_each_user(skill, serving):
    agent = serving(approve)
    for user in ("ann", "bob", None):
        agent.submit(skill, f"of {user}", key="ticket", user=user).question(SOON)
    assert {job.handle.user for job in agent.jobs(skill)} == {"ann", "bob", None}
    assert agent.jobs(skill, user="eve") == []
    [job] = agent.jobs(skill, state="asking", user="bob")
    assert (job.handle.key, job.handle.user, job.status.question.value) == ("ticket", "bob", "of bob")
    job.handle.answer(job.status.question, True)
    assert job.handle.result(SOON) == ["of bob", True] and agent.jobs(skill, state="asking", user="bob") == []


async def test_pages_have_each_job_once_while_new_ones_arrive(skill, serving, settings):
    serving(echo).close()
    async with Agent(**settings("caller")) as agent:
        jobs = await asyncio.gather(*(agent.submit(skill) for _ in range(60)))
        assert len(await agent.jobs(skill)) == 50
        pages = [await agent.jobs(skill, limit=20)]
        while token := pages[-1].next_page_token:
            await agent.submit(skill)
            pages.append(await agent.jobs(skill, limit=20, page_token=token))
    listed = [job for page in pages for job in page]
    assert [len(page) for page in pages] == [20, 20, 20] and set(keys(listed)) == {job.key for job in jobs}
    assert [job.created for job in listed] == sorted((job.created for job in listed), reverse=True)


@pytest.mark.own_relay
def test_another_process_needs_only_the_credential(relay, sandbox):
    def agent(credential):
        return sandbox.enter_context(BlockingAgent(credential=credential))

    worker = agent(relay.credential("worker", "pay"))
    worker.skill("pay")(approve)
    worker.start()
    credential = relay.credential("site")
    job = agent(credential).submit("pay", "Pay?", key="ticket é", user="Zoë")
    job.question(SOON)
    assert agent(relay.credential("other")).jobs("pay") == [] and worker.jobs("pay") == []
    done = sandbox.program(f"""
import json
with BlockingAgent(credential={str(credential)!r}) as agent:
    [job] = agent.jobs("pay", state="asking")
    job.handle.answer(job.status.question, True)
    print(json.dumps([job.handle.key, job.handle.user]))
""")
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == ["ticket é", "Zoë"] and job.result(SOON) == ["Pay?", True]


def test_another_agent_sees_none_of_the_jobs(skill, serving, new_agent):
    serving(echo)
    new_agent("caller").submit(skill, key="ticket", user="ann")
    other = new_agent("other")
    assert other.jobs(skill) == other.jobs(skill, user="ann") == []
    assert keys(new_agent("caller").jobs(skill)) == ["ticket"]


@pytest.mark.slow
def test_a_job_with_a_long_key_is_listed(skill, serving):
    agent = serving(echo)
    agent.submit(skill, key="k" * 2_000)
    assert len(agent.jobs(skill)) == 1


def test_bad_input_gets_a_clear_error(skill, serving):
    agent = serving(echo)
    for change, words in [
        ({"state": "parked"}, "one of these: waiting"),
        ({"state": ["asking", "unknown"]}, "one of these: waiting"),
        ({"state": ""}, "state"),
        ({"state": [7]}, "state"),
        ({"limit": 0}, "1 to 200"),
        ({"limit": 201}, "1 to 200"),
        ({"limit": "5"}, "limit"),
        ({"page_token": "next"}, "page token"),
        ({"page_token": 7}, "page_token"),
        ({"state": 7}, "state"),
    ]:
        error = raised(agent.jobs, skill, **change)
        assert isinstance(error, TypeError | ValueError | PosthouseError) and words in str(error), (change, error)
    assert agent.jobs(skill, limit=200) == []
