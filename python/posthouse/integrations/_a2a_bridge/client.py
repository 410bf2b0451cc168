"""Sends A2A requests to a skill, and each request about a task to that task's replica."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncGenerator

from a2a import types
from a2a.client.errors import A2AClientError, A2AClientTimeoutError
from google.protobuf.json_format import MessageToDict, ParseDict, ParseError

from ...agent import Agent
from ...errors import CallError, PosthouseError
from .._bridge.client import Errand, Link, Recent, Replica
from .._bridge.wire import Json, OutcomeUnknown, ReplicaLost
from . import wire
from .wire import Message

# A message's stream may be silent for so many heartbeats, even if its timeout is shorter.
MISSED_HEARTBEATS = 3


@dataclasses.dataclass
class _Exchange:
    method: str
    body: Json
    errand: Errand
    timeout: float | None
    # The task, once it is known.
    task_id: str
    # The request belongs to no conversation, so any replica with a free slot will do.
    may_move: bool
    has_response: bool = False


class SkillClient:
    def __init__(self, agent: Agent, skill: str, timeout: float | None) -> None:
        self._agent = agent
        self._skill = skill
        self._timeout = timeout
        # By the id of a task or a context: the affinity key to try first.
        self._keys: Recent[str] = Recent()
        # By the id of an open task: the replica with its executor.
        self._homes: Recent[Replica | None] = Recent()

    async def ask(self, method: str, request: Message, context: Message) -> Message:
        return [response async for response in self.stream(method, request, context)][0]

    async def stream(self, method: str, request: Message, context: Message) -> AsyncGenerator[Message, None]:
        """Yields the responses. Every failure is an ``A2AError``."""
        exchange = self._prepare(method, request, context)
        try:
            async with contextlib.aclosing(self._parts(exchange)) as parts:
                async for part in parts:
                    response = self._read(method, part)
                    self._note(exchange, wire.event_of(response))
                    yield response
            if not exchange.has_response and method not in wire.STREAMS:
                raise self._invalid_result()
        except PosthouseError as error:
            error._of_call(exchange.errand.call_id)
            data = {"code": error.code}
            if isinstance(error, OutcomeUnknown):
                data["outcome"] = "unknown"
            if error.call_id:
                data["callId"] = error.call_id
            if exchange.task_id:
                data["taskId"] = exchange.task_id
            raise (A2AClientTimeoutError if error.code == "timeout" else A2AClientError)(str(error), data) from error

    def _prepare(self, method: str, request: Message, context: Message) -> _Exchange:
        timeout = getattr(context, "timeout", None) or self._timeout
        given = getattr(context, "service_parameters", None) or {}
        parameters = {name.lower(): value for name, value in given.items()}
        body = {
            "method": method,
            "params": MessageToDict(request),
            "parameters": parameters,
            # A worker of 0.2.0 reads only this parameter.
            "extensions": parameters.get("a2a-extensions", ""),
        }
        task_id = wire.task_id_of(request)
        context_id = getattr(request.message if method in wire.SENDS else request, "context_id", "")
        # With a link for each request, new conversations spread over the replicas.
        link = Link(self._agent, self._skill)
        link.key = self._keys.get(task_id) or self._keys.get(context_id) or link.key
        errand = Errand(link, None if method == "send_message_streaming" else timeout)
        return _Exchange(method, body, errand, timeout, task_id, may_move=not task_id and not context_id)

    async def _parts(self, exchange: _Exchange) -> AsyncGenerator[Json, None]:
        home = self._homes.get(exchange.task_id) if exchange.method in wire.NEEDS_EXECUTOR else None
        while True:
            try:
                async with contextlib.aclosing(_send(exchange, home)) as parts:
                    async for part in parts:
                        yield part
            except ReplicaLost as error:
                self._homes.put(exchange.task_id, None)
                if exchange.errand.is_answered:
                    return
                if exchange.has_response or home is None:
                    raise OutcomeUnknown(str(error)) from error
                # Another replica can go on from a shared task store.
                home = None
            else:
                return

    def _read(self, method: str, part: Json) -> Message:
        response = wire.METHODS[method].response
        try:
            if "error" not in part:
                return ParseDict(part["result"], response(), ignore_unknown_fields=True) if response else None
            is_unknown = part["error"]["code"] == wire.OUTCOME_UNKNOWN
            error = OutcomeUnknown() if is_unknown else wire.read_error(part["error"])
        except (AttributeError, KeyError, ParseError, TypeError):
            error = self._invalid_result()
        raise error

    def _invalid_result(self) -> CallError:
        return CallError(f"the skill {self._skill} does not speak A2A", "invalid_result")

    def _note(self, exchange: _Exchange, event: Message) -> None:
        errand = exchange.errand
        has_ended = wire.state_of(event) in wire.TERMINAL_STATES
        exchange.has_response = True
        exchange.task_id = wire.task_id_of(event) or exchange.task_id
        # A failed task's event can be followed by the executor's exception.
        has_failed = wire.state_of(event) == types.TaskState.TASK_STATE_FAILED
        is_last = (has_ended and not has_failed) or isinstance(event, types.Message)
        errand.is_answered = is_last or exchange.method not in wire.STREAMS
        if errand.replica is None:
            return
        for name in filter(None, (exchange.task_id, getattr(event, "context_id", ""))):
            self._keys.put(name, errand.replica.key)
        if exchange.task_id and (has_ended or exchange.method in wire.NEEDS_EXECUTOR):
            self._homes.put(exchange.task_id, None if has_ended else errand.replica)


def _send(exchange: _Exchange, home: Replica | None) -> AsyncGenerator[Json, None]:
    if exchange.method == "subscribe":
        return exchange.errand.subscribe(exchange.body, home)
    parts = exchange.errand.ask(exchange.body, home, may_move=exchange.may_move)
    return _until_silent(parts, exchange) if exchange.method in wire.STREAMS else parts


async def _until_silent(parts: AsyncGenerator[Json, None], exchange: _Exchange) -> AsyncGenerator[Json, None]:
    """A message's stream has no deadline, so without this it would wait for days once its last worker is gone."""
    timeout = exchange.timeout
    async with contextlib.aclosing(parts):
        while True:
            try:
                async with asyncio.timeout(timeout):
                    part = await anext(parts, None)
            except TimeoutError:
                await exchange.errand.link.check_served()
                raise OutcomeUnknown(f"no worker has answered for {timeout:g} s", "timeout") from None
            if part is None:
                return
            timeout = timeout and max(timeout, MISSED_HEARTBEATS * wire.HEARTBEAT_SECONDS)
            if part != wire.HEARTBEAT:
                yield part
