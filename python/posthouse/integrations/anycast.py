"""Calls to and from AgentAnycast agents, by way of an ``agentanycast.Node`` on ``agentanycastd``.

Text is a text part, bytes are a raw part, and other values are JSON text. The bridge's process reads what passes.

JSON text has the media type ``application/json`` and the metadata ``posthouse.json``, because ``agentanycast`` 0.7.3
drops the content of data parts. Several parts arrive as a list, such as ``[{"text": "Hi"}, {"data": {"n": 1}}]``, with
bytes in hex. So does a URL, and a request's only part if it has further metadata or another media type."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Mapping
from typing import Any

from .._calls.payload import Value
from ..agent import CALL_SECONDS, Agent
from ..call import Call, Handler
from ..errors import PosthouseError
from ._anycast_parts import artifact_of, parts_of, value_of
from ._toolkit.agent_skill import RunIncomplete, RunInterrupted
from ._toolkit.skill_tools import error_text

logger = logging.getLogger("posthouse")

# An `agentanycast.Node`, and the types of that package. In version 0.7.3 those types drop the content of data parts
# and the message of a status, so this module reads tasks through the node's gRPC client.
Node = Any
Foreign = Any


async def _result_of(node: Node, task_id: str) -> Value:
    from agentanycast import exceptions
    from agentanycast._generated.agentanycast.v1 import a2a_models_pb2 as models

    failures = {
        models.TASK_STATUS_FAILED: (exceptions.TaskFailedError, "failed"),
        models.TASK_STATUS_CANCELED: (exceptions.TaskCanceledError, "was canceled"),
        models.TASK_STATUS_REJECTED: (exceptions.TaskRejectedError, "was rejected"),
    }
    async with contextlib.aclosing(node._grpc.subscribe_task_updates(task_id)) as updates:
        async for update in updates:
            if update.status == models.TASK_STATUS_INPUT_REQUIRED:
                raise RunInterrupted
            if update.status in failures:
                kind, verb = failures[update.status]
                reason = " ".join(part.text_part.text for part in update.message.parts)
                raise kind(f"Task {task_id} {verb}" + (f": {reason}" if reason else ""))
            if update.status == models.TASK_STATUS_COMPLETED:
                parts = [part for artifact in update.artifacts for part in artifact.parts]
                if not parts and await _has_streamed(node, task_id):
                    raise RunIncomplete("the agent has streamed its artifacts, which the bridge does not read")
                return value_of(parts or update.message.parts, is_request=False)
    raise RuntimeError(f"the outcome is unknown: the daemon no longer reports on the task {task_id}")


async def _has_streamed(node: Node, task_id: str) -> bool:
    async with contextlib.aclosing(node._grpc.subscribe_task_stream(task_id)) as pieces:
        return await anext(pieces, None) is not None


def handler(node: Node, skill: str | None = None, *, peer_id: str | None = None) -> Handler:
    """``agent.skill("translate")(handler(node, "translate"))``: each call is a task for that skill, or that peer.

    A task without artifacts has its final message as the result. A task that asks for input is cancelled, and the call
    fails with the type ``RunInterrupted``. One that has only streamed artifacts fails the call with ``RunIncomplete``.

    Args:
        node: An ``agentanycast.Node``.
        skill: The id of the AgentAnycast skill that gets the tasks.
        peer_id: The peer that gets the tasks, in place of a skill.

    Returns:
        The handler for ``Agent.skill``.

    Raises:
        ValueError: Both or neither of ``skill`` and ``peer_id`` are given.
    """
    if (skill is None) == (peer_id is None):
        raise ValueError("name a skill or a peer_id")

    async def answer(call: Call) -> Value:
        message = {"role": "user", "parts": parts_of(call.input)}
        task = await node.send_task(message, skill=skill, peer_id=peer_id)
        try:
            return await _result_of(node, task.task_id)
        except BaseException:
            # The daemon refuses this for a task that has ended.
            with contextlib.suppress(Exception):
                await task.cancel()
            raise

    return answer


def forward(node: Node, agent: Agent, skills: Mapping[str, str], timeout: float | None = CALL_SECONDS) -> None:
    """Answers the node's tasks by calls.

    Every peer that reaches the node can so call these skills, as this agent. Cancelling a task does not stop its call.

    Args:
        node: An ``agentanycast.Node``.
        agent: The open agent that makes the calls.
        skills: The name to call, for each skill id in the node's card.
        timeout: The deadline of each call, in seconds.
    """

    async def answer(task: Foreign) -> None:
        wanted = task.target_skill_id or (next(iter(skills)) if len(skills) == 1 else "")
        if wanted not in skills:
            await task.fail(f"the task names none of the skills {', '.join(skills)}")
            return
        await task.update_status("working")
        # The SDK ignores a handler's exception, which would leave the task open for ever.
        problem = "the skill was not called, because the request cannot be read"
        try:
            stored = await node._grpc.get_task(task.task_id)
            request = value_of(stored.messages[-1].parts, is_request=True)
            problem = "the call has failed, and its outcome is unknown"
            key = f"{task.peer_id} {task.task_id}"
            result = await agent.call(skills[wanted], request, timeout=timeout, key=key)
            problem = "the skill has run, but its result cannot be delivered"
            await node._grpc.complete_task(task.task_id, [artifact_of(result)])
        except PosthouseError as error:
            await task.fail(error_text(error))
        except Exception as error:
            logger.warning("the task %s has failed: %s: %s", task.task_id, problem, error)
            # An error of gRPC has the daemon's address in its text, but not in its details.
            await task.fail(f"{problem}: {error.details() if hasattr(error, 'details') else error}")

    node.on_task(answer)
