"""Sends A2A requests to a skill, and each request about a task or a context to the replica that has it."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import weakref
from collections.abc import AsyncGenerator

from a2a import types
from google.protobuf.json_format import MessageToDict, ParseDict, ParseError

from ...errors import CallError, PosthouseError
from .._bridge.client import Errand
from .._bridge.link import Link, Lookup, Replica, Sender
from .._bridge.tables import Recent
from .._bridge.wire import Json, OutcomeUnknown, ReplicaLost, SessionLost
from . import wire
from .wire import Message

# A message's stream may be silent for so many heartbeats, even if its timeout is shorter.
MISSED_HEARTBEATS = 3
# An agent remembers the replicas of so many states. A conversation with one task has three.
KNOWN_STATES = 30_000

# All clients of an agent share its table, by skill and state, so a client for each request costs no lookup.
_homes: weakref.WeakKeyDictionary[Sender, Recent[Replica | None]] = weakref.WeakKeyDictionary()


@dataclasses.dataclass
class _Exchange:
    method: str
    body: Json
    errand: Errand
    timeout: float | None
    # The task, once it is known.
    task_id: str
    # The request needs the state of this name, or else any replica will do.
    state: str
    has_response: bool = False


class SkillClient:
    def __init__(self, agent: Sender, skill: str, timeout: float | None) -> None:
        self._agent = agent
        self._skill = skill
        self._timeout = timeout
        self._homes = _homes.setdefault(agent, Recent(KNOWN_STATES))
        # This text begins the client's names in the table.
        self._scope = skill

    def _link(self) -> Link:
        return Link(self._agent, self._skill, is_sticky=False)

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
            raise wire.client_error(error._of_call(exchange.errand.call_id), exchange.task_id) from error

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
        errand = Errand(self._link(), None if method == "send_message_streaming" else timeout)
        state = wire.needed_state(method, task_id, wire.context_id_of(request))
        return _Exchange(method, body, errand, timeout, task_id, state)

    async def _parts(self, exchange: _Exchange) -> AsyncGenerator[Json, None]:
        params = {"id": exchange.task_id, "tenant": exchange.body["params"].get("tenant", "")}
        carrier = {**exchange.body, "method": "get_task", "params": params}
        lookup = Lookup(exchange.state, carrier, exchange.method in wire.SENDS) if exchange.state else None
        home = self._homes.get(f"{self._scope} {exchange.state}") or lookup
        if isinstance(home, Replica) and not (exchange.task_id and exchange.method in wire.NEEDS_EXECUTOR):
            home.trail.skip_wait()
        while True:
            try:
                async with contextlib.aclosing(_send(exchange, home)) as parts:
                    async for part in parts:
                        yield part
            except (ReplicaLost, SessionLost) as error:
                if isinstance(error, ReplicaLost):
                    self._homes.put(f"{self._scope} {exchange.state}", None)
                elif exchange.method in wire.SENDS:
                    raise
                if exchange.errand.is_answered:
                    return
                if exchange.has_response or home is None:
                    raise OutcomeUnknown(str(error)) from error
                # Another replica can go on from a shared task store.
                home = lookup
            else:
                return

    def _read(self, method: str, part: Json) -> Message:
        response = wire.METHODS[method].response
        try:
            if "error" not in part:
                return ParseDict(part["result"], response(), ignore_unknown_fields=True) if response else None
            own = {wire.OUTCOME_UNKNOWN: OutcomeUnknown(), wire.SESSION_LOST: SessionLost(self._skill)}
            error = own.get(part["error"]["code"]) or wire.read_error(part["error"])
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
        states = [wire.needed_state("get_task", exchange.task_id, "")]
        if exchange.method in wire.NEEDS_EXECUTOR:
            states.append(wire.needed_state(exchange.method, exchange.task_id, ""))
        if exchange.method in wire.SENDS:
            states += [exchange.state, wire.needed_state(exchange.method, "", wire.context_id_of(event))]
        for state in filter(None, states):
            self._homes.put(f"{self._scope} {state}", errand.replica)


def _send(exchange: _Exchange, home: Replica | Lookup | None) -> AsyncGenerator[Json, None]:
    if exchange.method == "subscribe":
        return exchange.errand.subscribe(exchange.body, home)
    parts = exchange.errand.ask(exchange.body, home, is_control=exchange.method not in wire.WORK, may_move=True)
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
