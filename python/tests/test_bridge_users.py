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
