#!/usr/bin/env python3
"""a2a-sdk over a skill with several replicas: tasks, lost attempts, drains, slots, errors, cards, and version 0.2.0."""

# /// rows
# [a2a-skills]
# shows = "a2a-sdk over two replicas: tasks, losses, slots, errors, cards, 0.2.0"
# seconds = 300
# ///

import asyncio
import collections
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
from google.protobuf.json_format import ParseDict
from harness.history import source_of
from harness.node import poll
from harness.package import SOON, code_of, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from harness.serving import shown  # noqa: E402
from posthouse import Agent, Ask, File  # noqa: E402
from posthouse.integrations import a2a_skill  # noqa: E402
from posthouse.integrations._a2a_bridge import client as a2a_client  # noqa: E402
from posthouse.integrations._a2a_bridge import owners  # noqa: E402
from posthouse.integrations._a2a_bridge import wire as a2a_wire  # noqa: E402
from posthouse.integrations._a2a_bridge.backend import A2aBackend  # noqa: E402
from posthouse.integrations._a2a_bridge.parts import to_parts  # noqa: E402
from posthouse.integrations._bridge import server as bridge_server  # noqa: E402

COMPLETED = types.TaskState.TASK_STATE_COMPLETED
PICTURE = File(b"\x89PNG\r\n", "map.png")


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
        if wish == "ask":
            await updater.requires_input(updater.new_agent_message([types.Part(text="Where to?")]))
            return
        await updater.add_artifact(context.message.parts)
        await updater.complete()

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
        # Each client knows as little as one in a new process.
        a2a_client._homes.clear()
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


async def failure(work):
    return (await asyncio.gather(work, return_exceptions=True))[0]


@staged
async def conversations(case, stage):
    for _ in range(2):
        await stage.replica()
    firsts = [(await send(stage.client(), "go"))[0].task for _ in range(12)]
    tasks = collections.defaultdict(set, {task.context_id: {task.id} for task in firsts})
    contexts = [*tasks, *"abcd"]
    for _ in range(2):
        for events in await asyncio.gather(*(send(stage.client(), "go", context_id=one) for one in contexts * 2)):
            tasks[events[0].task.context_id].add(events[0].task.id)
        await stage.replica()
        stage.caller = await stage.enter_async_context(Agent(credential=case.relay.credential("caller")))
    places = [sum(bool(ids & set(one.begun)) for one in stage.executors) for ids in tasks.values()]
    case.same("each stays at one worker while workers join and the caller is redeployed", places, [1] * 16)
    case.same("the caller keeps its tasks", (await stage.client().list_tasks(types.ListTasksRequest())).total_size, 76)
    stage.caller = await stage.enter_async_context(Agent(credential=case.relay.credential("other")))
    case.same(
        "another has none", type(await send(stage.client(), "go", task_id=tasks["a"].pop())), errors.TaskNotFoundError
    )


@staged
async def stateful_agent(case, stage):
    old = await stage.replica(tags={"session": "desk"})
    client = stage.client()
    task = (await send(client, "ask"))[0].task
    await stage.replica(tags={"session": "desk"})
    await old.close(60)
    for one in (client, client, stage.client()):
        for ids in ({"context_id": task.context_id}, {"task_id": task.id}):
            case.same("a conversation ends with its worker", (await send(one, "go", **ids)).data["code"], "worker_gone")
    case.same("its task can be read", (await client.get_task(types.GetTaskRequest(id=task.id))).id, task.id)
    case.check("a new one begins", completes(await send(client, "go", context_id="new")))


@staged
async def tasks_of_a_key(case, stage):
    await stage.replica()
    with unittest.mock.patch.object(owners, "user_of", owners._user_of_key):
        tasks = [await stage.start_task("ask") for _ in range(3)]
    tasks += [await stage.start_task("go") for _ in range(2)]
    case.check("a task of 0.3.0 goes on", completes(await send(stage.client(), "go", task_id=tasks[0])))
    for size in (1, 2, 3, 50):
        pages = [await stage.client().list_tasks(types.ListTasksRequest(page_size=size))]
        while token := pages[-1].next_page_token:
            pages.append(await stage.client().list_tasks(types.ListTasksRequest(page_size=size, page_token=token)))
        case.check(
            f"pages of {size} have each task once", sorted(t.id for p in pages for t in p.tasks) == sorted(tasks)
        )


@staged
async def plain_caller(case, stage):
    call = functools.partial(stage.caller.call, case.name)
    old = await stage.replica(store=InMemoryTaskStore(), concurrency=1)
    handle = await stage.caller.submit(case.name, "ask")
    case.same("input-required is a question", (await handle.question()).value, "Where to?")
    for value in ("hello", {"method": "card", "count": 2}, PICTURE, ["look", PICTURE]):
        case.same("a value returns through parts", await call(value), value)
    case.same("a failed task", (await failure(call("fail"))).data["state"], "TASK_STATE_FAILED")
    case.same("a caller that cannot answer", (await failure(call("ask"))).type, "Unanswerable")
    await failure(call("hold", timeout=2))
    await until(lambda: stage.executors[0].cancelled == stage.executors[0].begun[-2:])
    for _ in range(2):
        await stage.replica(store=InMemoryTaskStore())
    await old.close(0)
    answers = [PICTURE, "ask", "ask", "ask"]
    case.same("other workers resume the task", await handle.result(on_question=lambda _: answers.pop()), PICTURE)
    case.same(
        "once for each answer", stage.executors[1].begun + stage.executors[2].begun, stage.executors[0].begun[:1] * 4
    )
    request = message("", parts=[ParseDict({"data": PICTURE.to_json()}, types.Part())])
    (event,) = await rest(stage.client(streaming=False).send_message(request))
    case.check("an A2A client's data passes unchanged", event.task.artifacts[0].parts == request.message.parts)


@staged
async def plain_skill(case, stage):
    @stage.caller.skill("inner")
    async def inner(call):
        if call.answer is None:
            yield call.input
            raise Ask("How many?", int)
        if call.state is None:
            raise Ask({"message": "Sure?"}, bool, state=10 // call.answer)
        yield {"each": call.state}

    await stage.caller.start()
    stage.card = await a2a_skill.skill_card(stage.caller, "inner")
    client = stage.client(streaming=False)
    picture = types.Part(raw=PICTURE.data, filename=PICTURE.name, media_type=PICTURE.media_type)
    task = (await rest(client.send_message(message("", parts=[picture]))))[0].task
    case.same("a question is input-required", task.status.state, types.TaskState.TASK_STATE_INPUT_REQUIRED)
    case.same("with its text", task.status.message.parts[0].text, "How many?")
    case.same("a misfit", type(await send(client, "many", task_id=task.id)), errors.InvalidParamsError)
    first, second = [await send(client, "5", task_id=task.id, message_id="m") for _ in range(2)]
    case.same("the next question", first[0].task.status.message.parts[0].text, "Sure?")
    case.same("a repeated message does not answer it", type(second), errors.UnsupportedOperationError)
    case.check("a new client does", completes(await send(stage.client(), "true", task_id=task.id)))
    made = (await stage.client().get_task(types.GetTaskRequest(id=task.id))).artifacts[0].parts
    case.same("the result", (made[0] == picture, made[1].data.struct_value["each"], len(made)), (True, 2, 2))
    (event,) = await send(client, "0", task_id=await stage.start_task("go"))
    case.same("an error fails the task", event.task.status.state, types.TaskState.TASK_STATE_FAILED)
    cancelled = await client.cancel_task(types.CancelTaskRequest(id=await stage.start_task("go")))
    case.same("a cancellation", cancelled.status.state, types.TaskState.TASK_STATE_CANCELED)
    case.same("an unknown task", type(await send(client, "1", task_id=task.id + "x")), errors.TaskNotFoundError)


@staged
async def outdated_answer(case, stage):
    await stage.replica()
    begun = stage.executors[0].begun
    for wish in ("ask", "hold"):
        begun.clear()
        handle = await stage.caller.submit(case.name, "ask")
        question = await handle.question()
        sending = asyncio.create_task(send(stage.client(streaming=False), wish, task_id=begun[0]))
        await (sending if wish == "ask" else until(lambda: len(begun) == 2))
        await handle.answer(question, "yes")
        error = await failure(handle.result(5))
        case.same(f"it is refused after {wish}", ("outcome is unknown" in str(error), len(begun)), (True, 2))
    stage.released.set()
    await sending


@staged
async def stalled_lookup(case, stage):
    async def stall_at_home(backend, name, carrier):
        if is_home := await has_state(backend, name, carrier):
            await stage.released.wait()
        return is_home

    for _ in range(2):
        await stage.replica()
    await send(stage.client(), "go", context_id="talk")
    has_state = A2aBackend.has_state
    with unittest.mock.patch.object(A2aBackend, "has_state", stall_at_home):
        error = await send(stage.client(timeout=2, streaming=False), "go", context_id="talk")
    stage.released.set()
    case.same("a message fails", getattr(error, "data", {}).get("code"), "timeout")
    case.same("and reaches no other worker", sorted(len(one.begun) for one in stage.executors), [0, 1])


@staged
async def plain_skill_times(case, stage):
    worker = await stage.enter_async_context(Agent(credential=case.relay.credential("worker", "inner")))

    @worker.skill("inner")
    async def inner(call):
        await failure(asyncio.wait_for(stage.released.wait(), 3))
        raise Ask("Sure?")

    await worker.start()
    stage.card = await a2a_skill.skill_card(stage.caller, "inner")
    client = stage.client(timeout=2)
    with unittest.mock.patch.object(stage.caller._calls, "store", wraps=stage.caller._calls.store) as store:
        task = (await send(client, "go"))[0].task.id
    case.same("a task has the longest deadline", store.call_args.args[2].timeout, None)
    await worker.close(0)
    for ids in ({}, {"task_id": task}):
        data = getattr(await failure(asyncio.wait_for(send(client, "go", **ids), 8)), "data", {})
        case.same("a stream without a worker fails", data.get("code"), "timeout")
        if data:
            await stage.client().cancel_task(types.CancelTaskRequest(id=data["taskId"]))


@staged
async def plain_callers_tasks(case, stage):
    await stage.replica(store=InMemoryTaskStore())
    executor = stage.executors[0]
    for _ in range(4):
        await (await stage.caller.submit(case.name, "ask")).question()
        await stage.caller.submit(case.name, "hold")
    await until(lambda: len(executor.begun) == 8)
    for _ in range(2):
        await stage.replica(store=InMemoryTaskStore())
    for task in executor.begun:
        await failure(stage.client().cancel_task(types.CancelTaskRequest(id=task)))
    case.check("an A2A client finds their worker", executor.cancelled == executor.begun)
    case.same("bytes in a list are files", [part.raw for part in to_parts([b"a", b"b"])], [b"a", b"b"])
    case.same("also beside JSON", to_parts([1, b"a"])[1].raw, b"a")


@functools.cache
def released():
    """The adapter of version 0.2.0, on this version's agent. skill_versions.py tests the agents."""
    path = source_of("0.2.0") / "python/posthouse/integrations/a2a_skill.py"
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
        conversations,
        stateful_agent,
        tasks_of_a_key,
        plain_caller,
        plain_skill,
        outdated_answer,
        stalled_lookup,
        plain_skill_times,
        plain_callers_tasks,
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
