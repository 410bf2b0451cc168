#!/usr/bin/env python3
"""Each test of the official A2A TCK that an a2a-sdk server passes also passes through Posthouse.

The way leads through nginx with TLS, two replicas of posthouse-gateway and two workers. In the case `bridged` the
workers run the agent. In `behind_http_workers` they are posthouse-http-worker, in front of the server.
In `ordinary_skill` they run a plain handler, so the gateway itself is the A2A server. A skill sees no message's id,
in which the TCK says what it expects. So a second run passes a proxy that copies the id into the message's text.

These are the results of commit 5e6f37c2 of https://github.com/a2aproject/a2a-tck, with a2a-sdk 1.4.1. Each failure at
the gateway either occurs directly too, or is decided by the skill's own answer. The skipped tests include gRPC.

                                             passed   failed   skipped
    directly                                 168      5        90
    bridged, also by posthouse-http-worker   170      3        90
    an ordinary skill                        117      12       134
    one that sees each message's id          142      6        115

--tck DIR  a checkout of the TCK for A2A 1.0, with its dependencies in DIR/.venv; default: A2A_TCK"""

# /// rows
# [a2a-tck]
# shows = "the official A2A TCK, directly, bridged, and against an ordinary skill"
# tier = "proof"
# needs = ["network"]
# pages = true
# seconds = 900
# ///

import asyncio
import collections
import contextlib
import json
import logging
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import urllib.parse
import uuid
import xml.etree.ElementTree

import httpx
import uvicorn
from a2a import types
from a2a.helpers import new_task_from_user_message
from a2a.server import routes, tasks
from a2a.server.request_handlers import DefaultRequestHandler
from google.protobuf.json_format import ParseDict
from harness.assistant import Program
from harness.gateway import Gateway, Replicas, bearer, gateway_python
from harness.network import enter_own_network
from harness.node import Report, poll
from harness.package import run_cases, use_package
from starlette.applications import Starlette
from starlette.responses import StreamingResponse
from starlette.routing import Route

ARGUMENTS = use_package(__doc__, tck=os.environ.get("A2A_TCK", ""))

from posthouse import Agent, Ask, File  # noqa: E402
from posthouse.integrations import a2a_skill  # noqa: E402

FILE = {"filename": "output.txt", "mediaType": "text/plain"}
# The TCK says in a message's id what it expects. The first entry that matches gives the artifact.
ARTIFACTS = {
    "artifact-file-url": {"url": "https://example.com/output.txt", **FILE},
    "artifact-file": {"raw": "dGNr", **FILE},
    "artifact-data": {"data": {"key": "value", "count": 42}},
    "tck-artifact-text": {"text": "Generated text content"},
    "tck-stream": {"text": "Streamed text content"},
}
# The TCK subscribes to a task that must work for so long.
WORKING_SECONDS = 4
# The TCK only stores configurations with the second origin. The agent's sender delivers to loopback alone.
PUSH_ORIGINS = ["http://127.0.0.1:*", "https://example.com"]
# Words in the names of the tests that require an answer which no skill gives: a part with a URL, or no task.
BEYOND_A_SKILL = ("file_url", "MessageResponse")
# These also require an artifact that only the message's id asks for.
DECIDED_BY_THE_ANSWER = (*BEYOND_A_SKILL, "test_artifacts")
# The outcomes without Posthouse, which the cases compare theirs with.
DIRECT = {}


class Executor:
    def __init__(self):
        self.runs = 0

    async def execute(self, context, queue):
        self.runs += 1
        wish = context.message.message_id
        updater = tasks.TaskUpdater(queue, context.task_id, context.context_id)
        if "message-response" in wish:
            await queue.enqueue_event(updater.new_agent_message([types.Part(text="Direct message response")]))
            return
        if context.current_task is None:
            await queue.enqueue_event(new_task_from_user_message(context.message))
        await updater.start_work()
        if part := next((part for word, part in ARTIFACTS.items() if word in wish), None):
            await updater.add_artifact([ParseDict(part, types.Part())])
        if "test-resubscribe" in wish:
            await asyncio.sleep(WORKING_SECONDS)
        if "input-required" in wish:
            await updater.requires_input()
        elif "reject-task" in wish:
            await updater.reject()
        else:
            await updater.complete(updater.new_agent_message([types.Part(text="Hello from TCK")]))

    async def cancel(self, context, queue):
        await tasks.TaskUpdater(queue, context.task_id, context.context_id).cancel()


def make_card(url):
    return types.AgentCard(
        name="Tested",
        description="Does what the TCK expects.",
        version="1",
        capabilities={"streaming": True, "push_notifications": True, "extended_agent_card": True},
        default_input_modes=["text/plain"],
        default_output_modes=["text/plain"],
        skills=[{"id": "tck", "name": "TCK", "description": "Answers.", "tags": ["test"]}],
        supported_interfaces=[
            {"url": url + path, "protocol_binding": binding, "protocol_version": "1.0"}
            for path, binding in (("", "JSONRPC"), ("/rest", "HTTP+JSON"))
        ],
    )


def make_handlers(executors, card):
    async def is_loopback(url):
        return urllib.parse.urlsplit(url).hostname == "127.0.0.1"

    store = tasks.InMemoryTaskStore()
    configs = tasks.InMemoryPushNotificationConfigStore()
    sender = tasks.BasePushNotificationSender(
        httpx.AsyncClient(trust_env=False), configs, push_url_validator=is_loopback
    )
    options = {"push_config_store": configs, "push_sender": sender, "extended_agent_card": card}
    return [DefaultRequestHandler(one, store, card, **options) for one in executors]


@contextlib.asynccontextmanager
async def http_agent():
    """The URL of the agent as an ordinary server of a2a-sdk."""
    listener = socket.create_server(("127.0.0.1", 0))
    url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    (handler,) = make_handlers([Executor()], make_card(url))
    served = routes.create_agent_card_routes(make_card(url)) + routes.create_jsonrpc_routes(handler, "/")
    with serving_on(listener, served + routes.create_rest_routes(handler, path_prefix="/rest")):
        yield url


@contextlib.contextmanager
def serving_on(listener, served):
    server = uvicorn.Server(uvicorn.Config(Starlette(routes=served), log_level="critical"))
    serving = asyncio.create_task(server.serve([listener]))
    try:
        yield
    finally:
        # An orderly exit would make sse-starlette end the streams of the next server, too.
        serving.cancel()


async def handler(call):
    """The executor's counterpart as an ordinary skill. The text says what the TCK expects."""
    wish = str(call.input if call.answer is None else call.answer)
    if "test-resubscribe" in wish:
        await asyncio.sleep(WORKING_SECONDS)
    if "input-required" in wish:
        raise Ask("What else?")
    part = next((part for word, part in ARTIFACTS.items() if word in wish), {"text": "Hello from TCK"})
    return part.get("text") or part.get("data") or File(b"tck", FILE["filename"], FILE["mediaType"])


def with_wish_in_text(body):
    """The message also gets a new id, because the TCK reuses its ids and the gateway takes that for a repetition."""
    try:
        fields = json.loads(body)
        message = fields.get("params", fields)["message"]
        message["parts"][0]["text"] += " " + message["messageId"]
    except (AttributeError, LookupError, TypeError, ValueError):
        return body
    message["messageId"] = uuid.uuid4().hex
    return json.dumps(fields).encode()


def wish_proxy(http):
    """The route that passes each request to the gateway of this client."""

    async def forward(request):
        headers = {name: value for name, value in request.headers.items() if name != "content-length"}
        body = with_wish_in_text(await request.body())
        target = httpx.URL(path=request.url.path, query=request.url.query.encode() or None)
        sent = http.build_request(request.method, target, headers=headers | bearer(), content=body)
        response = await http.send(sent, stream=True)
        return StreamingResponse(response.aiter_raw(), response.status_code, response.headers)

    return Route("/{path:path}", forward, methods=["GET", "POST", "PUT", "PATCH", "DELETE"])


async def run_tck(case, title, url, **variables):
    """The outcome of each test, by its name."""
    report = pathlib.Path(case.relay.directory, f"{title}.xml")
    line = [".venv/bin/python", "-m", "pytest", "tests/compatibility", f"--junitxml={report}", "--tb=line"]
    line += ["--override-ini=asyncio_default_fixture_loop_scope=function"]
    line += [f"--sut-host={url}", "--transport=jsonrpc,http_json", "--webhook-host=127.0.0.1"]
    options = {"cwd": ARGUMENTS.tck, "env": os.environ | variables, "stdout": subprocess.DEVNULL, "timeout": 400}
    await asyncio.to_thread(subprocess.run, line, **options)
    outcomes = {
        f"{one.get('classname')}.{one.get('name')}": f"{one[0].tag}: {one[0].get('message')}" if len(one) else "passed"
        for one in xml.etree.ElementTree.parse(report).iter("testcase")
    }
    print(f"     {title}: {dict(collections.Counter(one.partition(':')[0] for one in outcomes.values()))}")
    for name, outcome in outcomes.items():
        if has_failed(outcome):
            print(f"       {name.rpartition('.')[2]}: {outcome!r:.150}")
    skips = collections.Counter(one[:100] for one in outcomes.values() if one.startswith("skipped"))
    for reason, count in skips.most_common():
        print(f"       {count} {reason}")
    return outcomes


def start_gateways(case):
    # The TCK sends no token, so nginx adds one.
    options = ("--skill", case.name, "--protocols", "a2a", "--access-log")
    return case.enter_context(Replicas(case.relay.credential("gateway"), *options, as_user="alice"))


async def run_through(case, replicas):
    if not DIRECT:
        async with http_agent() as url:
            DIRECT.update(await run_tck(case, "direct", url))
    url = f"{replicas.url}/a2a/acme/{case.name}"
    client = replicas.client()
    await asyncio.to_thread(poll, 30, lambda: client.get(url + "/.well-known/agent-card.json").is_success)
    return await run_tck(case, case.name, url, SSL_CERT_FILE=replicas.authority)


async def compare(case, replicas):
    through = await run_through(case, replicas)
    for name, outcome in DIRECT.items():
        if outcome == "passed" != through[name] or (has_failed(through[name]) and not has_failed(outcome)):
            case.check(name, False, through[name])
    case.check("over 100 tests pass", all(list(one.values()).count("passed") > 100 for one in (DIRECT, through)))
    case.check("both gateways have had requests", all(one.log().count("/a2a/") > 50 for one in replicas.gateways))
    case.check("their logs have no traceback", "Traceback" not in replicas.log())


def has_failed(outcome):
    return not outcome.startswith(("passed", "skipped"))


def bridged(case):
    async def run(replicas):
        executors = [Executor(), Executor()]
        credential = case.relay.credential("worker", case.name)
        async with contextlib.AsyncExitStack() as stack:
            for handler in make_handlers(executors, make_card("http://127.0.0.1")):
                agent = await stack.enter_async_context(Agent(credential=credential))
                agent.skill(case.name)(a2a_skill.handler(handler, push_origins=PUSH_ORIGINS))
                await agent.start()
            await compare(case, replicas)
        case.check("both workers have run tasks", all(one.runs for one in executors))

    asyncio.run(run(start_gateways(case)))


def behind_http_workers(case):
    async def run(replicas):
        variables = {"CREDENTIAL": case.relay.credential("worker", case.name)}
        async with http_agent() as url:
            line = [gateway_python(), "-m", "posthouse.integrations.http_worker", case.name, "--a2a", url]
            line += [f"--push-origin={one}" for one in PUSH_ORIGINS]
            for worker in [Program(case, line, variables) for _ in range(2)]:
                await asyncio.to_thread(worker.serving)
            await compare(case, replicas)

    asyncio.run(run(start_gateways(case)))


def ordinary_skill(case):
    def check(title, outcomes, excused):
        failed = [name for name, outcome in outcomes.items() if has_failed(outcome) and not has_failed(DIRECT[name])]
        unexcused = {name: outcomes[name] for name in failed if not any(word in name for word in excused)}
        case.check(
            f"{title}: only the skill's answer fails a test that the SDK's server passes", not unexcused, unexcused
        )
        lists = [outcome for name, outcome in outcomes.items() if "CORE-LIST" in name and "grpc" not in name]
        case.same(f"{title}: the tests of ListTasks", lists, ["passed"] * 10)
        case.check(f"{title}: over 100 tests pass", list(outcomes.values()).count("passed") > 100)

    async def run(replicas, gateway):
        async with Agent(credential=case.relay.credential("worker", case.name)) as agent:
            agent.skill(case.name)(handler)
            await agent.start()
            check("as they are", await run_through(case, replicas), DECIDED_BY_THE_ANSWER)
            async with httpx.AsyncClient(base_url=f"http://{gateway.address}", timeout=60, trust_env=False) as http:
                with serving_on(listener, [wish_proxy(http)]):
                    outcomes = await run_tck(case, "with-wishes", f"{url}/a2a/acme/{case.name}")
        check("with wishes in the texts", outcomes, BEYOND_A_SKILL)
        case.check("the logs have no traceback", "Traceback" not in replicas.log() + gateway.log())

    listener = socket.create_server(("127.0.0.1", 0))
    url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    gateway = Gateway(
        case.relay.credential("gateway"), "--skill", case.name, "--public-url", url, "--user-rate", "1000"
    )
    asyncio.run(run(start_gateways(case), case.enter_context(gateway)))


if __name__ == "__main__":
    if ARGUMENTS.tck:
        # The gateway's environment cannot be installed without a network.
        gateway_python()
    # The TCK's receiver of webhooks listens on every address.
    if why := enter_own_network() if ARGUMENTS.tck else "needs a checkout of the A2A TCK: --tck DIR or A2A_TCK":
        sys.exit(Report("a2a-tck").skip(why))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    if not shutil.which("nginx"):
        sys.exit(Report("a2a-tck").absent("nginx"))
    logging.getLogger().addHandler(logging.NullHandler())
    sys.exit(run_cases("a2a-tck", ARGUMENTS, [bridged, behind_http_workers, ordinary_skill]))
