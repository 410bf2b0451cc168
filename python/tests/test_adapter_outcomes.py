"""What the bridges and a model's tools report. Tests/System/bridges/frameworks.py tests the agent frameworks.

An adapter guesses no outcome, and by default streams no inner text of a run."""

import asyncio
import json
import types

import pytest
from agentanycast import AgentCard, Node, Skill
from agentanycast._generated.agentanycast.v1 import a2a_models_pb2 as models
from agentanycast._generated.agentanycast.v1 import node_service_pb2 as service
from harness.anycast import Daemon
from harness.package import SOON
from posthouse import Agent, CallError, FoundSkill, HandlerError
from posthouse.integrations import anycast
from posthouse.integrations._assistant.definitions import OfferedTool
from posthouse.integrations._commands import TOOL_TAG
from posthouse.integrations._mcp_worker.tool import OutcomeUnknown, _result_value
from posthouse.integrations._toolkit.channel_tools import explain


@pytest.fixture
async def node(programs):
    """An AgentAnycast node, which sends its tasks to itself."""
    daemon = Daemon(programs)
    try:
        assert daemon.serves()
        async with Node(card=AgentCard(name="door", skills=[Skill("door", "")]), daemon_addr=daemon.calls) as node:
            serving = asyncio.create_task(node.serve_forever())
            yield node
            serving.cancel()
    finally:
        daemon.end()


@pytest.fixture
async def forwarded(node, settings, skill):
    """The skill behind `node`, which records its `requests` and returns `answer(request)`."""
    behind = types.SimpleNamespace(requests=[], answer=lambda request: request)
    async with Agent(**settings("door")) as agent:

        @agent.skill(skill)
        async def handle(call):
            behind.requests.append(call.input)
            return behind.answer(call.input)

        await agent.start()
        anycast.forward(node, agent, {"door": skill})
        yield behind


async def ask(node, request):
    handle = anycast.handler(node, peer_id=node.peer_id)
    return await asyncio.wait_for(handle(types.SimpleNamespace(input=request)), SOON)


async def send(node, *parts):
    task = await node._grpc.send_task(models.Message(role=models.MESSAGE_ROLE_USER, parts=parts), peer_id=node.peer_id)
    async with asyncio.timeout(SOON):
        return [one async for one in node._grpc.subscribe_task_updates(task.task_id)][-1]


def data(fields, exact=None):
    return {"data_part": {"data": fields}, "metadata": {"a2a.data": exact} if exact else {}}


async def test_values_cross_both_bridges_unchanged(node, forwarded):
    values = ["text", "", '{"a":1}', b"\0\xff", {"id": 2**60 + 1, "x": 1.0}, {}, [1, "é"], [], 7, False, None]
    assert repr([await ask(node, one) for one in values]) == repr(values)
    assert repr(forwarded.requests) == repr(values)


async def test_a_skill_gets_data_parts_exactly(node, forwarded):
    for part, wanted in [
        (data({"days": [3, 0.5, None, {"a": True}]}), {"days": [3, 0.5, None, {"a": True}]}),
        (data({"value": [str(2**60), 1]}, f"[{2**60},1.0]"), [2**60, 1.0]),
        (data({"changed": 2}, '{"changed":1.0}'), {"changed": 2}),
    ]:
        update = await send(node, part)
        assert repr(forwarded.requests.pop()) == repr(wanted)
        assert json.loads(update.artifacts[0].parts[0].text_part.text) == wanted
    await send(node, data({"a": 1}), {"raw_part": {"data": b"\1", "filename": "a.bin"}})
    assert forwarded.requests == [[{"data": {"a": 1}}, {"raw": "01", "filename": "a.bin"}]]


async def test_an_emptied_part_does_not_reach_the_skill(node, forwarded):
    update = await send(node, {"text_part": {"text": "Delete all but these:"}}, {})
    assert update.status == models.TASK_STATUS_FAILED
    assert forwarded.requests == []


async def test_a_task_says_why_it_has_no_result(node, forwarded):
    def refuse(_):
        raise HandlerError("no lamps", {"back_in_days": 3})

    for forwarded.answer, words in [(refuse, "no lamps.*back_in_days"), (lambda _: bytes(4 << 20), "skill has run")]:
        with pytest.raises(Exception, match=words):
            await ask(node, "go")


async def test_a_call_gets_what_became_of_its_task(node):
    @node.on_task
    async def work(task):
        await task.update_status("working")
        match task.messages[0].parts[0].text:
            case "data":
                await node._grpc.complete_task(task.task_id, [{"parts": [data({"a": 1})]}])
            case "message":
                await node._grpc.complete_task(task.task_id, message={"parts": [{"text_part": {"text": "Rain"}}]})
            case "emptied":
                await task.complete([{"parts": [{"data": {"a": 1}}]}])
            case "question":
                await task.request_input()
            case "streamed":
                start = service.SendStreamingArtifactRequest(stream_start={"task_id": task.task_id, "artifact_id": "a"})
                await node._grpc._stub.SendStreamingArtifact([start])
                await task.complete()

    assert await ask(node, "data") == {"a": 1}
    assert await ask(node, "message") == "Rain"
    for request, words in {"emptied": "no content", "question": "more input", "streamed": "has streamed"}.items():
        with pytest.raises(Exception, match=words):
            await ask(node, request)


@pytest.mark.parametrize("answer", [{}, {"content": "paid"}, {"task": {"taskId": "1", "status": "working"}}])
def test_a_malformed_answer_of_an_mcp_server_is_no_result(answer):
    assert _result_value({"content": []}) == ""
    with pytest.raises(OutcomeUnknown):
        _result_value(answer)


@pytest.mark.parametrize("code", ["call_lost", "dead_letter", "cancelled"])
def test_an_assistant_hears_that_a_lost_call_may_have_run(code):
    assert "outcome is unknown" in explain(CallError("the worker is gone", code)._of_call("6f1c"))


def test_an_assistant_gets_the_fields_beside_a_picture():
    result = {"content": [{"type": "image", "data": "AAAA", "mimeType": "image/png"}], "warning": "outdated"}
    assert "outdated" in str(OfferedTool(FoundSkill(name="acme/map", tags={TOOL_TAG: "map"})).result(result))
