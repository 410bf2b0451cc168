#!/usr/bin/env python3
"""`posthouse-http-worker --mcp` and `--a2a` before servers of the official SDKs, over restarts of either."""

# /// rows
# [http-worker-bridges]
# shows = "MCP and A2A servers behind two HTTP workers"
# pages = true
# seconds = 600
# ///

import asyncio
import contextlib
import functools
import sys
import uuid

from harness.assistant import KIT, START, Program
from harness.gateway import Gateway
from harness.http_worker import folder_of, held_port, http_worker, nginx_before
from harness.mcp_sdk import use_sdk
from harness.node import poll
from harness.package import run_cases, use_package

ARGUMENTS = use_package(__doc__, sdk="gateway")
use_sdk(ARGUMENTS.sdk, "http-worker-bridges")

import httpx2  # noqa: E402
from a2a import types  # noqa: E402
from a2a.utils import errors  # noqa: E402
from harness.mcp_shop import MODES, NOTE, Customer, soon  # noqa: E402
from mcp.client.streamable_http import streamable_http_client  # noqa: E402
from posthouse import Agent  # noqa: E402
from posthouse.integrations import a2a_skill, mcp_skill  # noqa: E402
from posthouse.integrations._http_worker.mcp_ids import SignedIds  # noqa: E402
from posthouse.integrations._http_worker.service import hide  # noqa: E402

META = {"io.modelcontextprotocol/protocolVersion": "2026-07-28", "io.modelcontextprotocol/clientCapabilities": {}}


class Stage:
    def __init__(self, case):
        self.case = case
        self.port = held_port(case)
        self.url = f"http://127.0.0.1:{self.port}"
        # The card names this address, where nothing listens.
        self.decoy = f"http://127.0.0.1:{held_port(case)}"
        self.journal = folder_of(case) / "journal"
        self.journal.touch()

    def service(self):
        command = [sys.executable, KIT / "http_worker_service.py", str(self.port), self.journal, self.decoy]
        return Program(self.case, command, {}).serving()

    def count(self, line):
        return self.journal.read_text().splitlines().count(line)

    async def sees(self, line):
        return await soon(lambda: self.count(line), START)

    def stop(self, worker):
        worker.process.terminate()
        is_clean = worker.process.wait(START) == 0 and "Traceback" not in worker.log()
        self.case.check("the worker stops cleanly", is_clean, worker.log()[-1500:])


def with_callers(test):
    async def run(case):
        ann, bob = (Agent(credential=case.relay.credential(name)) for name in ("ann", "bob"))
        async with ann, bob:
            await test(case, Stage(case), ann, bob)

    return functools.wraps(test)(lambda case: asyncio.run(run(case)))


async def outcome(pending):
    return (await asyncio.gather(pending, return_exceptions=True))[0]


async def finds(agent, words, name):
    async with asyncio.timeout(START):
        while not (found := await agent.search(words, pattern=name)):
            await asyncio.sleep(0.1)
    return found[0]


async def try_shop(case, stage, customer, label):
    case.same(f"{label}: an argument that is also a header", await customer.call("ship", region="Köln\r\n"), "Köln\r\n")
    case.same(f"{label}: a question", await customer.question(), "red shop")
    await customer.subscribe()
    await customer.edit()
    case.check(f"{label}: a subscription", await soon(lambda: NOTE in customer.changes))
    has_progress = asyncio.Event()

    async def note(*_):
        has_progress.set()

    running = customer.begin("price", progress=note, item=label)
    case.check(f"{label}: progress", await soon(has_progress.is_set) and await stage.sees(label))
    running.cancel()
    case.check(f"{label}: a cancellation", await stage.sees(f"cancelled {label}"))


@with_callers
async def mcp_server(case, stage, ann, bob):
    def start():
        return http_worker(case, "--mcp", f"{stage.url}/mcp", "--grace", 1, HTTP_ID_SECRET="k" * 32)

    async def ask(agent, method, **params):
        request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": {**params, "_meta": META}}
        response = (await agent.call(case.name, {"request": request}))[-1]
        return response.get("result") or response["error"]

    first = start()
    assert poll(START, lambda: "cannot connect" in first.log()), first.log()
    service = stage.service()
    first.serving()
    case.same("a late server's words are found", (await finds(ann, "parcels", case.name)).tags["protocol"], "mcp")
    task = (await ask(ann, "shop/begin"))["taskId"]
    second = start().serving()
    for mode in MODES:
        async with Customer(mcp_skill.connect(ann, case.name), mode) as customer:
            await try_shop(case, stage, customer, mode)
    case.check("a session is deleted at its end", await stage.sees("DELETE /mcp ann"))

    stage.stop(first)
    inner = task.partition(".")[0]
    for what, params in [("id", {"taskId": task}), ("inner id", {"taskId": inner}), ("task_id", {"task_id": inner})]:
        refusal = await ask(bob, "tasks/cancel", **params)
        case.check(f"another caller cannot use the {what}", "this caller has no" in str(refusal), refusal)
    case.same("the owner can, at another worker", (await ask(ann, "tasks/get", taskId=task)).get("status"), "working")

    async with Customer(mcp_skill.connect(ann, case.name), "legacy") as customer:
        paying = customer.begin("pay", item="lamp")
        await stage.sees("lamp")
        service.kill()
        case.same("a crash of the server leaves the outcome unknown", await paying, "unknown")
        told = str(await customer.call("ship", region="x"))
        case.check("an outage is reported without the address", "has not run" in told and "127." not in told, told)
        stage.service()
        case.same("the client outlasts the restart", (await customer.question(), stage.count("lamp")), ("red shop", 1))
    stage.stop(second)
    mistyped = http_worker(case, "--mcp", f"{stage.url}/mpc")
    case.check("a wrong path stops the start", mistyped.refuses(1, "404"), mistyped.log())


def announced_tasks(case):
    ids = SignedIds(b"key")
    ids.to_client({"id": 1, "result": {"task": {"taskId": "own"}}}, "ann", {"method": "tools/call"})
    listed = {"id": 2, "result": {"tasks": [{"taskId": "other"}, {"taskId": "own"}]}}
    ids.to_client(listed, "ann", {"method": "tasks/list"})
    case.same("a list has only one's own tasks", [one["taskId"][:4] for one in listed["result"]["tasks"]], ["own."])
    news = [{"method": "notifications/tasks/status", "params": {"taskId": name}} for name in ("other", "own")]
    case.same("and so has a stream", [ids.to_client(one, "ann", None) for one in news], [False, True])


def quoted_urls(case):
    url = "http://shop.test/hooks/6f1c9e0b7a2d4c58?format=json&code=c2VjcmV0IGtleSBvZg%3D%3D"
    said = ["Route POST:/hooks/6f1c9e0b7a2d4c58 not found", "c2VjcmV0IGtleSBvZg== may not read json"]
    wanted = ["Route POST:[hidden] not found", "[hidden] may not read json"]
    case.same("a secret in the path or the query is hidden", hide(said, [url]), wanted)


def message(text, **fields):
    said = types.Message(message_id=str(uuid.uuid4()), role="ROLE_USER", parts=[types.Part(text=text)], **fields)
    return types.SendMessageRequest(message=said, tenant="other")


@with_callers
async def a2a_agent(case, stage, ann, bob):
    first = http_worker(case, "--a2a", stage.url, "--grace", 1)
    service = stage.service()
    first.serving()
    case.same("the card's words are found", (await finds(ann, "flights", case.name)).tags["protocol"], "a2a")
    card = await a2a_skill.fetch_card(ann, case.name)
    case.check("the card has no address", card.name == "Desk" and "127." not in str(card), card)
    own, other = (a2a_skill.SkillTransport(agent, case.name) for agent in (ann, bob))

    async def try_desk(version):
        events = [event async for event in own.send_message_streaming(message(version))]
        case.same(f"{version}: a stream", events[-2].artifact_update.artifact.parts[0].text, version.upper())
        case.same(f"{version}: the caller's tenant is dropped", stage.count(f"message {version}"), 1)
        case.same(
            f"{version}: an ordinary call", await ann.call(case.name, "ask", on_question=lambda _: "Rome"), "ROME"
        )

    await try_desk("v1.0")
    job = await ann.submit(case.name, "hold")
    await stage.sees("message hold")
    requests = stage.count("POST /rpc ann")
    await soon(lambda: stage.count("POST /rpc ann") > requests)
    await job.cancel()
    case.check("cancelling a call cancels its task", await stage.sees("task cancelled"))
    task = (await own.send_message(message("ask", context_id="trip"))).task
    query = types.ListTasksRequest(context_id="trip")
    case.same("only the owner lists a task", [len((await one.list_tasks(query)).tasks) for one in (own, other)], [1, 0])
    hook = types.TaskPushNotificationConfig(task_id=task.id, url=stage.decoy)
    refusal = await outcome(own.create_task_push_notification_config(hook))
    case.check("push notifications are refused", "allows no origin" in str(refusal), refusal)

    second = http_worker(case, "--a2a", f"{stage.url}/old", "--grace", 1).serving()
    stage.stop(first)
    await try_desk("v0.3")
    for what, pending in [
        ("read", other.get_task(types.GetTaskRequest(id=task.id))),
        ("cancel", other.cancel_task(types.CancelTaskRequest(id=task.id))),
        ("answer", other.send_message(message("Oslo", task_id=task.id))),
    ]:
        case.same(f"another caller cannot {what} a task", type(await outcome(pending)), errors.TaskNotFoundError)
    done = (await own.send_message(message("Oslo", task_id=task.id))).task
    case.same("the owner can, at another worker", (done.artifacts[0].parts[0].text, done.context_id), ("OSLO", "trip"))

    holding = asyncio.create_task(own.send_message(message("hold on")))
    await stage.sees("message hold on")
    service.kill()
    case.same("a crash of the agent leaves the outcome unknown", (await outcome(holding)).data["outcome"], "unknown")
    job = await ann.submit(case.name, "later")
    told = str(await outcome(own.send_message(message("now"))))
    case.check("an outage is reported without the address", "has not run" in told and "127." not in told, told)
    stage.service()
    case.same("a job outlasts the outage", await job.result(), "LATER")
    stage.stop(second)


@with_callers
async def mcp_behind_nginx(case, stage, ann, _):
    service = stage.service()
    worker = http_worker(case, "--mcp", f"{nginx_before(case, stage.port)}/mcp", "--grace", 1).serving()
    # A session's own stream would find the outage first.
    async with Customer(mcp_skill.connect(ann, case.name), "auto") as customer:
        service.kill()
        case.same("nginx's 502 leaves the outcome unknown", await customer.call("pay", item="desk"), "unknown")
        told = str(await customer.call("pay", item="sofa"))
        case.check("the next request is not sent into the outage", "has not run" in told, told)
        stage.service()
        case.same("the client outlasts the restart", await customer.call("ship", region="x"), "x")
    case.same("no request is sent again", [stage.count(item) for item in ("desk", "sofa")], [0, 0])
    stage.stop(worker)


@with_callers
async def a2a_behind_nginx(case, stage, ann, _):
    service = stage.service()
    worker = http_worker(case, "--a2a", nginx_before(case, stage.port), "--grace", 1).serving()
    service.kill()
    words = [f"job{number}" for number in range(40)]
    jobs = [await ann.submit(case.name, word) for word in words]
    own = a2a_skill.SkillTransport(ann, case.name)
    reading = asyncio.create_task(outcome(own.get_task(types.GetTaskRequest(id="none"))))
    case.check("the worker finds the outage", await soon(lambda: "502" in worker.log(), START), worker.log())
    case.check("a read gives up", "502" in str(await reading), await reading)
    stage.service()
    results = [await outcome(job.result()) for job in jobs]
    case.same("a backlog outlasts the restart", results, [word.upper() for word in words])
    case.same("each message is sent once", {stage.count(f"message {word}") for word in words}, {1})
    stage.stop(worker)


@with_callers
async def users(case, stage, *_):
    def start():
        return http_worker(case, "--mcp", f"{stage.url}/mcp", "--grace", 1, HTTP_ID_SECRET="k" * 32).serving()

    def ask(user, method, **params):
        request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": {**params, "_meta": META}}
        headers = {
            "Accept": "application/json, text/event-stream",
            "MCP-Protocol-Version": "2026-07-28",
            "Mcp-Method": method,
        }
        headers |= {"Mcp-Name": params["taskId"]} if params else {}
        return gateway.client(user).post(url, json=request, headers=headers).json()

    stage.service()
    worker = start()
    gateway = Gateway(case.relay.credential("gateway"), "--skill", f"acme/{case.name}", "--protocols", "mcp")
    url = f"{case.enter_context(gateway).url}/mcp/acme/{case.name}"
    for mode in MODES:
        async with contextlib.AsyncExitStack() as stack:
            client = await stack.enter_async_context(httpx2.AsyncClient(**gateway.client_options()))
            customer = await stack.enter_async_context(Customer(streamable_http_client(url, http_client=client), mode))
            await customer.client.list_tools()
            await try_shop(case, stage, customer, f"gateway, {mode}")
    case.check("the service learns the user", stage.count("POST /mcp alice"))
    task = ask("alice", "shop/begin")["result"]["taskId"]
    stage.stop(worker)
    start()
    seen = [ask(user, "tasks/get", taskId=task) for user in ("alice", "bob")]
    case.check("after a restart, only its user has a task", "result" in seen[0] and "error" in seen[1], seen)


if __name__ == "__main__":
    cases = [announced_tasks, quoted_urls, mcp_server, a2a_agent, mcp_behind_nginx, a2a_behind_nginx, users]
    sys.exit(run_cases("http-worker-bridges", ARGUMENTS, cases))
