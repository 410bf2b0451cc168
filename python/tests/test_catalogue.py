"""Typed skills through a relay, `search` and `describe`, and handlers that were written for version 0.2.0."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from datetime import date

import pydantic
import pytest
from harness.node import poll
from harness.package import SOON, code_of, raised
from harness.serving import echo
from posthouse import Agent, Call, CallError, FoundSkill, HandlerError, RetryPolicy

DAY = date(2030, 1, 2)


@dataclass
class Order:
    day: date
    counts: list[int]


class Receipt(pydantic.BaseModel):
    total: int


def described(caller, name):
    poll(SOON, lambda: caller.search(pattern=name))
    return caller.describe(name)


def refusal(*call, **named):
    error = raised(*call, **named)
    return (error.code, error.data and error.data["path"]) if isinstance(error, CallError) else error


@pytest.mark.own_relay
@pytest.mark.quick
def test_a_typed_skill_checks_requests_and_results(skill, serving):
    runs = []

    def checkout(call: Call[Order]) -> Receipt:
        runs.append(call.input)
        if not call.input.counts:
            raise HandlerError("empty", data=call.input)
        return Receipt(total=sum(call.input.counts))

    caller = serving(checkout, retry=RetryPolicy(on=Exception), attempts=2)
    order = Order(DAY, [1, 2])
    wrong = Order(DAY, [1, "two"])
    assert refusal(caller.call, skill, wrong, key="k") == ("invalid_request", "counts[1]"), "a wrong field"
    assert "counts[1]" in str(raised(caller.call, skill, wrong)), "is named in the text"
    assert code_of(caller.call, skill, order, result_type=complex) == "TypeError", "an unusable result_type"
    assert caller.call(skill, order, key="k", result_type=Receipt) == Receipt(total=3), "the key is free"
    assert runs == [order], "only the valid request has run"
    job = caller.submit(skill, order)
    assert (job.result(), job.result(result_type=Receipt)) == ({"total": 3}, Receipt(total=3)), "a handle"
    error = raised(job.result, result_type=Order)
    assert (error.code, error.data) == ("invalid_result", {"path": "day", "result": {"total": 3}}), "a wrong result"
    assert raised(caller.call, skill, Order(DAY, [])).data["day"] == "2030-01-02", "an error's data"
    caller.skill("forward")(lambda call: caller.call(skill, wrong))
    caller.start()
    assert code_of(caller.call, "forward") == "call_failed", "a handler's own invalid call is not its caller's fault"


def test_each_part_of_a_typed_stream_is_checked(skill, serving):
    async def totals(call: Call[Order]) -> AsyncIterator[Receipt]:
        async for order in call.parts():
            yield Receipt(total=order.day.day)

    caller = serving(totals, stream_input=True, retry=RetryPolicy(on=Exception))
    orders = [Order(DAY, [])] * 2
    wanted = [Receipt(total=2)] * 2
    assert list(caller.stream(skill, iter(orders), result_type=Receipt)) == wanted, "parts"
    assert caller.call(skill, iter(orders), result_type=list[Receipt]) == wanted, "all at once"
    assert list(caller.submit(skill, iter(orders)).stream(result_type=Receipt)) == wanted, "of a handle"
    assert refusal(caller.call, skill, iter([*orders, {}])) == ("invalid_request", "day"), "a wrong part"


def test_a_written_schema_checks_requests(skill, serving):
    schema = {"type": ["object", "string"], "maxLength": 3, "properties": {"age": {"minimum": 0}}}
    caller = serving(echo, input_schema=schema, listed=False)
    assert [caller.call(skill, one) for one in ("é😀\n", {"age": 1})] == ["é😀\n", {"age": 1}], "what fits"
    for request, path in (({"age": -1}, "age"), ("long", ""), (b"{}", "")):
        assert refusal(caller.call, skill, request) == ("invalid_request", path), f"{request} does not"


def test_a_record_that_cannot_be_used_is_refused(serving):
    def unsupported(call: Call[complex]): ...

    for handler, options, code in (
        (unsupported, {}, "TypeError"),
        (echo, {"input_schema": Order}, "TypeError"),
        (echo, {"input_schema": "{"}, "ValueError"),
        (echo, {"input_schema": {"$ref": "#/nowhere"}}, "ValueError"),
        (echo, {"examples": "one"}, "TypeError"),
        (echo, {"examples": ["x" * 3000]}, "too_large"),
        (echo, {"version": 2}, "TypeError"),
    ):
        assert code_of(serving, handler, **options) == code, f"{handler.__name__} with {options!s:.40}"


@pytest.mark.own_relay
def test_no_annotation_docstring_or_tag_stops_a_handler(new_agent, log):
    worker = new_agent("worker")
    annotations = [Call, Order, int, complex, 5, [], "Unknown", "any words", "1 / 0", "Call[Unknown]", Iterator]
    for number, annotation in enumerate(annotations):

        def handler(call):
            return call.input

        handler.__annotations__ = {"call": annotation, "return": annotation}
        handler.__doc__ = "\0\ud800" + "é" * 9000
        worker.skill(f"released-{number}")(handler)
    tags = {"long": "x" * 300, **{f"tag{number}": number for number in range(40)}}
    worker.skill("released-tags", description="x" * 9000, tags=tags)(echo)
    worker.start()
    answers = {worker.call(f"released-{name}", b"same") for name in [*range(len(annotations)), "tags"]}
    assert answers == {b"same"}, "no annotation, docstring or tag stops a handler"
    for words in ("requests are not checked", "is cut to 8192 bytes", "omits 9 tags"):
        assert log.has(words), f"the log says: {words}"


def test_types_require_no_other_package(sandbox, settings):
    done = sandbox.program(f"""
import dataclasses, sys, uuid
sys.modules["pydantic"] = sys.modules["typing_extensions"] = None
Key = dataclasses.make_dataclass("Key", [("id", uuid.UUID)])
with BlockingAgent(**{settings("worker")!r}) as agent:
    @agent.skill("bare")
    def bare(call: Call[Key]) -> Key:
        return call.input
    agent.start()
    print(agent.call("bare", Key(uuid.UUID(int=7)), result_type=Key).id.int)
""")
    assert done.stdout == "7\n", done


@pytest.mark.own_relay
def test_search_and_describe_return_a_skills_record(new_agent):
    def checkout(call: Call[Order]) -> Receipt:
        """Charges for groceries.

        It takes cards."""
        return Receipt(total=1)

    worker = new_agent("worker")
    worker.skill("shop-hidden", listed=False)(checkout)
    worker.skill("shop-quiet", description="", output_schema='\ufeff{"type": "object"}')(checkout)
    worker.skill("shop-till", tags={"desk": "1"}, version="2", examples=["Äpfel", Order(DAY, [])])(checkout)
    worker.start()
    caller = new_agent("caller")
    till = described(caller, "shop-till")
    assert till.description == "Charges for groceries.\n\nIt takes cards.", "the docstring"
    assert (till.name, till.tenant, till.version, till.tags) == ("acme/shop-till", "acme", "2", {"desk": "1"}), (
        "the record"
    )
    assert till.examples == ["Äpfel", '{"day":"2030-01-02","counts":[]}'], "its examples"
    assert (till.input_schema["required"], till.output_schema["title"]) == (["day", "counts"], "Receipt"), "its schemas"
    quiet = described(caller, "shop-quiet")
    assert (quiet.description, quiet.output_schema) == ("", {"type": "object"}), "arguments replace both"
    for query in ({"words": "GROCERY"}, {"words": "äpfel"}, {"tags": {"desk": "1"}, "tenant": "acme"}):
        assert [one.name for one in caller.search(**query)] == [till.name], f"a search for {query}"
    first = caller.search(pattern="shop-*", limit=1)
    last = caller.search(pattern="shop-*", limit=1, page_token=first.next_page_token)
    assert ([one.name for one in first + last], last.next_page_token) == ([quiet.name, till.name], None), "pages"
    assert (code_of(caller.describe, "shop-hidden"), caller.discover("shop-hidden")) == ("not_found", []), (
        "an unlisted skill"
    )
    assert [caller.call(one, Order(DAY, [])) for one in (till, "shop-hidden")] == [{"total": 1}] * 2, (
        "both can be called"
    )
    caller.trust_skill(till, worker.fingerprints[till.name])
    assert (till.is_verified, caller.describe(till).is_verified) == (False, True), "a pin verifies a record"
    wrong = [{"words": 5}, {"tags": {"a": 1}}, {"tags": ["to"]}, {"limit": 0}, {"tenant": " "}]
    assert [code_of(caller.search, **one) for one in wrong] == ["TypeError"] * 3 + ["ValueError"] * 2, "bad queries"
    assert code_of(caller.call, FoundSkill(name="peer", kind="agent")) == "ValueError", "an agent of the registry"


async def test_an_async_agent_calls_a_found_skill_in_each_way(skill, settings):
    async with Agent(**settings("worker")) as worker:

        @worker.skill(skill)
        def days(call: Call[date]) -> Iterator[date]:
            yield call.input

        await worker.start()
        async with asyncio.timeout(30):
            while not (page := await worker.search(pattern=skill)):
                await asyncio.sleep(0.02)
        found = await worker.describe(page[0])
        assert found.output_schema == {"type": "array", "items": found.input_schema}, "a stream's schema"
        job = await worker.submit(found, DAY)
        results = [
            await worker.call(found, DAY, result_type=list[date]),
            await job.result(result_type=list[date]),
            [part async for part in worker.stream(found, DAY, result_type=date)],
            [part async for part in job.stream(result_type=date)],
        ]
        assert results == [[DAY]] * 4, "each way to call a found skill"
