"""A job's status, stream and result agree with each other and with what a reader has seen."""

import asyncio
import itertools

import pytest
from harness.node import poll
from harness.package import SOON, code_of
from posthouse import HandlerError, PosthouseError, Retry

PARTS = list(range(50))


async def chat(call):
    for part in PARTS:
        yield part
    call.report_progress("written")
    match call.input:
        case "error":
            raise HandlerError("the model has failed")
        case "retry":
            raise Retry(0.01)
        case "pause":
            raise Retry(600, counts=False)
        case "hang":
            await asyncio.sleep(600)


def read(job):
    """The parts, and the code of the error behind them."""
    parts = []
    try:
        for part in job.stream(SOON):
            parts.append(part)
    except PosthouseError as error:
        return parts, error.code
    return parts, ""


def summary(job):
    status = job.status()
    return status.state, status.attempt, status.progress, status.code


@pytest.mark.parametrize(
    ("order", "state", "attempt", "code"),
    [
        ("finish", "succeeded", 1, ""),
        ("error", "failed", 1, "call_failed"),
        ("retry", "dead_letter", 2, "dead_letter"),
        ("hang", "failed", 1, "timeout"),
    ],
)
def test_an_ended_job_reads_as_it_did_live(serving, skill, order, state, attempt, code):
    job = serving(chat, attempts=2).submit(skill, order, timeout=3 if order == "hang" else 600)
    assert read(job) == (PARTS, code)
    assert read(job) == (PARTS, code)
    assert summary(job) == (state, attempt, "written", code)
    assert code_of(job.result) == code if code else job.result() == PARTS


@pytest.mark.parametrize(("order", "state"), [("pause", "delayed"), ("hang", "waiting")])
def test_a_paused_job_keeps_what_it_has_shown(serving, new_agent, skill, order, state):
    worker = serving(chat)
    job = new_agent("caller").submit(skill, order)
    assert poll(SOON, lambda: job.status().progress or job.status().state == "delayed")
    worker.close(0)
    assert poll(SOON, lambda: job.status().state == state)
    assert list(itertools.islice(job.stream(SOON), len(PARTS))) == PARTS
    assert summary(job) == (state, 1, "written", "")
    job.cancel()
    assert read(job) == (PARTS, "cancelled")
    assert summary(job) == ("cancelled", 1, "written", "cancelled")


@pytest.mark.parametrize(("value", "code"), [("x" * 200, "too_large"), (7, "invalid_request")], ids=["size", "type"])
def test_a_refused_job_has_one_code(serving, skill, value, code):
    job = serving(chat, max_input=100, input_schema={"type": "string"}).submit(skill, value)
    assert [code_of(job.result), read(job)[1], job.status().code] == [code] * 3
