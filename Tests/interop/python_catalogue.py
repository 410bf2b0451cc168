#!/usr/bin/env python3
"""Typed skills through a relay, `search` and `describe`, and handlers that were written for version 0.2.0."""

import asyncio
import sys
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from datetime import date

import pydantic
from kit.node import poll
from kit.package import SOON, code_of, raised, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from kit.serving import agent, echo, in_loop, serving, settings  # noqa: E402
from posthouse import Agent, Call, CallError, FoundSkill, HandlerError, RetryPolicy  # noqa: E402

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


def typed(case):
    runs = []

    def checkout(call: Call[Order]) -> Receipt:
        runs.append(call.input)
        if not call.input.counts:
            raise HandlerError("empty", data=call.input)
        return Receipt(total=sum(call.input.counts))

    caller = serving(case, checkout, retry=RetryPolicy(on=Exception), attempts=2)
    order = Order(DAY, [1, 2])
    wrong = Order(DAY, [1, "two"])
    case.same("a wrong field", refusal(caller.call, case.name, wrong, key="k"), ("invalid_request", "counts[1]"))
    case.check("is named in the text", "counts[1]" in str(raised(caller.call, case.name, wrong)))
    case.same("an unusable result_type", code_of(caller.call, case.name, order, result_type=complex), "TypeError")
    case.same("the key is free", caller.call(case.name, order, key="k", result_type=Receipt), Receipt(total=3))
    case.same("only the valid request has run", runs, [order])
    job = caller.submit(case.name, order)
    case.same("a handle", (job.result(), job.result(result_type=Receipt)), ({"total": 3}, Receipt(total=3)))
    error = raised(job.result, result_type=Order)
    case.same("a wrong result", (error.code, error.data), ("invalid_result", {"path": "day", "result": {"total": 3}}))
    case.same("an error's data", raised(caller.call, case.name, Order(DAY, [])).data["day"], "2030-01-02")
    caller.skill("forward")(lambda call: caller.call(case.name, wrong))
    caller.start()
    case.same("a handler's own invalid call is not its caller's fault", code_of(caller.call, "forward"), "call_failed")


def streams(case):
    async def totals(call: Call[Order]) -> AsyncIterator[Receipt]:
        async for order in call.parts():
            yield Receipt(total=order.day.day)

    caller = serving(case, totals, stream_input=True, retry=RetryPolicy(on=Exception))
    orders = [Order(DAY, [])] * 2
    wanted = [Receipt(total=2)] * 2
    case.same("parts", list(caller.stream(case.name, iter(orders), result_type=Receipt)), wanted)
    case.same("all at once", caller.call(case.name, iter(orders), result_type=list[Receipt]), wanted)
    case.same("of a handle", list(caller.submit(case.name, iter(orders)).stream(result_type=Receipt)), wanted)
    case.same("a wrong part", refusal(caller.call, case.name, iter([*orders, {}])), ("invalid_request", "day"))


def written_schema(case):
    schema = {"type": ["object", "string"], "maxLength": 3, "properties": {"age": {"minimum": 0}}}
    caller = serving(case, echo, input_schema=schema, listed=False)
    case.same("what fits", [caller.call(case.name, one) for one in ("é😀\n", {"age": 1})], ["é😀\n", {"age": 1}])
    for request, path in (({"age": -1}, "age"), ("long", ""), (b"{}", "")):
        case.same(f"{request} does not", refusal(caller.call, case.name, request), ("invalid_request", path))


def bad_options(case):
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
        case.same(f"{handler.__name__} with {options!s:.40}", code_of(serving, case, handler, **options), code)


def released(case):
    worker = agent(case, "worker")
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
    case.same("no annotation, docstring or tag stops a handler", answers, {b"same"})
    for words in ("requests are not checked", "is cut to 8192 bytes", "omits 9 tags"):
        case.check(f"the log says: {words}", case.log.has(words))


def without_pydantic(case):
    done = case.program(f"""
import dataclasses, sys, uuid
sys.modules["pydantic"] = sys.modules["typing_extensions"] = None
Key = dataclasses.make_dataclass("Key", [("id", uuid.UUID)])
with BlockingAgent(**{settings(case, "worker")!r}) as agent:
    @agent.skill("bare")
    def bare(call: Call[Key]) -> Key:
        return call.input
    agent.start()
    print(agent.call("bare", Key(uuid.UUID(int=7)), result_type=Key).id.int)
""")
    case.check("types need no other package", done.stdout == "7\n", done)


def records(case):
    def checkout(call: Call[Order]) -> Receipt:
        """Charges for groceries.

        It takes cards."""
        return Receipt(total=1)

    worker = agent(case, "worker")
    worker.skill("shop-hidden", listed=False)(checkout)
    worker.skill("shop-quiet", description="", output_schema='\ufeff{"type": "object"}')(checkout)
    worker.skill("shop-till", tags={"desk": "1"}, version="2", examples=["Äpfel", Order(DAY, [])])(checkout)
    worker.start()
    caller = agent(case, "caller")
    till = described(caller, "shop-till")
    case.same("the docstring", till.description, "Charges for groceries.\n\nIt takes cards.")
    case.same(
        "the record", (till.name, till.tenant, till.version, till.tags), ("acme/shop-till", "acme", "2", {"desk": "1"})
    )
    case.same("its examples", till.examples, ["Äpfel", '{"day":"2030-01-02","counts":[]}'])
    case.same(
        "its schemas", (till.input_schema["required"], till.output_schema["title"]), (["day", "counts"], "Receipt")
    )
    quiet = described(caller, "shop-quiet")
    case.same("arguments replace both", (quiet.description, quiet.output_schema), ("", {"type": "object"}))
    for query in ({"words": "GROCERY"}, {"words": "äpfel"}, {"tags": {"desk": "1"}, "tenant": "acme"}):
        case.same(f"a search for {query}", [one.name for one in caller.search(**query)], [till.name])
    first = caller.search(pattern="shop-*", limit=1)
    last = caller.search(pattern="shop-*", limit=1, page_token=first.next_page_token)
    case.same("pages", ([one.name for one in first + last], last.next_page_token), ([quiet.name, till.name], None))
    case.same(
        "an unlisted skill",
        (code_of(caller.describe, "shop-hidden"), caller.discover("shop-hidden")),
        ("not_found", []),
    )
    case.same(
        "both can be called", [caller.call(one, Order(DAY, [])) for one in (till, "shop-hidden")], [{"total": 1}] * 2
    )
    caller.trust_skill(till, worker.fingerprints[till.name])
    case.same("a pin verifies a record", (till.is_verified, caller.describe(till).is_verified), (False, True))
    wrong = [{"words": 5}, {"tags": {"a": 1}}, {"tags": ["to"]}, {"limit": 0}, {"tenant": " "}]
    case.same("bad queries", [code_of(caller.search, **one) for one in wrong], ["TypeError"] * 3 + ["ValueError"] * 2)
    case.same("an agent of the registry", code_of(caller.call, FoundSkill(name="peer", kind="agent")), "ValueError")


@in_loop
async def with_asyncio(case):
    async with Agent(**settings(case, "worker")) as worker:

        @worker.skill(case.name)
        def days(call: Call[date]) -> Iterator[date]:
            yield call.input

        await worker.start()
        async with asyncio.timeout(30):
            while not (page := await worker.search(pattern=case.name)):
                await asyncio.sleep(0.02)
        found = await worker.describe(page[0])
        case.same("a stream's schema", found.output_schema, {"type": "array", "items": found.input_schema})
        job = await worker.submit(found, DAY)
        results = [
            await worker.call(found, DAY, result_type=list[date]),
            await job.result(result_type=list[date]),
            [part async for part in worker.stream(found, DAY, result_type=date)],
            [part async for part in job.stream(result_type=date)],
        ]
        case.same("each way to call a found skill", results, [[DAY]] * 4)


if __name__ == "__main__":
    cases = [typed, streams, written_schema, bad_options, released, without_pydantic, records, with_asyncio]
    sys.exit(run_cases("python-catalogue", ARGUMENTS, cases, lanes=3))
