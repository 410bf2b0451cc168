"""Gives a skill's requests to a request handler of ``a2a-sdk``."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import dataclasses
import uuid
from collections.abc import AsyncGenerator, Awaitable

from a2a import types
from a2a.server.context import ServerCallContext
from a2a.utils import errors
from a2a.utils.proto_utils import to_stream_response
from google.protobuf.json_format import MessageToDict, ParseDict, ParseError

from ..._calls.handler_errors import count_as_failed
from ..._calls.listing import Profile
from ..._calls.payload import Value
from ..._calls.worker import current_lease
from ...call import Retry
from .._bridge.server import Backend, Kind, Request
from .._bridge.wire import Json, OutcomeUnknown, SessionLost, state_name
from .._commands import PROTOCOL_TAG
from . import owners, wire
from .isolation import IsolatingHandler
from .plain_caller import PlainTurn
from .profile import card_profile
from .tasks import LocalTasks
from .wire import Message

# All names and values of a request's service parameters. They stay in memory as long as the task is open.
PARAMETER_CHARACTERS = 16 << 10
# A client of 0.2.0 does not search for a task's replica, so the replicas pass its request on so many times.
PASSES = 8
PASS_SECONDS = 0.01
# The events of a stream that wait to be sent. With so many, the request handler waits.
BUFFERED_EVENTS = 1_024

_UNSUPPORTED = (
    errors.ExtendedAgentCardNotConfiguredError,
    errors.PushNotificationNotSupportedError,
    errors.UnsupportedOperationError,
    NotImplementedError,
)


@dataclasses.dataclass(frozen=True)
class _Operation:
    method: str
    params: Message
    context: Message
    # The task that the request names, or empty.
    task_id: str

    @classmethod
    def parse(cls, request: Request) -> _Operation:
        method = str(request.body.get("method"))
        if method not in wire.METHODS:
            raise errors.MethodNotFoundError
        headers = _read_parameters(request.body)
        if request.call.caller.user:
            headers = {name: value for name, value in headers.items() if name in wire.USER_PARAMETERS}
        if not isinstance(fields := request.body.get("params", {}), dict):
            raise errors.InvalidParamsError("params must be an object")
        try:
            params = ParseDict(fields, wire.METHODS[method].request(), ignore_unknown_fields=True)
        except ParseError as error:
            raise errors.InvalidParamsError(str(error)) from None
        context = ServerCallContext(
            state={"caller": request.call.caller, "headers": headers},
            user=owners.user_of(request.call.caller),
            tenant=params.tenant,
            requested_extensions=set(headers.get("a2a-extensions", "").replace(",", " ").split()),
        )
        return cls(method, params, context, wire.task_id_of(params))

    @property
    def is_idempotent(self) -> bool:
        if self.method == "create_task_push_notification_config":
            return bool(self.params.id)
        return self.method not in wire.SENDS


def _read_parameters(body: Json) -> dict[str, str]:
    given = body.get("parameters", {"a2a-extensions": body.get("extensions", "")})
    if not isinstance(given, dict) or not all(isinstance(value, str) for value in given.values()):
        raise errors.InvalidRequestError("the service parameters must be an object of strings")
    if sum(len(name) + len(value) for name, value in given.items()) > PARAMETER_CHARACTERS:
        raise errors.InvalidRequestError(f"the service parameters have more than {PARAMETER_CHARACTERS} characters")
    headers = {name.lower(): value for name, value in given.items()}
    version = headers["a2a-version"] = headers.get("a2a-version", "").strip() or wire.VERSION
    # The other bindings of a2a-sdk compare the major version, too.
    if version.partition(".")[0] != wire.VERSION.partition(".")[0]:
        raise errors.VersionNotSupportedError(f"this binding speaks A2A {wire.VERSION}, not {version}")
    return headers


class A2aBackend(Backend):
    def __init__(self, request_handler: IsolatingHandler, card: Message) -> None:
        self._handler = request_handler
        self._card = card
        self.tags = {PROTOCOL_TAG: "a2a"}
        self._tasks = LocalTasks(request_handler)

    async def describe(self) -> Profile:
        return card_profile(self._card or getattr(self._handler, "agent_card", None))

    async def stop(self) -> None:
        self._tasks.close()

    def expects_sequel(self) -> bool:
        return self._tasks.may_be_running()

    def is_plain(self, given: Value) -> bool:
        if not isinstance(given, dict) or "method" not in given:
            return True
        # An ordinary request can have a member of that name too, such as a method of payment.
        method = given["method"]
        return isinstance(method, str) and method not in wire.METHODS and "params" not in given

    def kind(self, request: Request) -> Kind:
        if request.is_plain:
            return Kind.WORK
        try:
            operation = _Operation.parse(request)
        except errors.A2AError:
            return Kind.CONTROL
        if operation.method == "subscribe":
            return Kind.SUBSCRIPTION
        if operation.method in wire.SENDS:
            is_sequel = operation.task_id and self._tasks.has(operation.task_id, operation.context)
            return Kind.SEQUEL if is_sequel else Kind.WORK
        return Kind.WORK if operation.method in wire.WORK else Kind.CONTROL

    async def has_state(self, name: str, carrier: Request) -> bool:
        if name.startswith("context "):
            return self._tasks.has_context(name, carrier.owner)
        return await self._holds(carrier, only_reads=name.startswith("stored "))

    async def holds(self, request: Request) -> bool:
        return await self._holds(request, only_reads=request.body.get("method") == "get_task")

    async def _holds(self, request: Request, only_reads: bool) -> bool:
        try:
            operation = _Operation.parse(request)
        except errors.A2AError:
            return True
        if not operation.task_id or self._tasks.has(operation.task_id, operation.context):
            return True
        task = await owners.find_task(self._tasks, operation.task_id, operation.context)
        return task is not None and (only_reads or task.status.state in wire.TERMINAL_STATES)

    async def _admit(self, request: Request, operation: _Operation) -> None:
        """Finds the owner of the request's task. Raises ``SessionLost`` for a conversation of another replica."""
        context = operation.context
        is_strict = request.server.keeps_state and operation.method in wire.SENDS
        context_id = wire.context_id_of(operation.params)
        if operation.task_id:
            task = await owners.find_task(self._tasks, operation.task_id, context)
            context_id = task.context_id if task else ""
        if is_strict and context_id and not self._tasks.has_context(state_name("context", context_id), request.owner):
            query = types.ListTasksRequest(context_id=context_id, tenant=context.tenant, page_size=1)
            with contextlib.suppress(*_UNSUPPORTED):
                if operation.task_id or (await owners.list_tasks(self._handler, query, context)).tasks:
                    raise SessionLost(request.call.skill)

    async def _answer_plainly(self, request: Request) -> Value:
        if request.is_repeat:
            raise OutcomeUnknown
        context = _Operation.parse(dataclasses.replace(request, body={"method": "send_message"})).context
        turn = PlainTurn(request.call, self._handler, self._tasks, context)
        await turn.restore_task()
        await self._admit(request, _Operation("send_message", turn.request, context, wire.task_id_of(turn.request)))
        self._tasks.note_context(turn.request, request.owner)
        return await turn.run()

    async def answer(self, request: Request) -> AsyncGenerator[Json, None]:
        if request.is_plain:
            yield await self._answer_plainly(request)
            return
        try:
            operation = _Operation.parse(request)
            if request.is_repeat and not operation.is_idempotent:
                count_as_failed(request.call)
                yield {"error": {"code": wire.OUTCOME_UNKNOWN, "message": str(OutcomeUnknown())}}
                return
            may_pass = request.envelope is None and operation.method in wire.NEEDS_EXECUTOR - wire.SENDS
            if may_pass and request.call.attempt <= PASSES and not await self.holds(request):
                raise Retry(PASS_SECONDS, counts=False)
            await self._admit(request, operation)
            async with (
                contextlib.aclosing(self._parts(request, operation)) as parts,
                contextlib.AsyncExitStack() as stack,
            ):
                if operation.method == "subscribe" and self._tasks.has(operation.task_id, operation.context):
                    stack.enter_context(self._tasks.following(operation.task_id, operation.context))
                async for part in parts:
                    yield part
        except OutcomeUnknown as error:
            count_as_failed(request.call)
            yield {"error": {"code": wire.OUTCOME_UNKNOWN, "message": str(error)}}
        except SessionLost as error:
            yield {"error": {"code": wire.SESSION_LOST, "message": str(error)}}
        except errors.A2AError as error:
            if isinstance(error, errors.InternalError | errors.InvalidAgentResponseError):
                count_as_failed(request.call)
            yield wire.write_error(error)

    async def _parts(self, request: Request, operation: _Operation) -> AsyncGenerator[Json, None]:
        """The results, with heartbeats in the pauses of a message's stream."""
        has_heartbeat = request.envelope and operation.method == "send_message_streaming"
        results: asyncio.Queue[Json | None] = asyncio.Queue()
        running = asyncio.create_task(self._run(request, operation, results))
        running.add_done_callback(lambda _: results.put_nowait(None))
        try:
            while True:
                try:
                    async with asyncio.timeout(wire.HEARTBEAT_SECONDS if has_heartbeat else None):
                        result = await results.get()
                except TimeoutError:
                    yield wire.HEARTBEAT
                    continue
                if result is None:
                    break
                yield {"result": result}
                results.task_done()
            running.result()
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)

    async def _run(self, request: Request, operation: _Operation, results: asyncio.Queue[Json | None]) -> None:
        # A task outlives its request, and so must the calls that its executor makes.
        current_lease.set(0)
        is_send = operation.method in wire.SENDS
        # A subscription that has found no replica with its task makes this one the place for the next message.
        is_local = is_send or (operation.method == "subscribe" and request.envelope is not None)
        with contextlib.ExitStack() as stack:
            if is_send and not operation.task_id:
                self._tasks.note_context(operation.params, request.owner)
            if is_send:
                stack.enter_context(self._tasks.receiving(operation.params, operation.context))
            async with contextlib.aclosing(self._responses(operation, request.is_repeat)) as responses:
                async for response in responses:
                    event = wire.event_of(response)
                    self._tasks.note(event, operation.context, is_local=is_local)
                    if is_send:
                        self._tasks.note_context(event, request.owner)
                    if is_send and wire.state_of(event) == types.TaskState.TASK_STATE_FAILED:
                        count_as_failed(request.call)
                    stack.close()
                    results.put_nowait({} if response is None else MessageToDict(response))
                    if results.qsize() >= BUFFERED_EVENTS:
                        await results.join()

    async def _responses(self, operation: _Operation, is_repeat: bool) -> AsyncGenerator[Message, None]:
        if operation.method not in wire.STREAMS:
            yield await self._response(operation, is_repeat)
            return
        stream = getattr(self._handler, wire.METHODS[operation.method].handler)
        async with contextlib.aclosing(stream(operation.params, operation.context)) as events:
            async for event in events:
                yield to_stream_response(event)

    async def _response(self, operation: _Operation, is_repeat: bool) -> Message:
        if operation.method == "get_agent_card":
            return await self._public_card(operation.context)
        if operation.method == "list_tasks":
            return await owners.list_tasks(self._handler, operation.params, operation.context)
        if operation.method == "cancel_task" and is_repeat:
            task = await self._tasks.stored(operation.task_id, operation.context)
            if wire.state_of(task) == types.TaskState.TASK_STATE_CANCELED:
                return task
        method = wire.METHODS[operation.method]
        result = await getattr(self._handler, method.handler)(operation.params, operation.context)
        if result is None and method.response:
            raise errors.TaskNotFoundError
        if operation.method == "send_message":
            return types.SendMessageResponse(**{"task" if isinstance(result, types.Task) else "message": result})
        return result

    async def _public_card(self, context: Message) -> Message:
        """The card without the capabilities that the request handler refuses. A change would break a signature."""
        card = copy.deepcopy(self._card or self._handler.agent_card)
        if card is None:
            raise errors.UnsupportedOperationError("the worker has no card: pass one to a2a_skill.handler")
        able = card.capabilities
        if able.push_notifications and not card.signatures:
            probe = types.ListTaskPushNotificationConfigsRequest(task_id=str(uuid.uuid4()))
            able.push_notifications = await _works(self._handler.on_list_task_push_notification_configs(probe, context))
        if able.extended_agent_card and not card.signatures:
            probe = types.GetExtendedAgentCardRequest()
            able.extended_agent_card = await _works(self._handler.on_get_extended_agent_card(probe, context))
        return self._handler.limit_card(card, context)


async def _works(probe: Awaitable[object]) -> bool:
    """Another error, such as an unknown task or a missing permission, says nothing against the capability."""
    try:
        await probe
    except Exception as error:
        return not isinstance(error, _UNSUPPORTED)
    return True
