"""Serves an ordinary caller from an A2A agent: a call is a task, and ``input-required`` is a question."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import uuid

from a2a import types
from a2a.server.tasks import InMemoryTaskStore
from a2a.utils.errors import A2AError

from ..._calls.payload import Value
from ..._calls.worker import CLEANUP_SECONDS, current_lease
from ...call import Call, HandlerError
from ...question import Ask
from .._bridge.wire import OutcomeUnknown
from . import context_ids, parts, wire
from .tasks import LocalTasks
from .wire import Message

# A task up to this size fits into a call's state.
CARRIED_BYTES = 8 << 20
# Seconds between two looks at a task that runs on after its message was answered.
POLL_SECONDS = 0.2


class TaskFailed(HandlerError):
    """The task has failed, was rejected or cancelled, or requires authentication."""


class PlainTurn:
    """One message of the call's task: the request, or the answer to the last question."""

    def __init__(self, call: Call, handler: Message, tasks: LocalTasks, context: Message) -> None:
        self._call = call
        self._handler = handler
        self._tasks = tasks
        self._context = context
        # Other workers cannot read a store in memory, so its task travels with the call.
        store = getattr(handler, "task_store", None)
        self._own_store = store if isinstance(store, InMemoryTaskStore) else None
        message = types.Message(message_id=str(uuid.uuid4()), role=types.Role.ROLE_USER)
        if call.state:
            message.task_id = call.state["task"]
            message.context_id = call.state["context"]
        else:
            # An executor may store conversations by this id alone, so equal groups of two callers must differ.
            group = call.group and uuid.uuid5(uuid.NAMESPACE_URL, ascii((call.caller.id, call.group)))
            message.context_id = context_ids.generate(call.caller.id, group or uuid.uuid4())
        message.parts.extend(parts.to_parts(call.answer if call.state else call.input))
        self.request = types.SendMessageRequest(message=message)

    async def restore_task(self) -> None:
        if self._own_store is None or not self._call.state or "copy" not in self._call.state:
            return
        task = types.Task.FromString(base64.b64decode(self._call.state["copy"]))
        stored = await self._own_store.get(task.id, self._context)
        if stored is None or (
            stored.status.state not in wire.TERMINAL_STATES and len(stored.history) < len(task.history)
        ):
            await self._own_store.save(task, self._context)

    async def run(self) -> Value:
        """Returns the call's result, or raises its question."""
        if self._call.state:
            await self._check_question()
        try:
            with self._tasks.receiving(self.request, self._context):
                reply = await asyncio.create_task(self._send())
        except asyncio.CancelledError:
            await self._cancel(wire.task_id_of(self.request))
            raise
        self._tasks.note(reply, self._context, is_local=True)
        if isinstance(reply, types.Message):
            return parts.one_value(parts.values_of(reply.parts))
        said = parts.one_value(parts.values_of(reply.status.message.parts))
        if reply.status.state == types.TaskState.TASK_STATE_COMPLETED:
            made = [value for artifact in reply.artifacts for value in parts.values_of(artifact.parts, "")]
            return parts.one_value(made) if made else said
        is_asking = reply.status.state == types.TaskState.TASK_STATE_INPUT_REQUIRED
        if reply.status.state not in wire.TERMINAL_STATES and not (is_asking and self._call.can_ask):
            await self._cancel(reply.id)
        if is_asking:
            raise self._question(reply, said)
        state = types.TaskState.Name(reply.status.state)
        raise TaskFailed(f"{state}: {said}" if said else state, {"state": state, "taskId": reply.id})

    async def _check_question(self) -> None:
        """After a restore, or a message from an A2A client, the task can be past the question that was answered."""
        task = await self._handler.on_get_task(types.GetTaskRequest(id=self._call.state["task"]), self._context)
        is_same = task is not None and _status_identity(task) == self._call.state.get("status")
        if not is_same or self._tasks.is_receiving(task.id, self._context):
            causes = "as after a restore or a message from an A2A client"
            raise OutcomeUnknown(f"the task no longer waits for this answer, {causes}, so the answer is not delivered")

    async def _send(self) -> Message:
        # The executor's later turns inherit this context, and their calls must not end with this lease.
        current_lease.set(0)
        reply = await self._handler.on_message_send(self.request, self._context)
        while wire.state_of(reply) in wire.RUNNING_STATES:
            await asyncio.sleep(POLL_SECONDS)
            reply = await self._handler.on_get_task(types.GetTaskRequest(id=reply.id), self._context)
        return reply

    def _question(self, task: Message, said: Value) -> Ask:
        state = {"task": task.id, "context": task.context_id, "turn": self.request.message.message_id}
        state["status"] = _status_identity(task)
        if self._own_store is not None and task.ByteSize() <= CARRIED_BYTES:
            state["copy"] = base64.b64encode(task.SerializeToString()).decode()
        schema = parts.json_of(task.status.message.metadata).get(parts.SCHEMA)
        return Ask("The agent requires more input." if said is None else said, schema, state)

    async def _cancel(self, task_id: str) -> None:
        with contextlib.suppress(A2AError, NotImplementedError, TimeoutError):
            async with asyncio.timeout(CLEANUP_SECONDS):
                task = await self._handler.on_cancel_task(types.CancelTaskRequest(id=task_id), self._context)
                self._tasks.note(task, self._context, is_local=False)


def _status_identity(task: Message) -> Value:
    """A status need not have a message or a time, so the user's last message counts too."""
    status = task.status
    last = next((one.message_id for one in reversed(task.history) if one.role == types.Role.ROLE_USER), "")
    return [status.state, status.message.message_id, status.timestamp.ToMilliseconds(), last]
