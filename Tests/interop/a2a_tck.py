#!/usr/bin/env python3
"""Each test of the official A2A TCK that an a2a-sdk server passes also passes through a skill with two replicas.

--tck DIR  a checkout of the TCK for A2A 1.0, with its dependencies in DIR/.venv; default: A2A_TCK"""

import asyncio
import collections
import logging
import os
import pathlib
import socket
import subprocess
import sys
import urllib.parse
import xml.etree.ElementTree

import httpx
import uvicorn
from a2a import types
from a2a.client import ClientCallContext
from a2a.helpers import new_task_from_user_message
from a2a.server import routes, tasks
from a2a.server.request_handlers import DefaultRequestHandler
from google.protobuf.json_format import ParseDict
from kit.network import enter_own_network
from kit.node import Report
from kit.package import run_cases, use_package
from starlette.applications import Starlette

ARGUMENTS = use_package(__doc__, tck=os.environ.get("A2A_TCK", ""))

from posthouse import Agent  # noqa: E402
from posthouse.integrations import a2a_skill  # noqa: E402
from posthouse.integrations._a2a_bridge import wire as a2a_wire  # noqa: E402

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


class Gateway:
    """A request handler that passes each request on. Each has a new transport, which must find the task's replica."""

    def __init__(self, agent):
        for name, method in a2a_wire.METHODS.items():
            setattr(self, method.handler, self._forwarder(agent, name))

    def _forwarder(self, agent, name):
        def send(params, context):
            passed = ClientCallContext(service_parameters=context.state["headers"])
            return getattr(a2a_skill.SkillTransport(agent, "tck"), name)(params, context=passed)

        async def unary(params, context):
            return a2a_wire.event_of(await send(params, context))

        async def stream(params, context):
            async for response in send(params, context):
                yield a2a_wire.event_of(response)

        return stream if name in a2a_wire.STREAMS else unary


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


async def run_tck(handler, report):
    """The outcome of each test, by its name."""
    listener = socket.create_server(("127.0.0.1", 0))
    url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    served = routes.create_agent_card_routes(make_card(url)) + routes.create_jsonrpc_routes(handler, "/")
    app = Starlette(routes=served + routes.create_rest_routes(handler, path_prefix="/rest"))
    server = uvicorn.Server(uvicorn.Config(app, log_level="critical"))
    serving = asyncio.create_task(server.serve([listener]))
    line = [".venv/bin/python", "-m", "pytest", "tests/compatibility", f"--junitxml={report}", "--tb=line"]
    line += [f"--sut-host={url}", "--transport=jsonrpc,http_json", "--webhook-host=127.0.0.1"]
    await asyncio.to_thread(subprocess.run, line, cwd=ARGUMENTS.tck, stdout=subprocess.DEVNULL, timeout=400)
    # An orderly exit would make sse-starlette end the streams of the next server, too.
    serving.cancel()
    return {
        f"{one.get('classname')}.{one.get('name')}": f"{one[0].tag}: {one[0].get('message')}" if len(one) else "passed"
        for one in xml.etree.ElementTree.parse(report).iter("testcase")
    }


async def compare(case):
    home = pathlib.Path(case.relay.directory)
    card = make_card("http://127.0.0.1")
    direct = await run_tck(*make_handlers([Executor()], card), home / "direct.xml")
    executors = [Executor(), Executor()]
    worker = case.relay.settings("worker")
    async with Agent(**worker) as first, Agent(**worker) as second, Agent(**case.relay.settings("caller")) as caller:
        for agent, handler in zip((first, second), make_handlers(executors, card), strict=True):
            agent.skill("tck")(a2a_skill.handler(handler))
            await agent.start()
        bridged = await run_tck(Gateway(caller), home / "bridged.xml")
    for title, outcomes in (("directly", direct), ("through two replicas", bridged)):
        print(f"     {title}: {dict(collections.Counter(one.partition(':')[0] for one in outcomes.values()))}")
    for name, outcome in direct.items():
        if has_failed(outcome):
            print(f"     fails directly: {name.rpartition('.')[2]}: {outcome:.150}")
        elif outcome == "passed" != bridged[name] or has_failed(bridged[name]):
            case.check(name, False, bridged[name])
    case.check("over 100 tests pass", list(bridged.values()).count("passed") > 100)
    case.check("both replicas have run tasks", all(one.runs for one in executors))


def has_failed(outcome):
    return not outcome.startswith(("passed", "skipped"))


def conformance(case):
    asyncio.run(compare(case))


if __name__ == "__main__":
    # The TCK's receiver of webhooks listens on every address.
    if why := enter_own_network() if ARGUMENTS.tck else "needs a checkout of the A2A TCK: --tck DIR or A2A_TCK":
        sys.exit(Report("a2a-tck").skip(why))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    logging.getLogger().addHandler(logging.NullHandler())
    sys.exit(run_cases("a2a-tck", ARGUMENTS, [conformance]))
