#!/usr/bin/env python3
"""Bridged MCP servers through two gateways that take turns, for the official client and for plain HTTP."""

# /// rows
# [gateway-mcp-servers]
# shows = "bridged MCP servers at two gateways; 0.3.0 refuses"
# needs = ["release 0.3.0"]
# pages = true
# cores = 1
# seconds = 3600
# ///

import asyncio
import contextlib
import functools
import itertools
import json
import logging
import os
import pathlib
import subprocess
import sys
import warnings
from typing import Annotated
from unittest import mock

from harness.gateway import Gateway, bearer
from harness.history import released
from harness.mcp_sdk import use_sdk
from harness.node import ROOT, Report
from harness.package import use_package

TITLE = "gateway-mcp-servers"
ARGUMENTS = use_package(__doc__, sdk="gateway")
use_sdk(ARGUMENTS.sdk, TITLE)

import httpx2  # noqa: E402
import mcp  # noqa: E402
from harness.mcp_shop import NOTE, Context, Customer, Shop, soon  # noqa: E402
from mcp.client.streamable_http import streamable_http_client  # noqa: E402
from posthouse import Agent  # noqa: E402
from posthouse.integrations import mcp_skill  # noqa: E402
from posthouse.integrations._mcp_bridge import detached  # noqa: E402
from posthouse.testing import Relay  # noqa: E402
from pydantic import Field  # noqa: E402

MODERN = "2026-07-28"
META = {"io.modelcontextprotocol/protocolVersion": MODERN, "io.modelcontextprotocol/clientCapabilities": {}}
GREETING = {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
# The arguments are the skill and a file that gets the server's journal. The tag stands for a newer worker's record.
WORKER = """
import asyncio, sys, posthouse
from harness.mcp_shop import Shop, mcp_skill
async def main():
    async with posthouse.Agent() as agent:
        shop = Shop("far", lambda line: print(line, file=open(sys.argv[2], "a"), flush=True))
        agent.skill(sys.argv[1], tags={"protocol": "mcp"})(mcp_skill.handler(shop.server))
        await agent.start()
        shop.record("serving")
        await agent.serve()
asyncio.run(main())
"""


class InTurn(httpx2.AsyncHTTPTransport):
    def __init__(self, gateways):
        super().__init__(limits=httpx2.Limits(max_keepalive_connections=0))
        self._gateways = itertools.cycle(gateways)

    async def handle_async_request(self, request):
        self.last = next(one for one in itertools.islice(self._gateways, 2) if one.process.poll() is None)
        request.url = httpx2.URL(self.last.url + request.url.path)
        return await super().handle_async_request(request)


class Stage(contextlib.AsyncExitStack):
    """One scene, with a skill of its own."""

    def __init__(self, report, relay, gateways, skill):
        super().__init__()
        self.report = report
        self.relay = relay
        self.skill = skill
        self.url = f"{gateways[0].url}/mcp/acme/{skill}"
        self.journal = []
        self.turns = InTurn(gateways)
        self.http = httpx2.AsyncClient(transport=self.turns, headers=bearer(), timeout=90)
        self._numbers = itertools.count(100)

    def same(self, what, found, wanted):
        self.report.check(f"{self.skill}: {what}", found == wanted, found)

    async def sees(self, line):
        return await soon(lambda: line in self.journal)

    async def serve(self, name, wrap=lambda handler: handler, **options):
        shop = Shop(name, self.journal.append)
        shop.server.resource(NOTE, name="note")(lambda: "milk")
        shop.server.resource("fill://{size}", name="fill")(lambda size: "x" * int(size))
        shop.server.prompt("greet")(lambda: "hello")

        @shop.server.tool()
        def user(region: Annotated[str, Field(json_schema_extra={"x-mcp-header": "Region"})]) -> str:
            return mcp_skill.current_call().caller.user

        @shop.server.tool()
        async def muse(context: Context) -> str:
            await context.info("musing")
            return (await context.session.create_message([], max_tokens=1)).content.text

        shop.agent = await Agent(credential=self.relay.credential("worker", self.skill)).open()
        self.push_async_callback(shop.agent.close, 0)
        shop.agent.skill(self.skill, **options)(wrap(mcp_skill.handler(shop.server)))
        await shop.agent.start()
        await self._wait_until_offered()
        return shop

    async def spawn(self, python, variables):
        file = pathlib.Path(self.relay.directory, self.skill)
        file.touch()
        variables = {**variables, "POSTHOUSE_CREDENTIAL": self.relay.credential("worker", self.skill)}
        process = subprocess.Popen([python, "-c", WORKER, self.skill, file], env=variables, cwd=ROOT / "Tests/System")
        self.enter_context(process)
        self.callback(process.kill)
        assert await soon(lambda: "serving" in file.read_text(), 120)
        await self._wait_until_offered()
        return process, file

    async def _wait_until_offered(self):
        async with asyncio.timeout(120):
            while (await self.http.get(self.url)).status_code == 404:
                await asyncio.sleep(0.1)

    def connect(self):
        return streamable_http_client(self.url, http_client=self.http)

    async def post(self, session, method, user="alice", headers=(), id=None, **params):
        """The session is an id, None or MODERN. The response's `last` is its last message."""
        sent = {"mcp-session-id": session} if session else {}
        if session == MODERN:
            params["_meta"] = META
            sent = {"mcp-protocol-version": MODERN, "mcp-method": method, "mcp-name": params.get("name", "")}
        body = {"jsonrpc": "2.0", "method": method, "params": params}
        if not method.startswith("notifications/"):
            body["id"] = id or next(self._numbers)
        response = await self.http.post(self.url, json=body, headers=sent | bearer(user) | dict(headers))
        response.last = json.loads(response.text.rpartition("data: ")[2].partition("\n")[0] or "{}")
        return response

    async def open(self, user="alice"):
        return (await self.post(None, "initialize", user, **GREETING)).headers["mcp-session-id"]

    async def pings(self, *sessions, user="alice"):
        return [(await self.post(session, "ping", user)).status_code for session in sessions]

    def pay(self, session, item, **more):
        return asyncio.create_task(self.post(session, "tools/call", name="pay", arguments={"item": item}, **more))

    async def listen(self, session, after=""):
        """Returns the first event's id, and the further lines."""
        headers = {"mcp-session-id": session, "mcp-protocol-version": "2025-11-25", "last-event-id": after}
        lines = (await self.enter_async_context(self.http.stream("GET", self.url, headers=headers))).aiter_lines()
        self.push_async_callback(lines.aclose)
        return await field(lines, "id"), lines


async def field(lines, name):
    async for line in lines:
        if line.startswith(f"{name}: "):
            return line.removeprefix(f"{name}: ")
    return None


async def official(s):
    await s.serve("a")
    await s.serve("b")
    for mode in ("legacy", "auto"):
        async with Customer(s.connect(), mode) as customer:
            client = customer.client
            s.same(f"{mode}: the revision", client.protocol_version == MODERN, mode == "auto")
            await client.list_tools()
            s.same(f"{mode}: a tool sees the user", await customer.call("user", region="zürich"), "alice")
            s.same(f"{mode}: a resource", (await client.read_resource(NOTE)).contents[0].text, "milk")
            s.same(f"{mode}: a prompt", (await client.get_prompt("greet")).messages[0].content.text, "hello")
            s.same(f"{mode}: an answer passes the other gateway", str(await customer.question())[:3], "red")
            await customer.subscribe()
            s.same(f"{mode}: one worker serves", len({await customer.edit() for _ in range(4)}), 1)
            s.same(f"{mode}: a subscription", await soon(lambda: customer.changes), True)
            progress = mock.AsyncMock()
            pricing = customer.begin("price", progress=progress, item=mode)
            s.same(f"{mode}: progress", await soon(lambda one=progress: one.called) and await s.sees(mode), True)
            pricing.cancel()
            s.same(f"{mode}: a cancellation", await s.sees(f"cancelled {mode}"), True)
    sample = mcp.types.CreateMessageResult(role="assistant", model="m", content={"type": "text", "text": "a poem"})
    callbacks = {"sampling_callback": mock.AsyncMock(return_value=sample), "logging_callback": mock.AsyncMock()}
    async with mcp.Client(s.connect(), mode="legacy", **callbacks) as client:
        s.same("sampling", (await client.call_tool("muse")).content[0].text, "a poem")
        s.same("logging", await soon(lambda: callbacks["logging_callback"].called), True)
    await s.post(MODERN, "notifications/shop/ring")
    s.same("a notification without a session", await s.sees("rung"), True)


async def users(s):
    for shop in (await s.serve("a"), await s.serve("b")):
        shop.gate.set()
    session = await s.open()
    stolen = {"mcp-session-id": session, **bearer("bob")}
    tried = [await s.http.request(method, s.url, headers=stolen) for method in ("GET", "DELETE")]
    tried += [await s.pay(session, "x", user="bob"), await s.post(session, "notifications/cancelled", "bob")]
    s.same("bob cannot use alice's session", [one.status_code for one in tried], [404] * 4)
    s.same("alice still can", await s.pings(session, session), [200, 200])
    task = (await s.post(MODERN, "shop/begin")).last["result"]["taskId"]
    unknown = (await s.post(MODERN, "tasks/get", "bob", taskId="none")).last["error"]
    tried = [await s.post(MODERN, method, "bob", taskId=task) for method in ("tasks/get", "tasks/cancel")]
    s.same("alice's task is unknown to bob", [one.last.get("error") for one in tried], [unknown] * 2)
    polls = [(await s.post(MODERN, "tasks/get", taskId=task)).last["result"]["status"] for _ in range(2)]
    s.same("alice finds it at both gateways", polls, ["working"] * 2)
    _, lines = await s.listen(session)
    await s.http.delete(s.url, headers={"mcp-session-id": session})
    s.same("DELETE ends the session and its stream", (await s.pings(session), await field(lines, "id")), ([404], None))


async def mistakes(s):
    def guard(inner):
        return functools.wraps(inner)(lambda call: s.journal.append(call.input["request"]["method"]) or inner(call))

    await s.serve("a", guard)
    session = await s.open()
    s.same("a function around the handler reads the request", s.journal[-1], "initialize")
    s.same("bad sessions", await s.pings(None, "x", "0" * 16 + session[16:]), [400, 404, 404])
    reads = [s.post(session, "resources/read", uri=f"fill://{size}") for size in [3_000_000] + [1_500_000] * 6]
    s.same(
        "only a result over the limit fails",
        ["error" in one.last for one in await asyncio.gather(*reads)],
        [True] + [False] * 6,
    )
    ping = '{"jsonrpc": "2.0", "method": "ping", "id": %s}'
    bodies = ["", "[]", "{}", "[" * 9999, *(ping % one for one in ("null", "true", "1.5", '1, "params": {"a": 1e999}'))]
    headers = {"content-type": "application/json", "mcp-session-id": session}
    s.same(
        "bad bodies", {(await s.http.post(s.url, content=one, headers=headers)).status_code for one in bodies}, {400}
    )
    for what, method, more, wanted in (
        ("a missing Mcp-Param", "tools/call", {"name": "user", "arguments": {"region": "x"}}, (400, -32020)),
        ("a wrong Mcp-Method", "tools/list", {"headers": {"mcp-method": "ping"}}, (400, -32020)),
        ("an unknown method", "no/such", {}, (404, -32601)),
        ("a removed method", "initialize", {}, (404, -32601)),
    ):
        response = await s.post(MODERN, method, **more)
        s.same(what, (response.status_code, response.last.get("error", {}).get("code")), wanted)


async def cancellations(s):
    shop = await s.serve("a", concurrency=1)
    session = await s.open()
    running = s.pay(session, "lamp")
    await s.sees("lamp")
    running.cancel()
    waiting = s.pay(session, "desk", id=7)
    await s.post(session, "notifications/cancelled", requestId=7)
    await s.pings(session, session)
    shop.gate.set()
    s.same("a cancellation overtakes its request", (await waiting).last.get("error", {}).get("code"), -32800)
    s.same("a disconnect cancels nothing in a session", s.journal, ["start a", "lamp"])


async def bounds(s):
    s.enter_context(mock.patch.object(detached, "SESSIONS", 5))
    shop = await s.serve("a")
    other = await s.open("bob")
    sessions = [await s.open() for _ in range(4)]
    s.same("abandoned sessions make way", await s.pings(*sessions), [404, 404, 200, 200])
    uris = [f"notes://{number}/{'x' * 1000}" for number in range(400)]
    edit = functools.partial(s.post, sessions[3], "tools/call", name="edit", arguments={"uris": uris, "mode": "legacy"})
    await edit()
    await s.listen(sessions[2])
    after, lines = await s.listen(sessions[3])
    s.same("without a stream, only the last messages are stored", 300 < int(after) < 400, True)
    editing = asyncio.create_task(edit())
    wanted = list(range(int(after) + 1, 801))
    s.same("a stream loses none", [int(await field(lines, "id")) for _ in wanted] == wanted, True)
    await editing
    s.same("sessions in use stay", (await s.post(None, "initialize", **GREETING)).status_code, 429)
    closing = mock.patch.object(detached._Session, "close", autospec=True, side_effect=detached._Session.close)
    with mock.patch.object(detached, "IDLE_SECONDS", 0.01), closing as close:
        s.same("so does another user's", await s.pings(other, user="bob") + await s.pings(sessions[3]), [200, 200])
        await soon(lambda: close.called)
    s.same("only an idle session expires", await s.pings(other, user="bob") + await s.pings(sessions[3]), [404, 200])
    await s.serve("b")
    await shop.agent.close(30)
    s.same("a stopped worker's session is lost", await s.pings(sessions[3], await s.open()), [404, 200])


async def sdk1(s):
    python = subprocess.check_output([ROOT / "ops/dev/mcp_venv", "mcp-1"], text=True).strip()
    worker, journal = await s.spawn(python, {**os.environ, "PYTHONPATH": str(ROOT / "python")})
    async with Customer(s.connect(), "auto") as customer:
        s.same("a client falls back to a session", await customer.call("ask"), "red far")
    session = await s.open()
    paying = s.pay(session, "lamp")
    await soon(lambda: "lamp" in journal.read_text())
    worker.kill()
    s.same("a request at a killed worker", (await paying).last["error"]["data"]["posthouse"]["outcome"], "unknown")
    s.same("its session is lost", await s.pings(session), [404])


async def old_worker(s):
    _, journal = await s.spawn(sys.executable, released("0.3.0").variables)
    tried = [await s.pay(MODERN, "lamp"), await s.post(None, "initialize", **GREETING)]
    s.same("0.3.0 refuses a user", {one.last["error"]["data"]["posthouse"]["code"] for one in tried}, {"unimplemented"})
    s.same("the tool has not run", "lamp" in journal.read_text(), False)


async def killed(s):
    await s.serve("a")
    session = await s.open()
    await s.pings(session)
    after, _ = await s.listen(session)
    s.turns.last.kill9()
    edited = await s.post(session, "tools/call", name="edit", arguments={"uris": [NOTE], "mode": "legacy"})
    s.same("a session outlives the gateway that began it", edited.status_code, 200)
    _, lines = await s.listen(session, after)
    s.same("its stream resumes with the missed event", NOTE in await field(lines, "data"), True)
    s.same(
        "SIGTERM ends the stream", (await asyncio.to_thread(s.turns.last.stop), await field(lines, "data")), (0, None)
    )


async def run(report, relay, gateways):
    for scene in (official, users, mistakes, cancellations, bounds, sdk1, old_worker, killed):
        async with asyncio.timeout(180), Stage(report, relay, gateways, scene.__name__) as stage:
            await scene(stage)


def main():
    report = Report(TITLE)
    warnings.filterwarnings("ignore", ".*(deprecated|is removed)")
    logging.disable(logging.INFO)
    with Relay() as relay, contextlib.ExitStack() as stack:
        options = (relay.credential("gateway"), "--skill", "acme/*", "--protocols", "mcp", "--max-result-mib", "2")
        gateways = [stack.enter_context(Gateway(*options)) for _ in range(2)]
        try:
            asyncio.run(run(report, relay, gateways))
        finally:
            log = "".join(gateway.log() for gateway in gateways)
            report.check("no gateway has logged an exception", "Traceback" not in log, log[-3000:])
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
