"""A session's calls reach one worker, or fail."""

import asyncio
from unittest import mock

import pytest
from harness.package import SOON, code_of, raised
from posthouse import Agent, Ask, Caller, PosthouseError
from posthouse._calls.calls import Calls


@pytest.fixture
def workers(skill, new_agent):
    """Two replicas with two skills each."""
    agents = [new_agent("worker") for _ in range(2)]
    for number, agent in enumerate(agents):
        for name in (skill, f"{skill}-other"):
            agent.skill(name)(lambda call, number=number: [number, call.worker] if call.input is None else 1 / 0)
        agent.start()
    return agents


async def test_concurrent_first_calls_agree_across_skills(skill, workers, settings):
    async with Agent(**settings("caller")) as agent:
        session = agent.session()
        results = await asyncio.gather(*(session.call(name) for name in [skill, f"{skill}-other"] * 20))
    assert {address for _, address in results} == {session.worker}


def test_a_job_or_an_error_chooses_the_worker_too(skill, workers, new_agent):
    agent = new_agent("caller")
    unread, read, failed = agent.session(), agent.session(), agent.session()
    job = unread.submit(skill)
    assert unread.call(skill) == job.result(SOON) and job.worker == unread.worker
    assert read.submit(skill).result(SOON)[1] == read.worker
    assert code_of(failed.call, skill, "fail") == "call_failed" and failed.worker


def test_a_session_never_reaches_another_worker(skill, workers, new_agent):
    agent = new_agent("caller")
    number, address = agent.session().call(skill)
    session = agent.session(address)
    assert list(session.stream(skill)) == [[number, address]]
    assert code_of(agent.call, skill, worker="mistyped") == "bad_request"
    workers[number].close()
    assert code_of(session.call, skill) == "worker_gone"


def ask_until_yes(call):
    if not call.answer:
        raise Ask(call.worker)
    return call.worker


def test_a_first_call_resumes_where_it_has_asked(skill, serving, new_agent):
    def answer(question):
        askers.append(question.value)
        return len(askers) == 12

    askers = []
    for _ in range(2):
        serving(ask_until_yes)
    session = new_agent("caller").session()
    assert {session.call(skill, on_question=answer), *askers} == {session.worker}


def test_a_first_call_that_has_asked_ends_with_its_worker(skill, serving, new_agent):
    def redeploy(question):
        serving(ask_until_yes)
        first.close()
        return True

    first = serving(ask_until_yes)
    assert code_of(new_agent("caller").session().call, skill, on_question=redeploy) == "worker_gone"


def test_a_first_call_that_leaves_its_session_fails(skill, serving, new_agent):
    async def handler(call):
        yield "begun"
        if call.input:
            await asyncio.Event().wait()

    session = new_agent("caller").session()
    first = serving(handler)
    parts = session.stream(skill, True)
    next(parts)
    session.call(skill)
    first.close(0)
    serving(lambda call: iter(["begun"]))
    assert "first call has finished at another worker" in str(raised(list, parts))


@pytest.mark.parametrize("given", [None, "fail"])
def test_a_failed_read_of_the_first_job_chooses_no_worker(skill, workers, new_agent, given):
    async def refuse(calls, *arguments, **options):
        exchange = await follow(calls, *arguments, **options)
        exchange.end()
        exchange.fail(PosthouseError("refused", "rate_limited"))
        return exchange

    follow = Calls.follow
    agent = new_agent("caller")
    session = agent.session()
    agent.handle(skill, session.submit(skill, given).key).question(SOON)
    with mock.patch.object(Calls, "follow", refuse):
        assert code_of(session.call, skill) == "rate_limited"
    assert session.call(skill)[1] == session.worker


def test_only_a_first_job_with_a_known_end_lets_the_next_call_choose(skill, workers, new_agent):
    agent = new_agent("caller")
    cancelled, expired, erased = agent.session(), agent.session(), agent.session()
    cancelled.submit(skill, delay=60).cancel()
    agent.submit(skill, group="blocked", delay=60)
    expired.submit(skill, group="blocked", timeout=1)
    assert cancelled.call(skill) and expired.call(skill)
    erased.submit(skill).erase()
    assert code_of(erased.call, skill) == "worker_gone"


def test_a_control_call_passes_a_full_worker(skill, serving, gate):
    async def handler(call):
        return "stopped" if call.is_control else await gate.handle(call)

    agent = serving(handler, concurrency=1, control_slots=1)
    agent.submit(skill)
    assert agent.call(skill, worker=gate.wait_for().worker, control=True, timeout=SOON) == "stopped"


def test_only_a_verified_caller_is_known_by_its_name():
    ids = [Caller("ada", "acme", key, is_verified).id for is_verified in (True, False) for key in "12"]
    assert ids == ["acme/ada", "acme/ada", "acme#1", "acme#2"]
