"""Shows an ordinary skill to an A2A client: a task is a job, and a question is ``input-required``."""

from __future__ import annotations

import asyncio
import contextlib
import json
import uuid
from collections.abc import AsyncGenerator

from a2a import types
from a2a.utils import errors

from ..._calls.payload import Value
from ...agent import Agent
from ...errors import PosthouseError, TransportError
from ...question import Part, Question
from .._bridge.tables import Recent
from .._bridge.wire import state_name
from . import parts, wire
from .wire import Message

# A task's id is the job's key, of at most 1 KiB. The id ends in that of the context, so any client can tell both.
CONTEXT_BYTES = 512
_ARTIFACT = "result"
_STATE = types.TaskState
_STATES = {
    "waiting": _STATE.TASK_STATE_SUBMITTED,
    "asking": _STATE.TASK_STATE_INPUT_REQUIRED,
    "succeeded": _STATE.TASK_STATE_COMPLETED,
    "failed": _STATE.TASK_STATE_FAILED,
    "dead_letter": _STATE.TASK_STATE_FAILED,
    "cancelled": _STATE.TASK_STATE_CANCELED,
}


class PlainSkillClient:
    def __init__(self, agent: Agent, skill: str, timeout: float | None) -> None:
        self._agent = agent
        self._skill = skill
        self._timeout = timeout
        # Each message is bound to one question, so that its repetition cannot answer the next one.
        self._answered: Recent[str] = Recent()

    async def ask(self, method: str, request: Message, context: Message) -> Message:
        return [response async for response in self.stream(method, request, context)][0]

    async def stream(self, method: str, request: Message, context: Message) -> AsyncGenerator[Message, None]:
        """Yields the responses. Every failure is an ``A2AError``."""
        if method not in wire.NEEDS_EXECUTOR | {"get_task"}:
            raise errors.UnsupportedOperationError(f"the ordinary skill {self._skill} has no method {method}")
        timeout = getattr(context, "timeout", None) or self._timeout
        task_id = wire.task_id_of(request) or f"{uuid.uuid4().hex}.{wire.context_id_of(request) or uuid.uuid4()}"
        job = _Job(self._agent, self._skill, task_id)
        try:
            async with asyncio.timeout(timeout):
                await self._begin(method, request, job)
            if method not in wire.STREAMS:
                yield types.SendMessageResponse(task=job.task) if method in wire.SENDS else job.task
                return
            yield types.StreamResponse(task=job.task)
            async with contextlib.aclosing(job.follow()) as updates:
                while (update := await job.next_update(updates, timeout if method in wire.SENDS else None)) is not None:
                    yield update
        except TimeoutError:
            late = TransportError(f"the skill {self._skill} has not answered within {timeout:g} s", "timeout")
            raise wire.client_error(late, task_id) from None
        except PosthouseError as error:
            raise wire.client_error(error, task_id) from error

    async def _begin(self, method: str, request: Message, job: _Job) -> None:
        if method in wire.SENDS:
            await self._send(request.message, job)
            is_read = method == "send_message" and not request.configuration.return_immediately
        else:
            await job.refresh()
            has_ended = job.task.status.state in wire.TERMINAL_STATES
            if method == "subscribe" and has_ended:
                raise errors.UnsupportedOperationError("the task has ended")
            if method == "cancel_task":
                await job.handle.cancel()
                await job.refresh()
                if has_ended or job.task.status.state != _STATE.TASK_STATE_CANCELED:
                    raise errors.TaskNotCancelableError
            is_read = method == "get_task" and job.task.status.state not in wire.RUNNING_STATES
        if is_read:
            async for _ in job.follow():
                pass

    async def _send(self, message: Message, job: _Job) -> None:
        value = parts.one_value(parts.values_of(message.parts))
        if not message.task_id:
            task = job.task
            await self._agent.submit(self._skill, value, key=task.id, group=task.context_id, timeout=None, wait=None)
            return
        if message.context_id not in ("", job.task.context_id):
            raise errors.InvalidParamsError("the message's context is not that of its task")
        question = await job.refresh()
        name = state_name("message", f"{message.task_id} {message.message_id or uuid.uuid4()}")
        meant = parts.json_of(message.metadata).get(parts.QUESTION) or self._answered.get(name)
        if question is None or meant not in (None, question.id):
            raise errors.UnsupportedOperationError("the task does not wait for this message: get its present state")
        self._answered.put(name, question.id)
        await job.answer(question, value)


class _Job:
    def __init__(self, agent: Agent, skill: str, task_id: str) -> None:
        name, _, context_id = task_id.partition(".")
        if len(name) != 32 or not context_id:
            raise errors.TaskNotFoundError
        if len(context_id.encode()) > CONTEXT_BYTES:
            raise errors.InvalidParamsError(f"a context's id has at most {CONTEXT_BYTES} bytes")
        self.handle = agent.handle(skill, task_id)
        self.task = types.Task(id=task_id, context_id=context_id, status={"state": _STATE.TASK_STATE_SUBMITTED})
        self._ids = {"task_id": task_id, "context_id": context_id}

    async def refresh(self) -> Question | None:
        status = await self.handle.status()
        if status.state == "unknown":
            raise errors.TaskNotFoundError
        self.task.status.state = _STATES.get(status.state, _STATE.TASK_STATE_WORKING)
        return status.question

    async def answer(self, question: Question, value: Value) -> None:
        """Many clients send only text, so text that does not fit the schema is also tried as JSON."""
        readings = [value]
        with contextlib.suppress(RecursionError, TypeError, ValueError):
            readings.append(json.loads(value, parse_constant=str))
        for reading in readings:
            try:
                await self.handle.answer(question, reading)
            except PosthouseError as error:
                if error.code != "invalid_request":
                    raise
                misfit = str(error)
            else:
                self.task.status.state = _STATE.TASK_STATE_WORKING
                return
        raise errors.InvalidParamsError(misfit)

    async def follow(self) -> AsyncGenerator[Message, None]:
        """Reads the result from its start, up to a question or the end. Each update is also applied to ``task``."""
        self.task.status.state = _STATE.TASK_STATE_COMPLETED
        try:
            async with contextlib.aclosing(self.handle.events()) as events:
                async for event in events:
                    if isinstance(event, Question):
                        self.task.status.state = _STATE.TASK_STATE_INPUT_REQUIRED
                        self._say(event.value, {parts.QUESTION: event.id, parts.SCHEMA: event.schema})
                        if isinstance(event.value, dict):
                            self.task.status.message.parts.insert(0, types.Part(text=event.text))
                        break
                    if isinstance(event, Part):
                        yield self._add(event.value)
                    else:
                        del self.task.artifacts[:]
        except PosthouseError as error:
            await self.refresh()
            if self.task.status.state not in (_STATE.TASK_STATE_FAILED, _STATE.TASK_STATE_CANCELED):
                raise
            self._say(str(error), {"code": error.code, "callId": error.call_id})
        yield types.StreamResponse(status_update={**self._ids, "status": self.task.status})

    async def next_update(self, updates: AsyncGenerator[Message, None], seconds: float | None) -> Message:
        """Returns None at the end. Raises ``TimeoutError`` if the job waits for a worker after so long a silence."""
        reading = asyncio.ensure_future(anext(updates, None))
        try:
            while not reading.done():
                await asyncio.wait([reading], timeout=seconds)
                if not reading.done() and (await self.handle.status(seconds)).state == "waiting":
                    raise TimeoutError
            return reading.result()
        finally:
            if reading.cancel():
                await asyncio.gather(reading, return_exceptions=True)

    def _add(self, value: Value) -> Message:
        """The first part does not append, so it replaces those of an earlier attempt or stream at the client."""
        artifact = types.Artifact(artifact_id=_ARTIFACT, parts=parts.to_parts(value))
        appends = bool(self.task.artifacts)
        (self.task.artifacts[0] if appends else self.task.artifacts.add()).MergeFrom(artifact)
        return types.StreamResponse(artifact_update={**self._ids, "artifact": artifact, "append": appends})

    def _say(self, value: Value, metadata: dict[str, Value]) -> None:
        message = types.Message(
            **self._ids, message_id=str(uuid.uuid4()), role="ROLE_AGENT", parts=parts.to_parts(value)
        )
        message.metadata.update({name: one for name, one in metadata.items() if one is not None})
        self.task.status.message.CopyFrom(message)
