"""Shows an ordinary skill to an A2A client: a task is a job, and a question is ``input-required``."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hashlib
import json
import re
import uuid
from collections.abc import AsyncGenerator

from a2a import types
from a2a.utils import errors
from a2a.utils.proto_utils import validate_proto_required_fields
from google.protobuf.json_format import MessageToDict

from ..._backend import frames
from ..._calls.calls import CallOptions
from ..._calls.payload import END, Reader, Value
from ..._calls.port import Exchange
from ..._calls.questions import write_answer
from ...catalogue import FoundSkill
from ...errors import PosthouseError, TransportError
from ...handle import CallHandle
from ...question import Part, Question
from .._bridge.link import Sender
from .._bridge.tables import Recent
from . import parts, wire
from .chunks import Chunks
from .wire import Message

# A task's id is the job's key, of at most 1 KiB. The id ends in that of the context, so any client can tell both.
CONTEXT_BYTES = 512
# Another context's id follows `~` in Base64, because a task's id must fit into one segment of a URL's path.
_PLAIN_CONTEXT = re.compile(r"[\w.-]+", re.ASCII)
_TASK_ID = re.compile(r"[0-9a-f]{32}([.~])([\w.-]{1,700})", re.ASCII)
# A part costs about so much memory beyond its content.
_PART_BYTES = 128
_ARTIFACT = "result"
_STATE = types.TaskState
TASK_STATES = {
    "waiting": _STATE.TASK_STATE_SUBMITTED,
    "delayed": _STATE.TASK_STATE_WORKING,
    "running": _STATE.TASK_STATE_WORKING,
    "asking": _STATE.TASK_STATE_INPUT_REQUIRED,
    "succeeded": _STATE.TASK_STATE_COMPLETED,
    "failed": _STATE.TASK_STATE_FAILED,
    "dead_letter": _STATE.TASK_STATE_FAILED,
    "cancelled": _STATE.TASK_STATE_CANCELED,
}


def card_of(found: FoundSkill) -> Message:
    """The card has no interfaces yet."""
    about = {"name": found.skill, "description": found.description or found.name}
    return types.AgentCard(
        **about,
        version=found.version or "0",
        capabilities=types.AgentCapabilities(streaming=True),
        default_input_modes=["*/*"],
        default_output_modes=["*/*"],
        skills=[types.AgentSkill(**about, id=found.skill, tags=list(found.tags) or ["skill"], examples=found.examples)],
    )


def _new_task_id(message: Message) -> str:
    """A repeated message has the same id in every process. Its content counts too, as some clients reuse their ids."""
    context = message.context_id.encode()
    if len(context) > CONTEXT_BYTES:
        raise errors.InvalidParamsError(f"a context's id has at most {CONTEXT_BYTES} bytes")
    digest = _digest(message)
    context_id = message.context_id or str(uuid.UUID(digest[32:], version=4))
    if _PLAIN_CONTEXT.fullmatch(context_id):
        return f"{digest[:32]}.{context_id}"
    return f"{digest[:32]}~{base64.urlsafe_b64encode(context).decode().rstrip('=')}"


def _digest(message: Message) -> str:
    return hashlib.sha256(json.dumps(MessageToDict(message), sort_keys=True).encode()).hexdigest()


def context_of(task_id: str) -> str:
    if found := _TASK_ID.fullmatch(task_id):
        with contextlib.suppress(ValueError):
            return found[2] if found[1] == "." else base64.urlsafe_b64decode(found[2] + "==").decode()
    raise errors.TaskNotFoundError


def _artifact_of(part: Part[Value]) -> Message:
    return types.Artifact(artifact_id=_ARTIFACT, parts=parts.to_parts(part.value))


def _fitting_answer(question: Question, value: Value) -> Value:
    """Many clients send only text, so text that does not fit the schema is also tried as JSON."""
    readings = [value]
    with contextlib.suppress(RecursionError, TypeError, ValueError):
        readings.append(json.loads(value, parse_constant=str))
    if value in ("True", "False"):
        # Google's ADK writes a Boolean answer as Python does.
        readings.append(value == "True")
    for reading in readings:
        try:
            write_answer(question, reading)
        except (PosthouseError, ValueError) as error:
            if isinstance(error, PosthouseError) and error.code != "invalid_request":
                raise
            misfit = str(error).removeprefix("runtime error: ")
        else:
            return reading
    raise errors.InvalidParamsError(misfit)


class PlainSkillClient:
    """The gateway overrides ``submit``, ``is_spent``, ``spend``, ``reader`` and ``explain``."""

    def __init__(self, agent: Sender, skill: str, timeout: float | None) -> None:
        self._agent = agent
        self._skill = skill
        self._timeout = timeout
        # Each message is bound to one question, so that its repetition cannot answer the next one.
        self._answered: Recent[str] = Recent()

    async def submit(self, value: Value, options: CallOptions) -> None:
        await self._agent._calls.store(self._skill, value, options)

    async def is_spent(self, digest: str, question: Question) -> bool:
        """Whether the message with this digest may have answered an earlier question than this one."""
        return self._answered.get(digest) not in (None, question.id)

    async def spend(self, digest: str, question: Question) -> None:
        self._answered.put(digest, question.id)

    def reader(self, exchange: Exchange) -> Reader:
        return Reader(exchange, has_events=True)

    def explain(self, error: PosthouseError) -> str:
        """The text in the status of a task that has failed."""
        return str(error)

    async def summary(self, task_id: str) -> Message:
        """The task with its state and its open question. Its result is not read."""
        job = _Job(self, task_id, collects=False)
        if question := await job.refresh():
            job.show_question(question)
        return job.task

    async def ask(self, method: str, request: Message, context: Message) -> Message:
        return [response async for response in self.stream(method, request, context)][0]

    async def stream(self, method: str, request: Message, context: Message) -> AsyncGenerator[Message, None]:
        """Yields the responses. Every failure is an ``A2AError``."""
        has_push = method in wire.SENDS and request.configuration.HasField("task_push_notification_config")
        if has_push or method in wire.PUSH_METHODS:
            raise errors.PushNotificationNotSupportedError
        if method not in wire.NEEDS_EXECUTOR | {"get_task"}:
            raise errors.UnsupportedOperationError(f"the ordinary skill {self._skill} has no method {method}")
        timeout = getattr(context, "timeout", None) or self._timeout
        validate_proto_required_fields(request)
        task_id = wire.task_id_of(request) or _new_task_id(request.message)
        try:
            job = _Job(self, task_id, collects=method not in wire.STREAMS)
            async with asyncio.timeout(timeout):
                await self._begin(method, request, job)
            if method not in wire.STREAMS:
                yield types.SendMessageResponse(task=job.task) if method in wire.SENDS else job.task
                return
            if method in wire.SENDS and job.task.status.state not in wire.RUNNING_STATES:
                # The client of a repeated message would stop reading at a final state, before the result.
                job.task.status.state = _STATE.TASK_STATE_WORKING
            yield types.StreamResponse(task=job.task)
            async with contextlib.aclosing(job.follow()) as updates:
                while (update := await job.next_update(updates, timeout if method in wire.SENDS else None)) is not None:
                    yield update
        except TimeoutError:
            late = TransportError(f"the skill {self._skill} has not answered within {timeout:g} s", "timeout")
            raise wire.client_error(late, task_id) from late
        except PosthouseError as error:
            raise wire.client_error(error, task_id) from error

    async def _begin(self, method: str, request: Message, job: _Job) -> None:
        if method in wire.SENDS:
            await self._send(request.message, job)
            is_running = job.task.status.state in wire.RUNNING_STATES
            is_read = method == "send_message" and not (request.configuration.return_immediately and is_running)
        else:
            question = await job.refresh()
            has_ended = job.task.status.state in wire.TERMINAL_STATES
            if method == "subscribe" and has_ended:
                raise errors.UnsupportedOperationError("the task has ended")
            if method == "subscribe" and question:
                job.outlast(question)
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
        if not all(part.WhichOneof("content") for part in message.parts):
            raise errors.InvalidParamsError("each part requires one of text, raw, url and data")
        if not message.task_id:
            value = parts.one_value(parts.values_of(message.parts))
            try:
                # The key of a cancelled or expired job would start a new one.
                await job.refresh()
            except errors.TaskNotFoundError:
                options = CallOptions(None, key=job.task.id, group=job.task.context_id, answers_questions=True)
                await self.submit(value, options)
            return
        if message.context_id not in ("", job.task.context_id):
            raise errors.InvalidParamsError("the message's context is not that of its task")
        question = await job.refresh()
        meant = parts.json_of(message.metadata).get(parts.QUESTION)
        digest = _digest(message)
        # The question is read first, so of two equal messages at once neither can answer the next one.
        if question and (meant == question.id if meant else not await self.is_spent(digest, question)):
            answer = _fitting_answer(question, parts.answer_in(message))
            if not meant:
                await self.spend(digest, question)
            if await job.answer(question, answer):
                return
        remedy = "get its present state, and give a new answer a new messageId"
        raise errors.UnsupportedOperationError(f"the task does not wait for this message: {remedy}")


class _Job:
    def __init__(self, client: PlainSkillClient, task_id: str, *, collects: bool) -> None:
        context_id = context_of(task_id)
        self.handle = CallHandle(client._agent._calls, client._skill, task_id)
        self._client = client
        # The task gathers the result. A stream only passes it on.
        self._collects = collects
        # The id of the question at which `follow` does not stop, or empty.
        self._outlasted = ""
        self.task = types.Task(id=task_id, context_id=context_id, status={"state": _STATE.TASK_STATE_SUBMITTED})
        self._ids = {"task_id": task_id, "context_id": context_id}

    async def refresh(self) -> Question | None:
        status = await self.handle.status()
        if status.state == "unknown":
            raise errors.TaskNotFoundError
        self.task.status.state = TASK_STATES.get(status.state, _STATE.TASK_STATE_WORKING)
        return status.question

    def show_question(self, question: Question) -> None:
        self.task.status.state = _STATE.TASK_STATE_INPUT_REQUIRED
        self._say(question.value, {parts.QUESTION: question.id, parts.SCHEMA: question.schema})
        if isinstance(question.value, dict):
            self.task.status.message.parts.insert(0, types.Part(text=question.text))

    def outlast(self, question: Question) -> None:
        """A subscription that begins at an open question shows what follows its answer."""
        self.show_question(question)
        self._outlasted = question.id

    async def answer(self, question: Question, value: Value) -> bool:
        """Returns False if another answer has come first."""
        try:
            await self.handle.answer(question, value)
        except PosthouseError as error:
            if error.code != "question_closed":
                raise
            return False
        self.task.status.state = _STATE.TASK_STATE_WORKING
        return True

    async def follow(self) -> AsyncGenerator[Message, None]:
        """Reads the result from its start, up to a question or the end, which then is the status of ``task``."""
        chunks = Chunks(self._ids)
        try:
            async with self.handle._following(frames.MODE_EVENTS, None) as exchange:
                reader = self._client.reader(exchange)
                while (event := await reader.next()) is not END:
                    if isinstance(event, Question):
                        self.show_question(event)
                        if event.id != self._outlasted:
                            break
                        yield self._status_update()
                    elif not isinstance(event, Part):
                        del self.task.artifacts[:]
                        chunks = Chunks(self._ids)
                    elif self._collects:
                        self._collect(_artifact_of(event), reader)
                    else:
                        yield chunks.add(_artifact_of(event), is_last=reader._has_all)
            if event is END:
                self.task.status.CopyFrom(types.TaskStatus(state=_STATE.TASK_STATE_COMPLETED))
            if closing := chunks.closing_update():
                yield closing
        except PosthouseError as error:
            await self.refresh()
            if self.task.status.state not in (_STATE.TASK_STATE_FAILED, _STATE.TASK_STATE_CANCELED):
                raise
            self._say(self._client.explain(error), {"code": error.code, "callId": error.call_id})
        yield self._status_update()

    def _status_update(self) -> Message:
        return types.StreamResponse(status_update={**self._ids, "status": self.task.status})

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

    def _collect(self, artifact: Message, reader: Reader) -> None:
        reader.held += artifact.ByteSize() + _PART_BYTES
        (self.task.artifacts[0] if self.task.artifacts else self.task.artifacts.add()).MergeFrom(artifact)

    def _say(self, value: Value, metadata: dict[str, Value]) -> None:
        # A client that polls must see one message, and not a new one each time.
        name = uuid.uuid5(uuid.NAMESPACE_URL, f"{self.task.id} {metadata.get(parts.QUESTION)}")
        message = types.Message(**self._ids, message_id=str(name), role="ROLE_AGENT", parts=parts.to_parts(value))
        message.metadata.update({name: one for name, one in metadata.items() if one is not None})
        self.task.status.message.CopyFrom(message)
