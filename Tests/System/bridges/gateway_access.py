#!/usr/bin/env python3
"""Across all fronts of the gateway: tokens, users who stay apart, skills that are not offered, and limits."""

# /// rows
# [gateway-access]
# shows = "tokens and OAuth; users stay apart across all fronts"
# tier = "ci"
# pages = true
# seconds = 400
# ///

import asyncio
import concurrent.futures
import contextlib
import http.client
import json
import logging
import sys
import threading
import urllib.parse
import uuid
from unittest import mock

from harness.gateway import Gateway, bearer, token_of, token_options
from harness.issuer import Documents, Issuer
from harness.mcp_sdk import use_sdk
from harness.node import poll
from harness.package import SOON, run_cases, use_package

ARGUMENTS = use_package(__doc__, sdk="gateway")
use_sdk(ARGUMENTS.sdk, "gateway-access")

import httpx2  # noqa: E402
import mcp  # noqa: E402
from a2a import types  # noqa: E402
from a2a.helpers import new_task_from_user_message  # noqa: E402
from a2a.server.request_handlers import DefaultRequestHandler  # noqa: E402
from a2a.server.tasks import InMemoryTaskStore, TaskUpdater  # noqa: E402
from mcp.client.auth.extensions.client_credentials import ClientCredentialsOAuthProvider  # noqa: E402
from mcp.client.streamable_http import streamable_http_client  # noqa: E402
from mcp.server import MCPServer  # noqa: E402
from posthouse import Ask, BlockingAgent, Call  # noqa: E402
from posthouse.integrations import a2a_skill, mcp_skill  # noqa: E402

OFFERED = ("who", "ask", "hold", "slow", "desk", "tools")
COOKIE = "session=chocolate-chip"
USUAL = {"Cookie": COOKIE, "A2A-Version": "1.0"}
OLDER_A2A = {"A2A-Version": "0.3"}
ASYNC = {"Prefer": "respond-async"}
STREAM = {"Accept": "text/event-stream"}
EITHER = {"Accept": "application/json, text/event-stream"}
CARD = "/.well-known/agent-card.json"
TASK_NOT_FOUND = -32001
GREETING = {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}


class Desk:
    async def execute(self, context, queue):
        updater = TaskUpdater(queue, context.task_id, context.context_id)
        if context.current_task:
            return await updater.complete()
        await queue.enqueue_event(new_task_from_user_message(context.message))
        await updater.requires_input()

    async def cancel(self, context, queue):
        await TaskUpdater(queue, context.task_id, context.context_id).cancel()


async def who(call):
    return f"<{call.caller.user}>"


async def ask(call):
    if call.answer is None:
        raise Ask("Confidential?", str)
    return f"Confidential: {call.answer}"


async def hold(call):
    yield "first"
    await asyncio.Event().wait()


class Slow:
    """A skill whose calls last until `may_end` is set."""

    def __init__(self):
        self.started = []
        self.may_end = threading.Event()

    async def run(self, call):
        self.started.append(call.id)
        await asyncio.to_thread(self.may_end.wait, 12 * SOON)
        return "credited"


def serve(case, slow):
    async def transfer() -> str:
        return await slow.run(mcp_skill.current_call())

    agent = case.enter_context(BlockingAgent(credential=case.relay.credential("worker", "*")))
    card = types.AgentCard(name="Desk", description="Asks back.", version="1", capabilities={"streaming": True})
    for prefix in ("", "hidden-"):
        # This store knows no owners.
        store = InMemoryTaskStore(owner_resolver=lambda _: "")
        agent.skill(f"{prefix}desk")(a2a_skill.handler(DefaultRequestHandler(Desk(), store, card), card))
        tools = MCPServer("tools", log_level="ERROR")
        tools.add_tool(transfer)
        agent.skill(f"{prefix}tools")(mcp_skill.handler(tools))
        agent.skill(f"{prefix}who")(who)
    agent.skill("ask")(ask)
    agent.skill("hold")(hold)
    agent.skill("slow", concurrency=8)(slow.run)
    agent.start()
    assert poll(6 * SOON, lambda: len(agent.search()) == len(OFFERED) + 3), "the skills are not listed"


class TokenEndpoint(Documents):
    """Gives a client a token for the resource and the scope that it asks for."""

    def reply(self, **document):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    def do_GET(self):
        url = self.server.url
        if self.path == "/.well-known/oauth-authorization-server":
            self.reply(issuer=url, jwks_uri=f"{url}/keys", token_endpoint=url, authorization_endpoint=url)
        elif self.path == "/keys":
            super().do_GET()
        else:
            self.send_error(404)

    def do_POST(self):
        form = dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        self.reply(access_token=self.server.token("robot", aud=form["resource"], scope=form["scope"]))


def envelope(method, **params):
    return {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}


def message(text, **members):
    return {"messageId": uuid.uuid4().hex, "role": "ROLE_USER", "parts": [{"text": text}], **members}


def last_message(response):
    data = [line[5:] for line in response.text.splitlines() if line.startswith("data:")]
    return json.loads(data[-1] if data else response.text)


def a2a(web, skill, method, **params):
    with web.stream("POST", f"/a2a/acme/{skill}", json=envelope(method, **params)) as response:
        return json.loads(next(line for line in response.iter_lines() if "{" in line).removeprefix("data:"))


def modern_request(web, method, path="/mcp", has_tasks=True, **params):
    capabilities = {"elicitation": {}, "extensions": {"io.modelcontextprotocol/tasks": {}} if has_tasks else {}}
    about = {"protocolVersion": "2026-07-28", "clientCapabilities": capabilities}
    meta = {f"io.modelcontextprotocol/{name}": value for name, value in about.items()}
    headers = EITHER | {"Mcp-Protocol-Version": "2026-07-28", "Mcp-Method": method}
    if name := params.get("name") or params.get("taskId"):
        headers["Mcp-Name"] = name
    return web.build_request("POST", path, json=envelope(method, _meta=meta, **params), headers=headers)


def modern(web, *words, **params):
    return last_message(web.send(modern_request(web, *words, **params)))


def tool(web, name, **arguments):
    return modern(web, "tools/call", name=name, arguments=arguments)


def is_refusal(reply):
    return ("error" in reply or reply["result"].get("isError")) and "Confidential" not in str(reply)


def new_session(web, path):
    response = web.post(path, json=envelope("initialize", **GREETING), headers=EITHER)
    headers = EITHER | {"Mcp-Session-Id": response.headers["mcp-session-id"], "Mcp-Protocol-Version": "2025-11-25"}
    web.post(path, json={"jsonrpc": "2.0", "method": "notifications/initialized"}, headers=headers)
    return headers


class Checks:
    def __init__(self, case):
        self.case = case
        self.same = case.same
        self.check = case.check
        # Each Call has all that the worker gets, also for a bridge.
        self.calls = case.enter_context(mock.patch.object(Call, "__init__", autospec=True, side_effect=Call.__init__))
        self.slow = Slow()
        serve(case, self.slow)
        self.issuer = case.enter_context(Issuer())
        self.issuer.RequestHandlerClass = TokenEndpoint
        self.gateway = Gateway(case.relay.credential("gateway"), *(f"--skill={name}" for name in OFFERED))
        self.gateway.options += [
            *("--public-url", self.gateway.url, "--oidc-issuer", self.issuer.url, "--oidc-claim=team=red"),
            *("--oidc-scope=call", "--max-request-mib=1", "--body-timeout=5", "--access-log"),
        ]
        case.enter_context(self.gateway)
        self.tokens = [
            token_of("alice"),
            token_of("bob"),
            self.issuer.token("alice", aud=self.gateway.url, scope="call"),
        ]
        self.users = {}
        for name, token in zip(("alice", "bob", f"{self.issuer.url}#alice"), self.tokens, strict=True):
            self.users[name] = self.gateway.client(None)
            self.users[name].headers.update(USUAL | {"Authorization": f"Bearer {token}"})
        self.alice, *self.others = self.users.values()

    def every_route_requires_a_token(self):
        web = self.gateway.client(None)
        paths = [
            "/skills",
            "/skills/acme/who",
            "/openapi.json",
            "/mcp",
            "/mcp/acme/tools",
            "/a2a/acme/desk",
            "/livez/x",
        ]
        paths += [f"/a2a/acme/who{CARD}", "/a2a/acme/desk/rest/tasks", f"/skills?access_token={self.tokens[0]}"]
        statuses = {web.request(verb, path).status_code for path in paths for verb in ("GET", "POST", "OPTIONS")}
        self.same("every route requires a token", statuses, {401})

    async def the_official_client_signs_in(self):
        url = f"{self.gateway.url}/mcp"
        storage = mock.AsyncMock(**{"get_tokens.return_value": None})
        auth = ClientCredentialsOAuthProvider(url, storage, "robot", "secret", issuer=self.issuer.url)
        async with httpx2.AsyncClient(auth=auth, trust_env=False, timeout=60) as web:
            async with mcp.Client(streamable_http_client(url, http_client=web)) as client:
                result = await client.call_tool("posthouse_start", {"skill": "who"})
        self.check("MCP's client finds the issuer and signs in", f"<{self.issuer.url}#robot>" in str(result), result)

    def keys(self):
        session = new_session(self.alice, "/mcp")
        start = envelope("tools/call", name="posthouse_start", arguments={"skill": "who"})
        for path, body, headers in (
            ("/skills/acme/who", 1, {"Idempotency-Key": "one"}),
            ("/mcp", start, session),
            ("/a2a/acme/who", envelope("SendMessage", message=message("one")), {}),
            ("/a2a/acme/who/rest/message:send", {"message": message("two")}, {}),
        ):
            got = {name: web.post(path, json=body, headers=headers).text for name, web in self.users.items()}
            self.check(f"{path}: one key, each user's own result", all(f"<{name}>" in got[name] for name in got), got)

    def jobs(self):
        """Plain HTTP and MCP have ids of one form, so each user tries both fronts."""
        job = self.alice.post("/skills/acme/ask", json=1, headers=ASYNC).json()
        url, handle = job["url"], f"acme/ask#{job['id']}"
        assert poll(6 * SOON, lambda: self.alice.get(url).json()["question"])
        answer = {"question": self.alice.get(url).json()["question"]["id"], "value": "theirs"}
        ((key, form),) = modern(self.alice, "tasks/get", taskId=handle)["result"]["inputRequests"].items()
        (field,) = form["params"]["requestedSchema"]["properties"]
        with self.alice.stream("GET", f"{url}/events") as events:
            event_id = next(line[4:] for line in events.iter_lines() if line.startswith("id: "))

        def update(web, text):
            responses = {key: {"action": "accept", "content": {field: text}}}
            return modern(web, "tasks/update", taskId=handle, inputResponses=responses)

        for state in ("open", "finished"):
            for web in self.others:
                got = [web.get(url + part) for part in ("", "/result", "/events")]
                got += [web.post("/skills/acme/ask", json=1, headers=STREAM | {"Last-Event-ID": event_id})]
                got += [web.post(f"{url}/answer", json=answer), web.post(f"{url}/cancel"), web.delete(url)]
                self.same(f"HTTP: another's {state} job", [one.status_code for one in got], [404] * 7)
                got = [modern(web, "tasks/get", taskId=handle), tool(web, "posthouse_result", handle=handle)]
                got += [update(web, "theirs")]
                self.check(f"MCP: another's {state} job", all(map(is_refusal, got)), got)
                modern(web, "tasks/cancel", taskId=handle)
                tool(web, "posthouse_cancel", handle=handle)
            update(self.alice, "mine")
            self.same(
                "the job has only its user's answer", self.alice.get(f"{url}/result").json(), "Confidential: mine"
            )

    def tasks(self, skill):
        task = a2a(self.alice, skill, "SendMessage", message=message("one"))["result"]["task"]
        ids = {"taskId": task["id"], "contextId": task["contextId"]}
        rest = f"/a2a/acme/{skill}/rest/tasks"
        for web in self.others:
            got = [a2a(web, skill, method, id=task["id"]) for method in ("GetTask", "SubscribeToTask", "CancelTask")]
            got += [a2a(web, skill, "SendMessage", message=message("theirs", **ids))]
            codes = [one.get("error", {}).get("code") for one in got]
            codes += [web.get(f"{rest}/{task['id']}").status_code, web.post(f"{rest}/{task['id']}:cancel").status_code]
            self.same(f"A2A {skill}: another's task", codes, [TASK_NOT_FOUND] * 4 + [404] * 2)
            self.check(f"A2A {skill}: another's list", task["id"] not in web.get(rest).text)
        ended = a2a(self.alice, skill, "SendMessage", message=message("mine", **ids))
        self.check(f"A2A {skill}: its user answers", "TASK_STATE_COMPLETED" in str(ended.get("result")), ended)

    def sessions(self):
        path = "/mcp/acme/tools"
        session = new_session(self.alice, path)
        for web in self.others:
            got = [web.post(path, json=envelope("tools/list"), headers=session), web.delete(path, headers=session)]
            with web.stream("GET", path, headers=session) as stream:
                self.same("another's MCP session", [one.status_code for one in (*got, stream)], [404] * 3)
        own = last_message(self.alice.post(path, json=envelope("tools/list"), headers=session))
        self.check("the session still serves its user", "result" in own, own)

    def hidden_skills(self):
        web = self.alice
        before = self.calls.call_count
        got = [web.post("/mcp/acme/hidden-tools", json=envelope("initialize", **GREETING), headers=EITHER)]
        for name in ("hidden-who", "hidden-desk", "who%2F..%2Fhidden-who", "*", "who@elsewhere"):
            got += [web.get(f"/skills/acme/{name}"), web.post(f"/skills/acme/{name}", json=1)]
            got += [web.get(f"/a2a/acme/{name}{CARD}")]
            got += [web.post(f"/a2a/acme/{name}", json=envelope("SendMessage", message=message("one")))]
        self.same("a skill that is not offered has no route", {one.status_code for one in got}, {404})
        tools = modern(web, "tools/list")["result"]["tools"]
        got = [tool(web, f"posthouse_{verb}", skill="acme/hidden-who") for verb in ("start", "describe")]
        got += [tool(web, next(one["name"] for one in tools if "who" in one["name"]).replace("who", "hidden-who"))]
        self.check("no tool reaches such a skill", all(map(is_refusal, got)) and self.calls.call_count == before, got)
        lists = [web.get("/skills").text, web.get("/openapi.json").text, str(tools), str(tool(web, "posthouse_search"))]
        self.check("no list has such a skill", all("who" in one and "hidden-" not in one for one in lists), lists)

    def bodies(self):
        for what, body, headers, wanted in (
            ("a large body", bytes(2 << 20), {}, (413, False)),
            ("a large chunked body", iter([bytes(1 << 19)] * 4), {}, (413, False)),
            ("an announced body", None, {"Content-Length": str(1 << 40), "Expect": "100-continue"}, (413, True)),
            ("a body that stalls", b"1", {"Content-Length": "2"}, (408, True)),
        ):
            with contextlib.closing(http.client.HTTPConnection(self.gateway.address, timeout=60)) as connection:
                connection.request("POST", "/mcp", body, bearer() | headers)
                response = connection.getresponse()
                self.same(f"{what}: status and closing", (response.status, response.will_close), wanted)

    def expiry(self):
        web = self.gateway.client(None)

        def sign_in(seconds):
            token = self.issuer.token("ada", seconds, aud=self.gateway.url, scope="call")
            web.headers.update(USUAL | {"Authorization": f"Bearer {token}"})

        sign_in(600)
        job = web.post("/skills/acme/hold", json=1, headers=ASYNC).json()
        task = a2a(web, "hold", "SendMessage", message=message("one"), configuration={"returnImmediately": True})
        task_id = task["result"]["task"]["id"]
        server = "/mcp/acme/tools"
        session, server_session = new_session(web, "/mcp"), new_session(web, server)
        call = envelope("tools/call", name="acme__slow", arguments={"input": 1})

        def post(path, body, headers=None):
            return lambda: web.post(path, json=body, headers=headers).text

        work = {
            "a call": post("/skills/acme/slow", 1),
            "a streamed job": post("/skills/acme/slow", 1, STREAM),
            "a tool": lambda: modern(web, "tools/call", has_tasks=False, **call["params"]),
            "a tool in a session": post("/mcp", call, session),
            "a server's tool": lambda: modern(web, "tools/call", server, has_tasks=False, name="transfer"),
            "a server's tool in a session": post(server, envelope("tools/call", name="transfer"), server_session),
            "a message": post("/a2a/acme/slow", envelope("SendMessage", message=message("one"))),
            "a streamed message": post("/a2a/acme/slow", envelope("SendStreamingMessage", message=message("two"))),
        }
        sign_in(8)
        with concurrent.futures.ThreadPoolExecutor(len(work)) as pool:
            results = {what: pool.submit(request) for what, request in work.items()}
            requests = [
                web.build_request("GET", job["events_url"]),
                web.build_request("GET", server, headers=server_session),
                modern_request(web, "subscriptions/listen", server, notifications={"toolsListChanged": True}),
                web.build_request("POST", "/a2a/acme/hold", json=envelope("SubscribeToTask", id=task_id)),
                web.build_request(
                    "POST", "/a2a/acme/hold", json=envelope("tasks/resubscribe", id=task_id), headers=OLDER_A2A
                ),
            ]
            self.streams_end("an expired", [web.send(request, stream=True) for request in requests])
            self.same("an expired token admits nothing", web.get("/skills").status_code, 401)
            self.same("all work is under way", len(self.slow.started), len(work))
            self.slow.may_end.set()
        for what, result in results.items():
            self.check(f"{what} finishes after the token's expiry", "credited" in str(result.result()), result.result())
        sign_in(600)
        web.post("/skills/acme/hold/cancel")

    def streams_end(self, kind, streams):
        for stream in streams:
            # A stream that stays open has a comment every 15 s.
            comments = (line for line in stream.iter_lines() if line.startswith(":"))
            has_ended = [next(comments, None) for _ in range(3)][-1] is None
            is_stream = stream.headers["content-type"].startswith("text/event-stream")
            self.check(f"{kind} token's stream ends: {stream.url.path[:22]}", is_stream and has_ended)

    def revocation(self):
        web = self.alice
        job = web.post("/skills/acme/hold", json=1, headers=ASYNC).json()
        waiting = envelope("tools/call", name="posthouse_result", arguments={"handle": f"acme/hold#{job['id']}"})
        waiting["params"]["arguments"]["wait"] = 600
        task = a2a(web, "hold", "SendMessage", message=message("one"), configuration={"returnImmediately": True})
        task_id = task["result"]["task"]["id"]
        requests = [
            web.build_request("GET", job["events_url"]),
            web.build_request("POST", "/mcp", json=waiting, headers=new_session(web, "/mcp")),
            web.build_request("GET", "/mcp/acme/tools", headers=new_session(web, "/mcp/acme/tools")),
            web.build_request("POST", "/a2a/acme/hold", json=envelope("SubscribeToTask", id=task_id)),
        ]
        streams = [web.send(request, stream=True) for request in requests]
        token_options(self.gateway.token_file, ["bob"])
        self.streams_end("a deleted", streams)
        self.same(
            "only that token is refused",
            [one.get("/skills").status_code for one in (web, *self.others)],
            [401, 200, 200],
        )
        token_options(self.gateway.token_file, ["alice"])
        poll(6 * SOON, lambda: web.get("/skills").is_success)
        self.same("the job has outlasted the token", web.get(job["url"]).json()["state"], "running")
        web.post(job["cancel_url"])
        a2a(web, "hold", "CancelTask", id=task_id)

    def logged_calls(self):
        lines = [json.loads(one) for one in self.gateway.log().splitlines() if one.startswith("{")]
        logged = {(one["skill"], one["call_id"], one["user"]) for one in lines}
        calls = [one.args[0] for one in self.calls.call_args_list]
        for skill in ("acme/desk", "acme/tools"):
            received = {(one.skill, one.id, one.caller.user) for one in calls if one.skill == skill}
            self.check(f"the log has the calls of the bridge {skill}", received & logged, (received, logged))

    def secrets(self):
        received = str([(one.args, one.args[0].input) for one in self.calls.call_args_list])
        log = self.gateway.log()
        self.check("the record has the bridges' requests", "tools/list" in received and "send_message" in received)
        for place, text in (("worker", received), ("log", log)):
            self.same(
                f"no token or cookie reaches the {place}", [one for one in (*self.tokens, COOKIE) if one in text], []
            )
        self.check("the gateway has logged no exception", "Traceback" not in log and "ASGI" not in log, log[-3000:])


def access(case):
    logging.getLogger("a2a").setLevel(logging.CRITICAL)
    checks = Checks(case)
    checks.every_route_requires_a_token()
    asyncio.run(checks.the_official_client_signs_in())
    checks.hidden_skills()
    checks.keys()
    checks.jobs()
    checks.tasks("ask")
    checks.tasks("desk")
    checks.sessions()
    checks.bodies()
    checks.expiry()
    checks.revocation()
    checks.logged_calls()
    checks.secrets()


if __name__ == "__main__":
    sys.exit(run_cases("gateway-access", ARGUMENTS, [access]))
