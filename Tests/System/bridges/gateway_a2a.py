#!/usr/bin/env python3
"""The client of a2a-sdk at two gateways in turn: jobs as tasks, bridged agents, cards, and users who stay apart."""

# /// rows
# [defaults]
# pages = true
# [gateway-a2a]
# shows = "a2a-sdk at two gateways; users stay apart"
# args = "--only blocking_messages,two_replicas"
# seconds = 300
# [gateway-versions]
# shows = "no front reaches a bridge of 0.3.0"
# args = "--only older_bridges"
# area = "upgrades"
# needs = ["release 0.3.0"]
# cores = 1
# seconds = 3600
# ///

import asyncio
import collections
import contextlib
import itertools
import json
import logging
import shutil
import sys
import traceback
import uuid

import httpx
from a2a import types
from a2a.client import A2ACardResolver, ClientCallContext, ClientConfig, ClientFactory
from a2a.helpers import new_task_from_user_message
from a2a.server import tasks
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.utils import errors, signing
from harness.assistant import Program
from harness.gateway import Gateway, Replicas, bearer
from harness.history import released
from harness.node import ROOT, Report, poll
from harness.package import run_cases, use_package

ARGUMENTS = use_package(__doc__)


from posthouse import Agent, Ask, BlockingAgent, Caller  # noqa: E402
from posthouse.integrations import a2a_skill  # noqa: E402
from posthouse.integrations._a2a_bridge import owners, wire  # noqa: E402
from posthouse.testing import Relay  # noqa: E402

STATE = types.TaskState
CARD = "/.well-known/agent-card.json"
# The agents store push configurations but have no sender, so no request goes to these addresses.
HOOKS = "https://hooks.test"
INSIDE = "http://desk.test:9000"
KEY = "k" * 32


class Desk:
    """Remembers each conversation by its context's id alone, and always asks for more."""

    def __init__(self):
        self.memory = collections.defaultdict(list)

    async def execute(self, context, queue):
        self.last = context
        said = self.memory[context.context_id]
        said.append(context.get_user_input())
        if context.current_task is None:
            await queue.enqueue_event(new_task_from_user_message(context.message))
        updater = tasks.TaskUpdater(queue, context.task_id, context.context_id)
        await updater.requires_input(updater.new_agent_message([types.Part(text=" ".join(said))]))

    async def cancel(self, context, queue):
        await tasks.TaskUpdater(queue, context.task_id, context.context_id).cancel()


class Stage(contextlib.AsyncExitStack):
    def __init__(self, case, replicas):
        super().__init__()
        self.replicas = replicas
        self.worker = Agent(credential=case.relay.credential("worker", "*"))
        self.desk = Desk()
        self.runs = []
        self.released = asyncio.Event()
        self.http = {user: httpx.AsyncClient(**replicas.client_options(user)) for user in ("alice", "bob")}

    async def start(self):
        for one in (self.worker, *self.http.values()):
            await self.enter_async_context(one)

        @self.worker.skill("refund", description="Refunds an order.")
        async def refund(call):
            self.runs.append(call.caller.user)
            if call.answer is None:
                yield call.input
                raise Ask("Refund?", bool)
            if call.state is None:
                raise Ask("Close the account?", bool, state=1)
            yield {"closed": call.answer}

        @self.worker.skill("write")
        async def write(call):
            if call.input == "hold":
                await self.released.wait()
                return
            for size in call.input.split():
                yield "x" * int(size)

        self.worker.skill("echo")(lambda call: call.input)
        self.bridge("desk", INSIDE, push_origins=[HOOKS])
        self.bridge("careless", INSIDE, {"owner_resolver": lambda _: "all"}, push_origins=[HOOKS])
        self.bridge("signed", f"{self.replicas.url}/a2a/acme/signed", push_origins=[HOOKS])
        self.bridge("default", INSIDE)
        self.worker.skill("tools", tags={"protocol": "mcp"})(print)
        await self.worker.start()
        for name in ("refund", "write", "echo", "desk", "careless", "signed", "default"):
            async with asyncio.timeout(120):
                while (await self.http["alice"].get(f"/a2a/acme/{name}{CARD}")).status_code == 404:
                    await asyncio.sleep(0.1)

    def bridge(self, name, url, stores=None, **options):
        card = types.AgentCard(
            name="Desk",
            documentation_url=url + "/docs",
            capabilities={"streaming": True, "push_notifications": True, "extended_agent_card": True},
            supported_interfaces=[{"url": url, "protocol_binding": "JSONRPC", "protocol_version": "1.0"}],
            security_schemes={"own": {"open_id_connect_security_scheme": {"open_id_connect_url": url}}},
        )
        card = signing.create_agent_card_signer(KEY, {"alg": "HS256", "kid": "1"})(card)
        store = tasks.InMemoryTaskStore(**stores or {})
        configs = tasks.InMemoryPushNotificationConfigStore(**stores or {})
        handler = DefaultRequestHandler(self.desk, store, card, push_config_store=configs, extended_agent_card=card)
        self.push_async_callback(handler.aclose)
        self.worker.skill(name)(a2a_skill.handler(handler, **options))

    async def card(self, skill):
        return await A2ACardResolver(self.http["alice"], f"{self.replicas.url}/a2a/acme/{skill}").get_agent_card()

    async def client(self, skill, user="alice", binding="JSONRPC", version="1.0", streaming=False):
        card = await self.card(skill if version == "1.0" else f"{skill}/v{version}")
        assert {one.protocol_version for one in card.supported_interfaces} == {version}
        config = ClientConfig(httpx_client=self.http[user], supported_protocol_bindings=[binding], streaming=streaming)
        return ClientFactory(config).create(card)


def message(text, **fields):
    usual = {"message_id": uuid.uuid4().hex, "role": "ROLE_USER", "parts": [{"text": text}]}
    return types.SendMessageRequest(message=usual | fields)


async def events_of(responses):
    return [wire.event_of(one) async for one in responses]


async def send(client, text, **fields):
    return (await events_of(client.send_message(message(text, **fields))))[-1]


async def failure(work):
    return (await asyncio.gather(work, return_exceptions=True))[0]


def said(task):
    return task.status.message.parts[0].text


async def cards(case, stage):
    http = stage.http["alice"]
    first = await http.get(f"/a2a/acme/desk{CARD}")
    again = await http.get(first.url, headers={"If-None-Match": first.headers["etag"]})
    case.check("the replicas take turns", first.headers["x-replica"] != again.headers["x-replica"])
    case.same("caching", (again.status_code, first.headers["cache-control"]), (304, "private, max-age=60"))
    clients = [await stage.client("desk", version=version) for version in ("1.0", "0.3")]
    extended = [await one.get_extended_agent_card(types.GetExtendedAgentCardRequest()) for one in clients]
    for card in (await stage.card("refund"), await stage.card("desk"), *extended):
        case.check("no inner address, no void signature", "desk.test" not in str(card) and not card.signatures, card)
        case.same("the gateway's scheme", list(card.security_schemes), ["bearer"])
    signing.create_signature_verifier(lambda *_: KEY, ["HS256"])(await stage.card("signed"))
    found = [(await http.get(f"/a2a/{name}{CARD}")).status_code for name in ("acme/none", "acme/tools", "other/desk")]
    case.same("other skills have no card", found, [404] * 3)


async def bindings(case, stage):
    picture = types.Part(raw=b"\x89PNG", filename="map.png", media_type="image/png")
    for way in itertools.product(("JSONRPC", "HTTP+JSON"), ("1.0", "0.3"), (False, True)):
        client = await stage.client("refund", "alice", *way)
        task = wire.task_id_of(await send(client, "", parts=[picture], context_id="a/b?ü"))
        for answer in ("true", "false"):
            last = await send(client, answer, task_id=task)
        file, data = (await client.get_task(types.GetTaskRequest(id=task))).artifacts[0].parts
        found = (last.status.state, last.context_id, file, data.data.struct_value["closed"])
        case.same(f"a job with questions, {way}", found, (STATE.TASK_STATE_COMPLETED, "a/b?ü", picture, False))
        client = await stage.client("desk", "alice", *way)
        task = wire.task_id_of(await send(client, "one"))
        case.same(f"a bridged task, {way}", said(await send(client, "two", task_id=task)), "one two")


async def repeated_messages(case, stage):
    client = await stage.client("refund")
    stage.runs.clear()
    first, second = await asyncio.gather(*(send(client, "order", message_id="1") for _ in "ab"))
    case.same("a repeated message is one task", (second, stage.runs), (first, ["alice"]))
    case.check("unless its content differs", (await send(client, "other", message_id="1")).id != first.id)
    case.same("a misfit", type(await failure(send(client, "maybe", task_id=first.id))), errors.InvalidParamsError)
    await send(client, "true", task_id=first.id, message_id="2")
    found = [type(await failure(send(client, "true", task_id=first.id, message_id="2"))) for _ in "ab"]
    case.same("a repeated answer approves no later question", found, [errors.UnsupportedOperationError] * 2)
    await check_stranger(case, await stage.client("refund", "bob", streaming=True), first.id)
    await client.cancel_task(types.CancelTaskRequest(id=first.id))
    late = await send(client, "order", message_id="1")
    case.same("a cancelled task stays so", (late.status.state, len(stage.runs)), (STATE.TASK_STATE_CANCELED, 3))


async def check_stranger(case, bob, task, *more):
    tries = [
        bob.get_task(types.GetTaskRequest(id=task)),
        anext(bob.subscribe(types.SubscribeToTaskRequest(id=task))),
        send(bob, "true", task_id=task),
        bob.cancel_task(types.CancelTaskRequest(id=task)),
        *more,
    ]
    found = [type(await failure(one)) for one in tries]
    case.same("another user finds no such task", found, [errors.TaskNotFoundError] * len(tries))


async def users(case, stage):
    for skill in ("desk", "careless"):
        alice = await stage.client(skill)
        bob = await stage.client(skill, "bob", streaming=True)
        own = []
        for chosen in ("", "talk-" + skill, str(uuid.uuid4())):
            task = await send(alice, "secret", context_id=chosen)
            inner = stage.desk.last.context_id
            for context in {task.context_id, inner}:
                own.append(await send(bob, "hello", context_id=context, reference_task_ids=[task.id]))
                case.same("equal contexts of two users differ", (said(own[-1]), own[-1].context_id), ("hello", context))
            if skill == "careless":
                case.same("a foreign reference is dropped", list(stage.desk.last.message.reference_task_ids), [])
            case.same("a context goes on", said(await send(alice, "on", context_id=task.context_id)), "secret on")
            listed = (await alice.list_tasks(types.ListTasksRequest(context_id=task.context_id))).tasks
            case.same("under its id", [one.history[0].context_id for one in listed], [chosen or inner] * 2)
            case.check("which fits an SQL store", len(inner) <= 36)
        ids = {"task_id": task.id, "id": "hook"}
        await alice.create_task_push_notification_config(types.TaskPushNotificationConfig(**ids, url=HOOKS))
        await check_stranger(
            case,
            bob,
            task.id,
            bob.get_task_push_notification_config(types.GetTaskPushNotificationConfigRequest(**ids)),
            bob.list_task_push_notification_configs(types.ListTaskPushNotificationConfigsRequest(task_id=task.id)),
            bob.create_task_push_notification_config(types.TaskPushNotificationConfig(**ids, url=HOOKS)),
            bob.delete_task_push_notification_config(types.DeleteTaskPushNotificationConfigRequest(**ids)),
        )
        own.append(await send(bob, "newest"))
        pages = [await bob.list_tasks(types.ListTasksRequest(page_size=1))]
        while token := pages[-1].next_page_token:
            pages.append(await bob.list_tasks(types.ListTasksRequest(page_size=2, page_token=token)))
        found = (sorted(one.id for page in pages for one in page.tasks), {page.total_size for page in pages})
        case.same("a list has and counts one's own tasks", found, (sorted(one.task_id for one in own), {len(own)}))
    names = {owners.user_of(Caller("g", "acme", "00", False).with_user(one)).user_name for one in (None, "a", "b")}
    case.same("an unverified gateway's users are owners too", len(names), 3)


async def passed_fields(case, stage):
    client = await stage.client("desk")
    request = message("hello")
    request.tenant = "another-agent"
    context = ClientCallContext(service_parameters={"A2A-Extensions": "urn:a", "Cookie": "a=b"})
    task = (await events_of(client.send_message(request, context=context)))[0]
    seen = stage.desk.last.call_context
    case.same("the headers", seen.state["headers"], {"a2a-version": "1.0", "a2a-extensions": "urn:a"})
    case.same("the user, and no tenant", (seen.state["caller"].user, seen.tenant), ("alice", ""))
    for url in (INSIDE, HOOKS + ":444", HOOKS + ".test", HOOKS + "@desk.test", "http://hooks.test"):
        config = types.TaskPushNotificationConfig(task_id=task.id, url=url)
        error = await failure(client.create_task_push_notification_config(config))
        case.same(f"no push to {url}", type(error), errors.InvalidParamsError)
    request.configuration.task_push_notification_config.url = HOOKS
    for skill in ("default", "refund"):
        error = await failure(anext((await stage.client(skill)).send_message(request)))
        found = (type(error), (await stage.card(skill)).capabilities.push_notifications)
        case.same("no push by default", found, (errors.PushNotificationNotSupportedError, False))


async def limits(case, stage):
    unary = await stage.client("write")
    streaming = await stage.client("write", streaming=True)
    for client, text in ((unary, "600000 600000"), (streaming, "1100000"), (await stage.client("desk"), "x" * 600_000)):
        case.check("too large a result", "gateway's limit" in str(error := await failure(send(client, text))), error)
    events = await events_of(streaming.send_message(message("600000 " * 6)))
    case.same("a stream is limited by part", [one.append for one in events[1:-1]], [False] + [True] * 5)
    found = await asyncio.gather(*(send(unary, "900000") for _ in range(12)))
    case.same("large results take turns", {len(one.artifacts[0].parts[0].text) for one in found}, {900_000})
    case.same("a handler's error", (await send(unary, "many")).status.state, STATE.TASK_STATE_FAILED)
    parts = b'{"message": {"messageId": "1", "role": "ROLE_USER", "parts": [%s]}}'
    bodies = [b"", b"\xff", b"[]", b"{}", b"[" * 50_000, parts % b"{}", parts % b'{"data": 1e999}']
    bodies += [parts % b'{"text": "\\ud800"}']
    for body in bodies:
        found = await post(stage, "write/rest/message:send", body)
        case.check(f"{body[-36:]} is refused", found.status_code == 400, found.text)
    found = await post(stage, "write", b'{"jsonrpc": "2.0", "id": "\\ud800", "method": "GetTask"}')
    case.check("as is a malformed id", found.status_code == 400, found.text)
    found = await post(stage, "write/rest/message:send", parts % b'{"text": "1100000"}')
    case.same("HTTP+JSON has the problem's status", found.status_code, 502)


def post(stage, path, body):
    headers = {"A2A-Version": "1.0", "Content-Type": "application/json"}
    return stage.http["alice"].post(f"/a2a/acme/{path}", content=body, headers=headers)


async def streams(case, stage):
    client = await stage.client("write", streaming=True)
    events = await events_of(client.send_message(message("1 2")))
    found = [([part.text for part in one.artifact.parts], one.append, one.last_chunk) for one in events[1:-1]]
    wanted = [(["x"], False, False), (["xx"], True, False), (["x", "xx"], False, True)]
    case.same("the last chunk has the whole artifact", found, wanted)
    events = await events_of((await stage.client("echo", streaming=True)).send_message(message("one")))
    case.same("a single result comes once", [one.last_chunk for one in events[1:-1]], [True])
    refund = await stage.client("refund", streaming=True)
    task = (await send(refund, "order")).task_id
    for asked, ends in (
        ("Refund?", STATE.TASK_STATE_INPUT_REQUIRED),
        ("Close the account?", STATE.TASK_STATE_COMPLETED),
    ):
        events = refund.subscribe(types.SubscribeToTaskRequest(id=task))
        case.same("a subscription begins with the open question", said((await anext(events)).task), asked)
        answered = await send(refund, "true", task_id=task)
        last = (await events_of(events))[-1]
        case.same("and outlasts it", (last.status.state, last.status), (ends, answered.status))
    text = "a\x85b\u2028c\u2029d\x0be\x1cf\\\u2028"
    current = {"messageId": "lines", "role": "ROLE_USER", "parts": [{"text": text}]}
    older = {"messageId": "lines", "role": "user", "parts": [{"kind": "text", "text": text}]}
    rpc = {"jsonrpc": "2.0", "id": 1}
    for path, version, body in (
        ("", "1.0", {**rpc, "method": "SendStreamingMessage", "params": {"message": current}}),
        ("", "0.3", {**rpc, "method": "message/stream", "params": {"message": older}}),
        ("/rest/message:stream", "1.0", {"message": current}),
    ):
        response = await stage.http["alice"].post(f"/a2a/acme/echo{path}", json=body, headers={"A2A-Version": version})
        events = [json.loads(one[5:]) for one in response.text.splitlines() if one.startswith("data:")]
        case.check(f"no character cuts an event of {version}{path}", json.dumps(text) in json.dumps(events), events)


async def lost_replicas(case, stage):
    request = message("hold")
    request.configuration.return_immediately = True
    (task,) = await events_of((await stage.client("write")).send_message(request))
    case.check("a message that does not block gets its running task", task.status.state in wire.RUNNING_STATES, task)
    talk = await send(await stage.client("desk"), "before")
    first, second = stage.replicas.gateways
    url = f"{first.url}/a2a/acme/write/rest/tasks/{task.id}:subscribe"
    headers = {"A2A-Version": "1.0", "Host": stage.replicas.address, **bearer()}
    async with stage.http["alice"].stream("GET", url, headers=headers) as response:
        status, body = await asyncio.gather(asyncio.to_thread(first.stop), response.aread())
    case.same("a drain ends a subscription", (status, task.id in body.decode()), (0, True))
    await asyncio.to_thread(second.restart)
    events = (await stage.client("write", streaming=True)).subscribe(types.SubscribeToTaskRequest(id=task.id))
    await anext(events)
    stage.released.set()
    case.same("a job outlasts both gateways", (await events_of(events))[-1].status.state, STATE.TASK_STATE_COMPLETED)
    later = await send(await stage.client("desk"), "after", task_id=talk.id)
    case.same("and so does a bridged task", said(later), "before after")


async def run_steps(case, replicas):
    async with Stage(case, replicas) as stage:
        await asyncio.wait_for(stage.start(), 60)
        for step in (cards, bindings, repeated_messages, users, passed_fields, limits, streams, lost_replicas):
            error = await failure(asyncio.wait_for(step(case, stage), 150))
            case.check(step.__name__, error is None, "".join(traceback.format_exception(error, limit=5, chain=False)))


def older_bridges(case):
    def replies(skill, value):
        """The texts of all three fronts' responses to this input."""
        sent = {"message": {"messageId": "1", "role": "ROLE_USER", "parts": [{"data": value}]}}
        call = {"name": next(one["name"] for one in tools if skill in one["name"]), "arguments": {"input": value}}
        return [
            http.post(f"/skills/acme/{skill}", json=value).text,
            http.post(f"/skills/acme/{skill}", content=json.dumps(value).replace("t", "\\u0074")).text,
            http.post(f"/a2a/acme/{skill}/rest/message:send", json=sent).text,
            http.post("/mcp", json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call}).text,
        ]

    def check_refusal(title, skill, value):
        found = replies(skill, value)
        case.check(title, all("form of a bridge's request" in one for one in found), found)

    relay = case.enter_context(Relay())
    credential = relay.credential("worker", "*")
    line = [sys.executable, "-P", ROOT / "Tests/System/harness/bridge_peer.py", "a"]
    bridges = Program(case, line, {"CREDENTIAL": credential}, **released("0.3.0").variables)
    worker = case.enter_context(BlockingAgent(credential=credential))
    worker.skill("mail")(lambda call: "delivered")
    worker.start()
    bridges.process.stdout.readline()
    http = case.enter_context(Gateway(relay.credential("gateway"), "--skill", "*")).client()
    accepted = "application/json, text/event-stream"
    http.headers.update({"A2A-Version": "1.0", "Content-Type": "application/json", "Accept": accepted})
    poll(30, lambda: len(http.get("/skills").json()["skills"]) == 3)
    listed = http.post("/mcp", json={"jsonrpc": "2.0", "id": 0, "method": "tools/list"}).text
    tools = json.loads(listed[listed.index("{") : listed.rindex("}") + 1])["result"]["tools"]
    for method in wire.METHODS:
        check_refusal(f"an agent of 0.3.0 gets no {method}", "desk", {"method": method})
    check_refusal("nor does a server get a request", "shop", {"request": {"id": 1, "method": "tools/list"}})
    found = replies("mail", {"method": "send_message"})
    case.check("an ordinary skill gets that form", all("delivered" in one for one in found), found)
    worker.close()
    poll(30, lambda: not http.get("/skills/acme/mail").json()["workers"])
    check_refusal("unless it has no worker", "mail", {"method": "list_tasks"})


def blocking_messages(case):
    async def nap(call):
        await asyncio.sleep(int(call.input))
        return "rested"

    async def send_all(gateway):
        async with httpx.AsyncClient(**gateway.client_options()) as http:
            factory = ClientFactory(ClientConfig(httpx_client=http, streaming=False))
            client = await factory.create_from_url(f"{gateway.url}/a2a/acme/nap")
            return await asyncio.gather(send(client, "3"), send(client, "60"))

    options = ("--skill", "*", "--wait", "2", "--timeout", "7")
    gateway = case.enter_context(Gateway(case.relay.credential("gateway"), *options))
    worker = case.enter_context(BlockingAgent(credential=case.relay.credential("sleeper", "nap")))
    worker.skill("nap")(nap)
    worker.start()
    poll(30, lambda: gateway.client().get(f"/a2a/acme/nap{CARD}").is_success)
    done, late = asyncio.run(send_all(gateway))
    found = (done.status.state, [one.parts[0].text for one in done.artifacts])
    case.same("a blocking message outlasts --wait", found, (STATE.TASK_STATE_COMPLETED, ["rested"]))
    case.same("and gets the failed task after --timeout", late.status.state, STATE.TASK_STATE_FAILED)


def two_replicas(case):
    options = ("--skill", "*", "--protocols", "a2a", "--max-result-mib", "1", "--wait", "15")
    with Replicas(case.relay.credential("gateway"), *options) as replicas:
        asyncio.run(run_steps(case, replicas))
        case.check("the log has no traceback", "Traceback" not in replicas.log(), replicas.log()[-1500:])


if __name__ == "__main__":
    if not shutil.which("nginx"):
        sys.exit(Report("gateway-a2a").absent("nginx"))
    logging.getLogger().addHandler(logging.NullHandler())
    sys.exit(run_cases("gateway-a2a", ARGUMENTS, [older_bridges, blocking_messages, two_replicas]))
