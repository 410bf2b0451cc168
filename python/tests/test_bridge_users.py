"""One user of a gateway cannot answer, evict or starve what belongs to another at a bridge's worker."""

import asyncio
import types
from unittest import mock

import pytest
from harness.package import SOON
from posthouse import Caller
from posthouse.integrations._bridge import server as bridge_server
from posthouse.integrations._bridge.wire import Signal


def request_of(user, **body):
    caller = Caller("gateway", "acme", "00", True).with_user(user)
    return bridge_server.Request(types.SimpleNamespace(caller=caller, is_control=True, attempt=1), body, None, None)


async def test_one_user_leaves_control_slots():
    server = bridge_server.BridgeServer(mock.Mock(), 1, {}, None)
    waits = [server._control(request_of(user)) for user in ["bob"] * bridge_server.CONTROL_SLOTS + ["ann"]]
    *signals, other = [await anext(one) for one in waits]
    for one in waits:
        await one.aclose()
    # The relay gives a gateway three quarters of the slots, and one user can also have half of the subscriptions.
    assert signals.count(Signal.ACCEPTED) + bridge_server.SUBSCRIPTIONS / 2 < bridge_server.CONTROL_SLOTS * 3 / 4
    assert other is Signal.ACCEPTED


def test_many_tasks_displace_only_their_users_own(monkeypatch):
    backend = pytest.importorskip("posthouse.integrations._mcp_bridge.backend")
    monkeypatch.setattr(backend, "STATES", 100)
    states = backend._States(False)
    ann, bob = (request_of(user, request={"method": "tools/call"}) for user in ("ann", "bob"))
    for number, request in enumerate([ann] + [bob] * 200):
        states.note(request, {"result": {"task": {"taskId": str(number)}}})
    assert not states.hides_task("0", ann) and states.are_here(backend.messages.state_names("task", "0"))
    assert [states.hides_task(task, bob) for task in ("0", "1", "200")] == [True, True, False]


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
async def test_only_the_asked_session_answers_a_task():
    mcp = pytest.importorskip("mcp")
    from posthouse.integrations._mcp_bridge import backend, messages

    server = mcp.server.Server("shop")
    if not hasattr(server, "experimental"):
        pytest.skip("only version 1 of the SDK has tasks")
    server.experimental.enable_tasks()

    async def work(task):
        answer = await task.elicit("Pay?", {"type": "object", "properties": {}})
        return mcp.types.CallToolResult(content=[{"type": "text", "text": answer.action}])

    @server.call_tool(validate_input=False)
    async def as_task(*_):
        return await server.request_context.experimental.run_task(work)

    client = {"capabilities": {"elicitation": {}}, "clientInfo": {"name": "test", "version": "1"}}
    lifespan = backend.Lifespan(server)
    await lifespan.wait_until_open()
    ann, bob = (backend.Connection(lifespan, is_session=True) for _ in "ab")
    async with asyncio.timeout(SOON), ann, bob:
        for session in (ann, bob):
            await session.greet(messages.own_request("initialize", protocolVersion="2025-11-25", **client))
        begun = await ann.response_to(messages.own_request("tools/call", name="pay", task={}))
        reading = messages.own_request("tasks/result", taskId=begun["result"]["task"]["taskId"])
        parts = ann.ask(reading)
        question = await anext(parts)
        for session, action in ((bob, "accept"), (ann, "decline")):
            answer = {"jsonrpc": "2.0", "id": question["id"], "result": {"action": action}}
            backend._pass_message(session, request_of("any", message=answer))
            await session.response_to(messages.own_request("ping"))
        result = [part async for part in parts][-1]["result"]
    await lifespan.close()
    assert result["content"][0]["text"] == "decline"


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
async def test_the_cursor_of_a_list_names_no_task_of_another_user(monkeypatch):
    mcp = pytest.importorskip("mcp")
    from posthouse.integrations._mcp_bridge import backend, messages

    server = mcp.server.Server("shop")
    if not hasattr(server, "experimental"):
        pytest.skip("only version 1 of the SDK has tasks")
    from mcp.shared.experimental.tasks.in_memory_task_store import InMemoryTaskStore

    store = InMemoryTaskStore(page_size=1)
    server.experimental.enable_tasks(store)

    @server.call_tool(validate_input=False)
    async def as_task(name, _):
        return mcp.types.CreateTaskResult(task=await store.create_task(mcp.types.TaskMetadata(), name))

    @server.experimental.list_tasks()
    async def list_tasks(request: mcp.types.ListTasksRequest):
        tasks, cursor = await store.list_tasks(request.params and request.params.cursor)
        return mcp.types.ListTasksResult(tasks=tasks, nextCursor=cursor)

    # These calls have no lease, at which a server's error could be counted.
    monkeypatch.setattr(backend, "count_as_failed", mock.Mock())
    bridge = backend.McpBackend(server)
    client = {"capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
    greeting = messages.own_request("initialize", protocolVersion="2025-11-25", **client)

    async def ask(user, method, **params):
        request = request_of(user, request=messages.own_request(method, **params), initialize=greeting)
        return [part async for part in bridge.answer(request)][-1]

    async with asyncio.timeout(SOON):
        for user, task in (("ann", "of-ann-1"), ("bob", "of-bob-1"), ("ann", "of-ann-2"), ("bob", "of-bob-2")):
            await ask(user, "tools/call", name=task, task={})
        pages = [(await ask("bob", "tasks/list"))["result"]]
        while cursor := pages[-1].get("nextCursor"):
            pages.append((await ask("bob", "tasks/list", cursor=cursor))["result"])
        refused = [await ask("ann", "tasks/list", cursor=one) for one in (pages[0]["nextCursor"], "of-bob-1")]
    await bridge.stop()
    assert [task["taskId"] for page in pages for task in page["tasks"]] == ["of-bob-1", "of-bob-2"]
    assert "of-ann" not in str(pages)
    assert all("error" in response for response in refused)


async def test_a_task_that_the_store_hides_is_no_reference():
    isolation = pytest.importorskip("posthouse.integrations._a2a_bridge.isolation")
    caller = request_of("bob").call.caller
    own = isolation.types.Task(id="own", context_id=isolation.context_ids.for_agent(caller.id, "talk"))
    agent = mock.AsyncMock(**{"on_get_task.side_effect": [isolation.errors.TaskNotFoundError, own]})
    agent.on_message_send.return_value = own
    sent = isolation.types.SendMessageRequest(message={"reference_task_ids": ["ann's", "own"]})
    handler = isolation.IsolatingHandler(agent, "", isolation.PushOrigins([]), False)
    await handler.on_message_send(sent, types.SimpleNamespace(state={"caller": caller}))
    assert agent.on_message_send.call_args.args[0].message.reference_task_ids == ["own"]
