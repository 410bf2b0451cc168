#!/usr/bin/env python3
"""a2a-sdk over a skill with several replicas: tasks, lost attempts, drains, slots, errors, cards, and version 0.2.0."""

import asyncio
import contextlib
import functools
import importlib.util
import logging
import sys
import unittest.mock
import uuid

from a2a import types
from a2a.client import ClientCallContext, ClientConfig, ClientFactory
from a2a.helpers import new_task_from_user_message
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
from a2a.utils import errors
from kit.history import source_of
from kit.node import poll
from kit.package import SOON, code_of, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from kit.serving import shown  # noqa: E402
from posthouse import Agent  # noqa: E402
from posthouse.integrations import a2a_skill  # noqa: E402
from posthouse.integrations._a2a_bridge import wire as a2a_wire  # noqa: E402
from posthouse.integrations._bridge import client as bridge_client  # noqa: E402
from posthouse.integrations._bridge import server as bridge_server  # noqa: E402

RELEASE = "d2d7aae"
COMPLETED = types.TaskState.TASK_STATE_COMPLETED


class Refusal(errors.ContentTypeNotSupportedError):
    pass


class Executor:
    """Does what the message's text says. "hold" works until the stage is released."""

    def __init__(self, stage, agent):
        self.agent = agent
        self.stage = stage
        self.begun = []
        self.cancelled = []

    async def execute(self, context, queue):
        self.begun.append(context.task_id)
        self.stage.context = context.call_context
        if (wish := context.get_user_input()) == "refuse":
            raise Refusal("no films", {"accepted": ["text/plain"]})
        if context.current_task is None:
            await queue.enqueue_event(new_task_from_user_message(context.message))
        updater = TaskUpdater(queue, context.task_id, context.context_id)
        if wish == "hold":
            await self.stage.released.wait()
        if wish == "fail":
            await updater.failed()
            return
        if wish == "call":
            await self.agent.call("inner")
        await (updater.requires_input() if wish == "ask" else updater.complete())

    async def cancel(self, context, queue):
        self.cancelled.append(context.task_id)
        await TaskUpdater(queue, context.task_id, context.context_id).cancel()


class Stage(contextlib.AsyncExitStack):
    def __init__(self, case):
        super().__init__()
        self.case = case
        self.store = InMemoryTaskStore()
        self.released = asyncio.Event()
        self.executors = []
        self.caller = Agent(credential=case.relay.credential("caller", "inner"))
        self.context = None
        self.card = types.AgentCard(
            name="Planner",
            capabilities={"streaming": True, "push_notifications": True, "extended_agent_card": True},
            supported_interfaces=a2a_skill.interfaces(f"acme/{case.name}"),
        )
        self._credential = case.relay.credential("worker", case.name)

    async def replica(self, module=a2a_skill, store=None, **options):
        agent = await Agent(credential=self._credential).open()
        self.push_async_callback(agent.close, 0)
        self.executors.append(Executor(self, agent))
        handler = DefaultRequestHandler(self.executors[-1], store or self.store, self.card)
        self.push_async_callback(handler.aclose)
        agent.skill(self.case.name, **options)(module.handler(handler))
        await agent.start()
        return agent

    def client(self, module=a2a_skill, timeout=30, **config):
        bindings = getattr(module, "BINDINGS", [module.BINDING])
        factory = ClientFactory(ClientConfig(supported_protocol_bindings=bindings, **config))
        module.register(factory, self.caller, timeout)
        return factory.create(self.card)

    async def start_task(self, wish, module=a2a_skill):
        return (await send(self.client(module, streaming=False, polling=wish == "hold"), wish))[0].task.id


def staged(case):
    async def run(one):
        stage = Stage(one)
        async with stage.caller, stage:
            await asyncio.wait_for(case(one, stage), 60)

    return functools.wraps(case)(lambda one: asyncio.run(run(one)))


def message(wish, **ids):
    fields = {"message_id": uuid.uuid4().hex, "role": "ROLE_USER", "parts": [{"text": wish}]}
    return types.SendMessageRequest(message=fields | ids)


async def rest(events):
    """The remaining events, or the error that ends them."""
    try:
        return [one async for one in events]
    except errors.A2AError as error:
        return error


async def send(client, wish, parameters=None, **ids):
    context = ClientCallContext(service_parameters=parameters)
    return await rest(client.send_message(message(wish, **ids), context=context))


async def subscribe(client, task):
    events = client.subscribe(types.SubscribeToTaskRequest(id=task))
    await anext(events)
    return events


async def until(condition):
    while not condition():
        await asyncio.sleep(0.02)


def completes(events):
    return isinstance(events, list) and a2a_wire.state_of(a2a_wire.event_of(events[-1])) == COMPLETED


async def check_cancellations(case, stage, module):
    for task in [await stage.start_task("hold", module) for _ in range(5)]:
        await stage.client(module).cancel_task(types.CancelTaskRequest(id=task))
    case.check("tasks spread over the replicas", all(one.begun for one in stage.executors))
    case.check("each is cancelled where it runs", all(one.begun == one.cancelled for one in stage.executors))


@staged
async def shared_store(case, stage):
    await stage.replica()
    await stage.replica()
    await check_cancellations(case, stage, a2a_skill)
    blocked = asyncio.create_task(send(stage.client(streaming=False), "hold"))
    while not (page := await stage.client().list_tasks(types.ListTasksRequest(status="TASK_STATE_SUBMITTED"))).tasks:
        pass
    streams = [await subscribe(stage.client(), page.tasks[0].id) for _ in range(3)]
    stage.released.set()
    found = await asyncio.gather(blocked, *map(rest, streams))
    case.check("subscribers find a task whose request is still unanswered", all(map(completes, found)), found)


@staged
async def own_stores(case, stage):
    await stage.replica(store=InMemoryTaskStore())
    await stage.replica(store=InMemoryTaskStore())
    for task in [await stage.start_task("ask") for _ in range(3)]:
        case.check("a new client continues a task", completes(await send(stage.client(), "go", task_id=task)))
        case.same("and reads it", (await stage.client().get_task(types.GetTaskRequest(id=task))).id, task)
    client = stage.client()
    tasks = {(await send(client, "go", context_id="talk"))[0].task.id for _ in range(4)}
    case.check("a context stays at one replica", any(tasks <= set(one.begun) for one in stage.executors))
    case.same("an unknown task", type(await send(client, "go", task_id="none")), errors.TaskNotFoundError)


@staged
async def lost_attempts(case, stage):
    case.enter_context(unittest.mock.patch.object(bridge_client, "SEARCH_SECONDS", 0.5))
    old = await stage.replica()
    client = stage.client()
    waiting = (await send(client, "ask"))[0].task.id
    stream = client.send_message(message("hold"))
    task = (await anext(stream)).task.id
    subscription = await subscribe(client, task)
    unary = [asyncio.create_task(send(stage.client(one, streaming=False), "hold")) for one in (a2a_skill, released())]
    await until(lambda: len(stage.executors[0].begun) == 4)
    await stage.replica()
    await old.close(0)
    found = await asyncio.gather(rest(stream), rest(subscription), *unary)
    case.check("each client hears of an unknown outcome", all("outcome is unknown" in str(one) for one in found), found)
    case.same("with the call's id", len(found[0].data.pop("callId", "")), 32)
    case.same("with the task", found[0].data, {"code": "call_lost", "outcome": "unknown", "taskId": task})
    case.same("no message makes a second task", stage.executors[1].begun, [])
    case.check("a waiting task goes on from the store", completes(await send(client, "go", task_id=waiting)))


@staged
async def drain(case, stage):
    # The drain ends at the first moment at which it may.
    case.enter_context(unittest.mock.patch.object(bridge_server, "_DRAIN_POLL_SECONDS", 0))
    old = await stage.replica()
    first, second = [await stage.start_task("hold") for _ in range(2)]
    subscription = await subscribe(stage.client(), second)
    await stage.replica()
    closing = asyncio.create_task(old.close(600))
    await stage.client().cancel_task(types.CancelTaskRequest(id=first))
    case.same("a draining replica cancels its task", stage.executors[0].cancelled, [first])
    case.same("new tasks go elsewhere", [await stage.start_task("go") for _ in range(3)], stage.executors[1].begun)
    case.check("the drain waits for a task in the background", not closing.done())
    stage.released.set()
    case.check("whose subscriber sees its end", completes(events := await rest(subscription)), events)
    await closing


@staged
async def slots_and_time(case, stage):
    case.enter_context(unittest.mock.patch.object(a2a_wire, "HEARTBEAT_SECONDS", 0.2))
    worker = await stage.replica(concurrency=1)
    first, second = [await stage.start_task("hold") for _ in range(2)]
    client = stage.client(timeout=2)
    streams = [await subscribe(client, first) for _ in range(20)] + [client.send_message(message("hold"))]
    await anext(streams[-1])
    reading = asyncio.gather(*map(rest, streams))
    await client.cancel_task(types.CancelTaskRequest(id=second))
    case.same("20 subscriptions and a cancellation need no slot", stage.executors[0].cancelled, [second])
    late = await send(stage.client(timeout=3, streaming=False), "go")
    case.same("a message does", type(late).__name__, "A2AClientTimeoutError")
    stage.released.set()
    case.check("silent streams outlast their timeout", all(map(completes, await reading)), reading.result())
    stage.released.clear()
    stream = client.send_message(message("hold"))
    await anext(stream)
    await worker.close(0)
    case.same("but not their last worker", (await rest(stream)).data["outcome"], "unknown")


@staged
async def nested_calls(case, stage):
    calls = []

    @stage.caller.skill("inner")
    async def inner(call):
        calls.append(call)
        await stage.released.wait()

    await stage.caller.start()
    await stage.replica(concurrency=1)
    async with contextlib.aclosing(stage.client().send_message(message("call"))) as stream:
        task = (await anext(stream)).task.id
        await until(lambda: calls)
    await stage.start_task("go")
    subscription = await subscribe(stage.client(), task)
    stage.released.set()
    case.check("a task's own calls outlive its stream", completes(await rest(subscription)))


@staged
async def mistyped_name(case, stage):
    asked = [send(stage.client(timeout=2, streaming=streaming), "go") for streaming in (False, True)]
    asked.append(rest(stage.client(timeout=2).subscribe(types.SubscribeToTaskRequest(id="task"))))
    for error in await asyncio.gather(*asked):
        case.check("a hint, and nothing has run", "outcome" not in error.data and "skill's name" in str(error), error)


@staged
async def details(case, stage):
    await stage.replica()
    case.same("an executor is no request handler", code_of(a2a_skill.handler, stage.executors[0]), "TypeError")
    case.same("a timeout as text", code_of(stage.client, timeout="30"), "TypeError")
    stage.card = await a2a_skill.fetch_card(stage.caller, case.name)
    case.same(
        "the card's bindings", [one.protocol_binding for one in stage.card.supported_interfaces], a2a_skill.BINDINGS
    )
    case.same(
        "what it claims", [one.name for one, is_on in stage.card.capabilities.ListFields() if is_on], ["streaming"]
    )
    client = stage.client()
    await send(client, "go", {"X-Trace": "Ab", "a2a-EXTENSIONS": "urn:a, urn:b"})
    state = stage.context.state
    case.same("a service parameter", state["headers"]["x-trace"], "Ab")
    case.same("extensions", stage.context.requested_extensions, {"urn:a", "urn:b"})
    case.same("the verified caller", (state["caller"].name, state["caller"].is_verified), ("caller", True))
    error = await send(client, "refuse")
    case.same(
        "an error", repr(error), repr(errors.ContentTypeNotSupportedError("no films", {"accepted": ["text/plain"]}))
    )
    for fields, code in [
        ({"method": []}, -32601),
        ({"params": 1}, -32602),
        ({"params": {"id": {}}}, -32602),
        ({"parameters": {"a": 1}}, -32600),
        ({"parameters": {"a": "a" * 20_000}}, -32600),
        ({"parameters": {"A2A-Version": "99.0"}}, -32009),
    ]:
        (part,) = await stage.caller.call(case.name, {"method": "get_task"} | fields)
        case.same(f"{fields!s:.40} is refused", part["error"]["code"], code)


@functools.cache
def released():
    """The adapter of version 0.2.0, on this version's agent. skill_versions.py tests the agents."""
    path = source_of(RELEASE) / "python/posthouse/integrations/a2a_skill.py"
    spec = importlib.util.spec_from_file_location("posthouse.integrations.released", path)
    module = importlib.util.module_from_spec(spec)
    exec(path.read_text().replace(".._worker import", "..call import"), vars(module))
    return module


async def check_basics(case, stage, client):
    case.check("a stream", completes(await send(client, "go", {"A2A-Extensions": "urn:a"})))
    case.same("its extensions", stage.context.requested_extensions, {"urn:a"})
    case.same("an error", type(await send(client, "go", task_id="none")), errors.TaskNotFoundError)
    task = await stage.start_task("hold")
    streams = [await subscribe(client, task) for _ in range(2)]
    stage.released.set()
    case.check("subscriptions", all(map(completes, await asyncio.gather(*map(rest, streams)))))


@staged
async def old_client(case, stage):
    await stage.replica()
    await stage.replica()
    await check_cancellations(case, stage, released())
    await check_basics(case, stage, stage.client(released()))


@staged
async def old_worker(case, stage):
    del stage.card.supported_interfaces[0]
    await stage.replica(released())
    await check_basics(case, stage, stage.client())
    (error,) = await asyncio.gather(a2a_skill.fetch_card(stage.caller, case.name), return_exceptions=True)
    case.check("it has no card", "upgrade" in str(error), error)


@staged
async def outcomes(case, stage):
    await stage.replica()
    line = f"a call of acme/{case.name} has failed"
    await send(stage.client(), "finish")
    case.check("a completed task is no failure", not case.log.has(line))
    await send(stage.client(), "fail")
    case.check("the worker logs a failed task", case.log.has(line))
    case.check("the relay counts it", await asyncio.to_thread(poll, SOON, lambda: shown(case).get("errored") == 1))


if __name__ == "__main__":
    logging.getLogger().addHandler(logging.NullHandler())
    CASES = [
        shared_store,
        own_stores,
        lost_attempts,
        drain,
        slots_and_time,
        nested_calls,
        mistyped_name,
        details,
        outcomes,
        old_client,
        old_worker,
    ]
    sys.exit(run_cases("a2a-skills", ARGUMENTS, CASES))
