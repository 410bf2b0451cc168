"""Results and requests that break the rules of forms, or do not decode, end in an error with a code."""

import json
import subprocess
import sys

import pytest
from harness.package import SOON, raised
from harness.serving import echo
from posthouse import CallError

# The form and data of each piece.
PIECES = {
    "text that is not UTF-8": [(0x02, b"\xff")],
    "broken JSON": [(0x03, b"{")],
    "empty JSON": [(0x03, b"")],
    "deep JSON": [(0x03, b"[" * 500_000)],
    "a broken part": [(0x42, b"a"), (0x43, b"{"), (0x40, b"")],
    "a last piece that is continued": [(0x81, b"a")],
    "a stream that ends within a part": [(0xC2, b"a"), (0x40, b"")],
    "a change of kind": [(0x81, b"a"), (0x02, b"b")],
    "two payloads": [(0x02, b"a"), (0x02, b"b")],
    "a stream that ends as a payload": [(0x42, b"a"), (0x02, b"b")],
    "data without a kind": [(0x40, b"a")],
    "no payload": [(0x00, b"")],
}


async def send_pieces(exchange, name):
    for number, (form, data) in enumerate(PIECES[name], 1):
        await exchange.send(form, data, number == len(PIECES[name]))


# A worker's library turns a payload after a stream into one more part, as after a question.
@pytest.mark.parametrize("name", [name for name in PIECES if name != "a stream that ends as a payload"])
def test_a_malformed_result_is_invalid_however_it_is_read(skill, serving, name):
    async def answer(call):
        await send_pieces(call._reader.exchange, name)

    agent = serving(answer)
    job = agent.submit(skill)
    for error in (
        raised(agent.call, skill, timeout=SOON),
        raised(list, agent.stream(skill, timeout=SOON)),
        raised(job.result, SOON),
        raised(list, job.stream(SOON)),
    ):
        assert isinstance(error, CallError) and error.code == "invalid_result" and error.call_id, repr(error)


def test_a_malformed_request_does_not_reach_the_handler(skill, serving, monkeypatch):
    agent = serving(echo)
    monkeypatch.setattr("posthouse._calls.calls._prepare", str)
    monkeypatch.setattr("posthouse._calls.calls._send_request", send_pieces)
    codes = {name: getattr(raised(agent.call, skill, name, timeout=SOON), "code", "") for name in PIECES}
    assert codes == dict.fromkeys(PIECES, "invalid_request") | {"no payload": ""}


# This process has small stacks by default, and does not say that it runs on glibc.
LIKE_MUSL = """
import json, os, sys, threading
os.confstr = lambda name: None
threading.stack_size(96 << 10)
import posthouse
with posthouse.BlockingAgent(**json.loads(sys.argv[1])) as agent:
    try:
        agent.call(sys.argv[2])
    except posthouse.CallError as error:
        print(error.code, threading.stack_size() >> 10)
"""


def test_deep_json_does_not_overflow_a_small_stack(skill, serving, settings):
    async def answer(call):
        await send_pieces(call._reader.exchange, "deep JSON")

    serving(answer)
    line = [sys.executable, "-c", LIKE_MUSL, json.dumps(settings("caller")), skill]
    assert subprocess.check_output(line, text=True, timeout=60) == "invalid_result 96\n"
