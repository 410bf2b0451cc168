#!/usr/bin/env python3
"""MCP servers as skills, with the official SDK on both sides: lifespans, replicas, slots, losses and callers.

--sdk mcp-1|mcp-2  the version of the SDK"""

# /// rows
# [mcp-bridge]
# shows = "an MCP server as a skill: lifespan, replicas, slots, losses, callers"
# seconds = 420
# [mcp-bridge-1]
# shows = "a server on version 1 of the MCP SDK as a skill"
# args = "--sdk mcp-1"
# seconds = 300
# ///

import asyncio
import contextlib
import functools
import json
import logging
import subprocess
import sys
import time
import types
import warnings
from unittest import mock

from harness.mcp_sdk import use_sdk
from harness.node import ROOT
from harness.package import SOON, run_cases, use_package

ARGUMENTS = use_package(__doc__, sdk="mcp-2")
use_sdk(ARGUMENTS.sdk, "mcp-bridge")

import mcp  # noqa: E402
from harness.mcp_shop import IS_SDK_2, MODES, NOTE, Customer, Shop, soon  # noqa: E402
from harness.serving import cli  # noqa: E402
from posthouse import Agent, PosthouseError  # noqa: E402
from posthouse.integrations import mcp_skill  # noqa: E402
from posthouse.integrations._bridge import feed as bridge_feed  # noqa: E402
from posthouse.integrations._bridge import server as bridge_server  # noqa: E402
from posthouse.integrations._mcp_bridge import messages, profile  # noqa: E402

RELEASE = "d2d7aae"
META = {messages.RESERVED + "protocolVersion": "2026-07-28", messages.RESERVED + "clientCapabilities": {}}
CASES = []


class Stage(contextlib.AsyncExitStack):
    """One skill with its replicas and callers."""

    def __init__(self, case, mode):
        super().__init__()
        self.case = case
        self.mode = mode
        self.skill = f"{case.name}-{mode}"
        self.journal = []
        self.shops = {}
        self.workers = {}
        self._credential = case.relay.credential("worker", self.skill)

    def same(self, what, found, wanted=True):
        self.case.same(f"{self.skill}: {what}", found, wanted)

    async def agent(self, name):
        credential = self._credential if name == "worker" else self.case.relay.credential(name)
        agent = await Agent(credential=credential).open()
        self.push_async_callback(agent.close, 0)
        return agent

    async def serve(self, name, handler=mcp_skill.handler, shop=None, **options):
        self.shops[name] = shop or Shop(name, self.journal.append)
        self.workers[name] = await self.agent("worker")
        self.workers[name].skill(self.skill, **options)(handler(self.shops[name].server))
        await self.workers[name].start()
        return self.shops[name]

    async def customer(self, agent=None, connect=mcp_skill.connect, **options):
        transport = connect(agent or self.alice, self.skill, **options)
        return await self.enter_async_context(Customer(transport, self.mode))

    async def sees(self, line, times=1):
        return await soon(lambda: self.journal.count(line) >= times)

    async def raw(self, agent, timeout=300):
        """A function that sends one request of 2026-07-28, for what the SDK's client has no method."""
        reading, writing = await self.enter_async_context(mcp_skill.connect(agent, self.skill, timeout))

        async def send(method, **params):
            if method.startswith("notifications/"):
                return await writing.send(messages.load(messages.notification(method)))
            await writing.send(messages.load(messages.own_request(method, _meta=META, **params)))
            response = messages.dump(await reading.receive())
            return response.get("result") or response["error"]

        return send


def staged(*modes, when=True):
    def add(steps):
        async def run(case, mode):
            async with asyncio.timeout(120), Stage(case, mode) as stage:
                stage.alice = await stage.agent("alice")
                await steps(stage)

        @functools.wraps(steps)
        def in_each_mode(case):
            for mode in modes or MODES:
                asyncio.run(run(case, mode))

        if when:
            CASES.append(in_each_mode)

    return add


@staged()
async def lifespan(s):
    hooks = {name: functools.partial(s.journal.append, name) for name in ("on_start", "on_stop")}
    shop = await s.serve("a", **hooks)
    customer = await s.customer()
    paying = customer.begin("pay", item="lamp")
    await s.sees("lamp")
    s.same("a tool sees the lifespan's state", await customer.call("where"), "a")
    shop.gate.set()
    await paying
    await customer.subscribe()
    began = time.monotonic()
    await s.workers["a"].close(60)
    s.same("a listener does not hold up the drain", time.monotonic() - began < 20)
    events = [line for line in s.journal if line != "subscribed a"]
    s.same("it runs once, between the hooks", events, ["on_start", "start a", "lamp", "stop a", "on_stop"])


@staged("legacy")
async def failing_lifespan(s):
    failures = asyncio.Queue()

    async def fail():
        raise await failures.get()

    @contextlib.asynccontextmanager
    async def fragile(_):
        s.journal.append("start")
        if s.journal == ["start"]:
            raise OSError("no database")
        async with asyncio.TaskGroup() as group:
            failing = group.create_task(fail())
            yield
            failing.cancel()

    shop = Shop("a", s.journal.append)
    shop.core.lifespan = fragile
    (error,) = await asyncio.gather(s.serve("a", shop=shop), return_exceptions=True)
    s.same("start() raises its error", str(error), "no database")
    await s.workers["a"].start()
    customer = await s.customer()
    paying = customer.begin("pay", item="lamp")
    await s.sees("lamp")
    failures.put_nowait(OSError("the database has gone"))
    s.same("a later failure ends the running tool", await paying, "unknown")
    s.same("and the server starts again", await customer.question(), "red a")


@staged()
async def slots(s):
    shop = await s.serve("a", concurrency=1)
    for _ in range(20):
        await (await s.customer()).subscribe()
    alice = await s.customer()
    s.same("a question is answered in one slot beside 20 listeners", await alice.question(), "red a")
    paying = [alice.begin("pay", item="lamp") for _ in range(3)]
    await s.sees("lamp")
    hasty = await s.customer(timeout=3)
    await hasty.subscribe()
    s.same("work waits for a slot until its deadline", await hasty.call("pay", item="late"), "unknown")
    s.same("concurrency bounds the work", [s.journal.count("lamp"), s.journal.count("late")], [1, 0])
    shop.gate.set()
    s.same("the backlog runs", await asyncio.gather(*paying), ["a"] * 3)
    await hasty.edit()
    s.same("a subscription outlasts the timeout", await soon(lambda: hasty.changes == [NOTE]))


@staged(when=IS_SDK_2)
async def cancellation(s):
    await s.serve("a", concurrency=1)
    customer = await s.customer()
    paying = customer.begin("pay", item="lamp")
    await s.sees("lamp")
    paying.cancel()
    s.same("it reaches a tool that has the only slot", await s.sees("cancelled lamp"))
    s.same("the slot is free again", await customer.call("where"), "a")


@staged("auto", when=IS_SDK_2)
async def overflow(s):
    await s.serve("a", concurrency=1)
    await s.serve("b", concurrency=1)
    customer = await s.customer()
    paying = [customer.begin("pay", item="lamp") for _ in range(2)]
    s.same("one client can use both replicas", await s.sees("lamp", 2))
    for shop in s.shops.values():
        shop.gate.set()
    await asyncio.gather(*paying)


@staged()
async def legs(s):
    s.enter_context(mock.patch.multiple(bridge_feed, BUFFER_BYTES=2_000, LEG_SECONDS=0.3))
    await s.serve("a")
    await s.serve("b")
    customer = await s.customer()
    uris = [f"notes://page/{number}" for number in range(100)]
    await customer.subscribe(uris)
    await customer.edit(uris)
    await soon(lambda: len(customer.changes) >= len(uris))
    s.same("a subscription over many calls loses and repeats nothing", customer.changes, uris)


@staged()
async def lost_leg(s):
    await s.serve("a", attempt_timeout=3)
    customer = await s.customer()
    await customer.subscribe()
    s.same("a subscription's call loses its lease", await soon(lambda: s.case.log.has(f"{s.skill} is cancelled")))
    await customer.edit()
    await soon(lambda: customer.changes)
    await customer.call("where")
    s.same("it goes on where it was", (customer.changes, s.case.log.has("initialized again")), ([NOTE], False))


@staged()
async def replicas(s):
    await s.serve("a")
    customer = await s.customer()
    await customer.subscribe()
    await s.serve("b")
    s.same("questions return to their replica", [await customer.question() for _ in range(6)], ["red a"] * 6)
    customer.may_answer.clear()
    customer.is_asked.clear()
    asked = customer.question()
    await customer.is_asked.wait()
    closing = asyncio.create_task(s.workers["a"].close(60))
    others = [await s.customer() for _ in range(2)]
    s.same("a draining replica takes no new work", [await one.call("where") for one in others], ["b"] * 2)
    customer.may_answer.set()
    s.same("but the answer to its question", await asked, "red a")
    await asyncio.wait_for(closing, 30)
    s.same("an idle listener hears that it may have missed a change", await soon(lambda: customer.changes == [NOTE]))
    s.same("the client goes on", [await customer.question(), await customer.edit()], ["red b", "b"])
    s.same("with its subscription", await soon(lambda: customer.changes == [NOTE] * 2))
    s.same("which a session has repeated", "subscribed b" in s.journal, s.mode == "legacy")


@staged()
async def deployment(s):
    (await s.serve("0", concurrency=2)).gate.set()
    customer = await s.customer()
    answers = []

    async def shop():
        while "3" not in answers:
            answers.append(await customer.call("pay", item="lamp"))

    shopping = asyncio.gather(*(shop() for _ in range(6)))
    for old, new in ("01", "12", "23"):
        await soon(lambda old=old: old in answers)
        (await s.serve(new, concurrency=2)).gate.set()
        await s.workers[old].close()
    await shopping
    s.same("no request fails in three deployments", sorted(set(map(str, answers))), list("0123"))
    s.same("and each runs once", s.journal.count("lamp"), len(answers))


@staged()
async def lost_attempt(s):
    progress = []

    async def note(done, *_):
        progress.append(done)

    await s.serve("a")
    customer = await s.customer()
    asked = [customer.begin("pay", item="paid"), customer.begin("price", item="priced", progress=note)]
    await soon(lambda: progress and {"paid", "priced"} <= set(s.journal))
    (await s.serve("b")).gate.set()
    await s.workers["a"].close(0)
    s.same("only the idempotent tool has a result", await asyncio.gather(*asked), ["unknown", "b"])
    s.same("and has run again", [s.journal.count("paid"), s.journal.count("priced")], [1, 2])
    s.same("its progress does not start over", progress, [1])


@staged()
async def single_attempt(s):
    await s.serve("a", attempts=1)
    customer = await s.customer()
    asked = customer.begin("price", item="priced")
    await s.sees("priced")
    await s.serve("b", attempts=1)
    await s.workers["a"].close(0)
    s.same("not even an idempotent tool runs again", [await asked, s.journal.count("priced")], ["unknown", 1])
    s.same("the client goes on", await customer.call("where"), "b")


@staged()
async def callers(s):
    bodies = []

    def recording(server):
        inner = mcp_skill.handler(server)
        return functools.wraps(inner)(lambda call: bodies.append(call.input) or inner(call))

    await s.serve("a", recording, requires_verified=False)
    namesake = await s.enter_async_context(Agent(**s.case.relay.settings("alice")))
    alice = await s.customer()
    bob = await s.customer(await s.agent("bob"))
    seen = [json.loads(text) for text in await asyncio.gather(*(one.call("who") for one in (alice, bob, alice)))]
    s.same("a tool sees its caller", [one[:3] for one in seen], [["acme", n, True] for n in ("alice", "bob", "alice")])
    s.same("and its own call", len({one[3] for one in seen}), 3)
    s.same("there is no call outside a request", mcp_skill.current_call(), None)
    await (alice.call("where") if s.mode == "legacy" else alice.question())
    body = bodies[-1]
    s.same("its owner can send a request again", "result" in (await s.alice.call(s.skill, body))[-1])
    s.same("also with a new key", "result" in (await (await s.agent("alice")).call(s.skill, body))[-1])
    refusal = (await namesake.call(s.skill, body))[-1]
    is_refused = refusal == messages.UNKNOWN_SESSION or "no such task or request state" in str(refusal)
    s.same("an unverified namesake cannot use the session or the question", is_refused)


@staged("auto", when=IS_SDK_2)
async def tasks(s):
    await s.serve("a", concurrency=1)
    send = await s.raw(s.alice)
    task = (await send("shop/begin"))["taskId"]
    paying = (await s.customer()).begin("pay", item="lamp")
    await s.sees("lamp")
    await s.serve("b")
    found = [(await (await s.raw(s.alice))("tasks/get", taskId=task)).get("replica") for _ in range(3)]
    s.same("new connections find a task at its busy replica", found, ["a"] * 3)
    refusal = await (await s.raw(await s.agent("bob")))("tasks/cancel", taskId=task)
    s.same("another caller does not", refusal.get("code"), -32602)
    error = {"code": -32602, "message": "no such task", "data": {"hint": [1, None]}}
    s.same("the server's error keeps its details", await send("tasks/get", taskId="none"), error)
    s.same("this revision has no handshake", (await send("initialize"))["code"], -32601)
    await send("notifications/shop/ring")
    s.same("a notification arrives", await s.sees("rung"))
    closing = asyncio.create_task(s.workers["a"].close(60))
    s.shops["a"].gate.set()
    await paying
    s.same("a task is cancelled in a drain", (await send("tasks/cancel", taskId=task)).get("status"), "cancelled")
    await asyncio.wait_for(closing, 30)
    s.same("it ends with its replica", await send("tasks/get", taskId=task), error)


@staged("legacy", when=not IS_SDK_2)
async def session_tasks(s):
    shop = Shop("a", s.journal.append)
    shop.core.experimental.enable_tasks()

    async def work(_):
        return mcp.types.CallToolResult(content=[mcp.types.TextContent(type="text", text=await shop.pay("lamp"))])

    @shop.core.call_tool(validate_input=False)
    async def as_task(*_):
        return await shop.core.request_context.experimental.run_task(work)

    await s.serve("a", shop=shop)
    client = (await s.customer()).client.experimental
    async with Customer(mcp_skill.connect(s.alice, s.skill), s.mode):
        task = (await client.call_tool_as_task("pay", {})).task.taskId
    await s.serve("b")
    s.same("a task outlives another session", {(await client.get_task(task)).status for _ in range(4)}, {"working"})
    s.same("it is listed", [one.taskId for one in (await client.list_tasks()).tasks], [task])
    shop.gate.set()
    s.same("its result", (await client.get_task_result(task, mcp.types.CallToolResult)).content[0].text, "a")


@staged("legacy")
async def bounds(s):
    s.enter_context(mock.patch.object(bridge_server, "SUBSCRIPTIONS", 4))
    await s.serve("a")
    for _ in range(6):
        async with Customer(mcp_skill.connect(s.alice, s.skill, 20), s.mode) as customer:
            await customer.call("where")
    s.same("closed sessions leave room", [await (await s.customer()).call("where") for _ in range(3)], ["a"] * 3)
    s.same("a caller cannot take it all", (await greeting_error(s, s.skill, 2))["code"], "timeout")
    s.same("so another finds some", await (await s.customer(await s.agent("bob"))).call("where"), "a")


async def greeting_error(s, skill, timeout=30):
    async with mcp_skill.connect(s.alice, skill, timeout) as streams, mcp.ClientSession(*streams) as session:
        (error,) = await asyncio.gather(session.initialize(), return_exceptions=True)
    return error.error.data["posthouse"]


@staged("legacy")
async def never_sent(s):
    send = await s.raw(s.alice, 2)
    greeting, *errors = await asyncio.gather(greeting_error(s, s.skill, 2), send("tools/call"))
    errors.append(await send(messages.LISTEN))
    for details in [greeting, *(one["data"]["posthouse"] for one in errors)]:
        found = (details["code"], details.get("outcome"), "name" in details.get("remedy", ""))
        s.same("a mistyped name gets a hint, and nothing has run", found, ("timeout", None, True))
    s.skill = "acme/unreachable"
    send = await s.raw(s.alice, 1)
    with s.case.stalled_relay():
        s.same("nor without a relay", (await send("tools/call"))["data"]["posthouse"].get("outcome"), None)


@staged()
async def lost_backlog(s):
    await s.serve("a", concurrency=1)
    customer = await s.customer()
    asked = [customer.begin("pay", item="running")]
    await s.sees("running")
    asked += [customer.begin("pay", item="paid"), customer.begin("price", item="priced")]
    s.same("it waits in the queue", await soon(lambda: cli(s.case, "queue", "show", f"acme/{s.skill}")["waiting"] == 2))
    (await s.serve("b")).gate.set()
    await s.workers["a"].close(0)
    s.same("only the running request is lost", await asyncio.gather(*asked), ["unknown", "b", "b"])


@staged()
async def waiting_questions(s):
    shop = await s.serve("a", concurrency=1)
    customers = [await s.customer() for _ in range(20)]
    for one in customers:
        one.may_answer.clear()
    asked = [one.question() for one in customers]
    s.same("20 wait at a worker with one slot", await soon(lambda: all(one.is_asked.is_set() for one in customers)))
    for one in customers:
        one.may_answer.set()
    s.same("each gets its answer", await asyncio.gather(*asked), ["red a"] * 20)
    paying = [one.begin("pay", item="lamp") for one in customers[:3]]
    await s.sees("lamp")
    s.same("the slots return", await soon(lambda: cli(s.case, "queue", "show", f"acme/{s.skill}")["waiting"] == 2))
    shop.gate.set()
    await asyncio.gather(*paying)


@staged()
async def stateful_server(s):
    await s.serve("a", concurrency=1, tags={"session": "shop"})
    customer = await s.customer()
    await s.serve("b", concurrency=1, tags={"session": "shop"})
    s.same("no request overflows", await asyncio.gather(*(customer.call("where") for _ in range(6))), ["a"] * 6)
    await s.workers["a"].close(60)
    errors = [await customer.call("where") for _ in range(2)]
    s.same("the client hears that its worker is gone", ["worker_gone" in str(one) for one in errors], [True] * 2)
    s.same("a new client begins anew", await (await s.customer()).call("where"), "b")


@staged("legacy")
async def bad_input(s):
    await s.serve("a")
    ping = {"request": messages.own_request("ping")}
    extras = [{"bridge": 1}, {"bridge": {"received": "1"}}, {"session": []}]
    extras += [{"message": ping["request"]}, {"initialize": ping["request"]}]
    bodies = ["text", {}, {"request": {"id": []}}, *(ping | extra for extra in extras)]
    errors = await asyncio.gather(*(s.alice.call(s.skill, body) for body in bodies), return_exceptions=True)
    s.same("a malformed call is refused", [getattr(one, "type", one) for one in errors], ["ValueError"] * len(bodies))
    work = s.alice.call(s.skill, {"request": messages.own_request("tools/list")}, control=True)
    (error,) = await asyncio.gather(work, return_exceptions=True)
    s.same("so is work in a control call", "cannot be a control call" in str(error))
    await s.workers["a"].close()
    results = ["text", {"sum": 3}]
    await s.serve("b", lambda _: lambda _: results.pop())
    for _ in range(2):
        s.same("a skill that is no MCP server", (await greeting_error(s, s.skill))["code"], "invalid_result")
    s.same("a handler's error keeps its type", (await greeting_error(s, s.skill))["type"], "IndexError")


def released_bridge():
    module = types.ModuleType("posthouse.integrations.released")
    module.__package__ = "posthouse.integrations"
    line = ["git", "show", f"{RELEASE}:python/posthouse/integrations/mcp_skill.py"]
    exec(subprocess.check_output(line, cwd=ROOT).replace(b".._worker import", b"..call import"), vars(module))
    return module


async def check_sessionless(s, customer):
    s.same("a tool asks only where it may", await customer.question(), "white" if s.mode == "legacy" else "red a")
    if s.mode == "legacy":
        s.same("no subscriptions are promised", not customer.capabilities.resources.subscribe)
    else:
        await customer.subscribe()
        await customer.edit()
        s.same("a subscription works", await soon(lambda: customer.changes))


@staged()
async def released_client(s):
    await s.serve("a", concurrency=1)
    customer = await s.customer(connect=released_bridge().connect)
    await check_sessionless(s, customer)
    paying = customer.begin("pay", item="lamp")
    await s.sees("lamp")
    await s.serve("b")
    await s.workers["a"].close(0)
    s.same("a lost attempt is not repeated", [await paying, s.journal.count("lamp")], ["unknown", 1])


@staged()
async def released_worker(s):
    await s.serve("a", released_bridge().handler)
    customer = await s.customer()
    await check_sessionless(s, customer)
    await s.serve("b")
    await s.workers["a"].close(0)
    s.same("the client goes on after the upgrade", await customer.call("where"), "b")


@staged()
async def node_without_affinity(s):
    calls = s.alice._calls
    send = calls.streaming

    def stream(skill, request, options):
        if options.affinity or options.worker:
            raise PosthouseError("the node does not support affinity keys", "unimplemented")
        return send(skill, request, options)

    s.enter_context(mock.patch.object(calls, "streaming", stream))
    await s.serve("a")
    await s.serve("b")
    customer = await s.customer()
    s.same("questions find their replica", [str(await customer.question())[:3] for _ in range(4)], ["red"] * 4)


@staged()
async def outcomes(s):
    shop = await s.serve("a")

    @shop.server.tool()
    def broken() -> str:
        raise OSError("no database")

    customer = await s.customer()
    await customer.call("where")
    line = f"a call of acme/{s.skill} has failed"
    s.same("a sound tool is no failure", s.case.log.has(line), False)
    await customer.call("broken")
    s.same("the worker logs a tool that raises", s.case.log.has(line))
    s.same(
        "the relay counts it", await soon(lambda: cli(s.case, "queue", "show", f"acme/{s.skill}").get("errored") == 1)
    )


@staged()
async def record(s):
    if IS_SDK_2 and s.mode != "legacy":
        # The server refuses this greeting, as one without the older revisions would.
        s.enter_context(mock.patch.dict(profile._GREETING, params={}))
    server = (mcp.server.MCPServer if IS_SDK_2 else mcp.server.FastMCP)("bank", instructions="Holds money.")
    server.tool(name="convert", description="Converts\n  currencies.")(lambda: 1)
    await s.serve("a", lambda _: mcp_skill.handler(server))
    agent = await s.agent("reader")
    async with asyncio.timeout(SOON):
        while not (found := [one for one in await agent.search("currencies") if one.skill == s.skill]):
            await asyncio.sleep(0.05)
    s.same("the catalogue has its words", found[0].description, "bank: Holds money.\n- convert: Converts currencies.")
    s.same("and its protocol", found[0].tags, {"protocol": "mcp"})


@staged()
async def hidden_handler(s):
    await s.serve("a", lambda server: functools.partial(mcp_skill.handler(server)), concurrency=2)
    customers = [await s.customer() for _ in range(3)]
    await check_sessionless(s, customers[0])
    s.same("the lifespan has started once", s.journal, ["start a"])


if __name__ == "__main__":
    logging.basicConfig(handlers=[logging.NullHandler()])
    logging.getLogger("asyncio").addHandler(logging.StreamHandler())
    warnings.filterwarnings("ignore", ".*(deprecated|removed)")
    sys.exit(run_cases("mcp-bridge", ARGUMENTS, CASES))
