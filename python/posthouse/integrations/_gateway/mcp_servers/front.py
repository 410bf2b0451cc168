"""``/mcp/{tenant}/{skill}``: a bridged MCP server, whole. docs/internals/bridges.md explains where its state is.

``/mcp/{tenant}/{skill}`` serves Streamable HTTP, without batches, for a skill of ``mcp_skill.handler`` or
``posthouse-http-worker --mcp``. Of the client's headers, only ``Mcp-Param-*`` go to the worker. A tool reads the
user from ``mcp_skill.current_call().caller.user``. A running request is no job: it fails if its gateway is killed,
and its response cannot be resumed.

Up to revision 2025-11-25, a session lives at its worker and survives the loss of a gateway. If the worker drains or
is gone, the client gets 404 and must initialize a new session, which may not find its earlier tasks. A request that
``notifications/cancelled`` has cancelled ends with the code -32800. A GET stream resumes by ``Last-Event-ID``, and a
new one closes the last.

In revision 2026-07-28, a user's requests go to one worker, or to any while they fill that one. Closing the response
cancels a request. If the worker drains or is gone, requests and subscriptions move, even with the tag ``session``.

Another user's session gives 404, and another user's task gives the server's error for an unknown task. A user
reaches a task only at the worker that has begun it, even if the servers share a store. That worker remembers the
owners of 50,000 tasks and questions, and at most 5,000 of one user. A cursor of ``tasks/list`` is valid only for
its user, and only at the worker that has issued it.

``initialize``, ``server/discover``, notifications and responses have the deadline ``--wait``, and other requests
``--timeout``. A failed call gives the errors of ``mcp_skill.connect``. If a request may have run before its session
was lost, it gets the outcome ``unknown``, and not 404."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import re
import secrets
from collections.abc import AsyncGenerator, AsyncIterator

import anyio
from starlette.requests import Request
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from ...._calls import port
from ...._calls.payload import Value
from ....errors import CallError, PosthouseError
from ..._bridge.client import Errand
from ..._bridge.link import Link, Replica
from ..._bridge.tables import Recent
from ..._bridge.wire import Json, OutcomeUnknown, ReplicaLost, SessionLost
from ..._commands import PROTOCOL_TAG
from ..._mcp_bridge import messages
from ..._mcp_bridge.forwarder import Forwarder
from ..._mcp_bridge.messages import Detached
from ..context import Gateway
from ..plain.results import TurnReader
from ..problems import Problem
from ..streamable_http import Event, Events, Exchange, Refusal, failure

# A session's id is its worker's address, which is never 0, and its name there.
_SESSION_ID = re.compile(r"(?!0{16})([0-9a-f]{16})-([0-9a-f]{32})")
# A subscription hears only of its own worker's changes, so a user's requests share this key at every gateway.
_AFFINITY = "posthouse-gateway mcp"
# A user's requests share a link, and this variable tells it which of them makes a call.
_current: contextvars.ContextVar[_ServerExchange] = contextvars.ContextVar("posthouse MCP exchange")


@contextlib.asynccontextmanager
async def routes(gateway: Gateway) -> AsyncIterator[list[Route]]:
    # By skill and user. A link only knows whether its requests fill their usual worker.
    links: Recent[Link] = Recent()

    async def serve(request: Request) -> Exchange:
        skill = "{tenant}/{skill}".format_map(request.path_params)
        if (await gateway.offer.find(skill)).tags.get(PROTOCOL_TAG) != "mcp":
            raise Problem(404, "not_found", f"the skill {skill} is no MCP server of version 0.4.0 or later")
        return _ServerExchange(request, gateway, skill, links)

    yield [Route("/mcp/{tenant}/{skill}", serve, methods=["GET", "POST", "DELETE"])]


def _no_session() -> Refusal:
    return Refusal(404, "the session is unknown or has ended: initialize a new one")


class _MessageReader(TurnReader):
    def poll(self, gathers: bool = False) -> Value:
        try:
            return super().poll(gathers)
        except PosthouseError as error:
            if error.code != "too_large":
                raise
            raise CallError(f"the server has sent a message of more than {self._most} bytes", error.code) from None


class _ServerExchange(Exchange):
    def __init__(self, request: Request, gateway: Gateway, skill: str, links: Recent[Link]) -> None:
        super().__init__(request)
        self._gateway = gateway
        self._agent = gateway.agent_for(request.scope)
        self._skill = skill
        self._links = links
        self._errand = Errand(self._new_link(), gateway.options.wait_seconds)
        self._reading = contextlib.ExitStack()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        token = _current.set(self)
        try:
            await super().__call__(scope, receive, send)
        finally:
            self._reading.close()
            _current.reset(token)

    def make_reader(self, call: port.Exchange) -> TurnReader:
        """A large message has one of the user's turns until the request waits for the next one, or ends."""
        self._reading.close()
        reader = _MessageReader(call, self._gateway.options.max_result_bytes, self._agent.large_results)
        return self._reading.enter_context(reader)

    def ask(self, request: Json) -> Events:
        return self._ask_alone(request) if self.is_modern else self._ask_in_session(request)

    async def tell(self, message: Json) -> None:
        if not self.is_modern:
            await self._send(Detached.USE, message=message)
        # Without a session, a request's id says nothing. The client cancels by closing the response.
        elif message["method"] != messages.CANCELLED:
            meta = {messages.RESERVED + "protocolVersion": self.revision, messages.RESERVED + "clientCapabilities": {}}
            body = {"request": messages.own_request("server/discover", _meta=meta), "message": message}
            async for _ in Errand(self._user_link(), self._errand.seconds_left).ask(body, is_control=True):
                pass

    async def listen(self, last_event_id: str | None) -> Events:
        self.ends_at = self._gateway.draining
        after = int(last_event_id) if last_event_id and re.fullmatch("[0-9]{1,15}", last_event_id) else None
        async with contextlib.aclosing(self._at_session(Detached.READ, after=after)) as parts:
            async for part in parts:
                if type(part.get("after")) is not int:
                    raise self._errand.link.invalid_result()
                yield Event(messages.member(part, "message") or None, str(part["after"]))

    async def end_session(self) -> None:
        await self._send(Detached.CLOSE)

    def _seconds_for(self, request: Json) -> float:
        """A client that connects to a skill without a worker gets its error early."""
        options = self._gateway.options
        is_opening = request["method"] in ("initialize", "server/discover")
        return options.wait_seconds if is_opening else options.timeout_seconds

    def _new_link(self) -> Link:
        link = Link(self._agent, self._skill, is_sticky=False)
        link.make_reader = lambda call: _current.get().make_reader(call)
        return link

    def _user_link(self) -> Link:
        name = f"{self._skill} {self._agent.user}"
        link = self._links.get(name)
        # A link that has changed its key, or is bound to one worker, would disagree with those of other gateways.
        if link is None or link.key != _AFFINITY or link.pinned:
            link = self._new_link()
            link.key = _AFFINITY
            self._links.put(name, link)
        return link

    async def _ask_alone(self, request: Json) -> Events:
        if request["method"] == messages.LISTEN:
            self.ends_at = self._gateway.draining
        headers = {name: value for name, value in self.headers.items() if name.startswith("mcp-param-")}
        outlet, inlet = anyio.create_memory_object_stream[Json](0)
        forwarder = Forwarder(self._user_link(), self._seconds_for(request), outlet.send, {"headers": headers}, failure)
        answering = asyncio.create_task(forwarder.answer(request))
        answering.add_done_callback(lambda _: outlet.close())
        with inlet:
            try:
                async for message in inlet:
                    yield Event(message)
            finally:
                answering.cancel()
                await asyncio.wait([answering])

    async def _ask_in_session(self, request: Json) -> Events:
        errand = self._errand = Errand(self._errand.link, self._seconds_for(request))
        is_greeting = request["method"] == "initialize"
        if request["method"] == messages.LISTEN:
            yield Event(messages.error(request, messages.METHOD_NOT_FOUND, "a session has no such method"))
            return
        # In these revisions, only a notification cancels a request.
        self.outlasts_client = not is_greeting
        parts = self._open(request) if is_greeting else self._at_session(Detached.USE, request)
        try:
            async with contextlib.aclosing(parts):
                async for part in parts:
                    errand.is_answered |= messages.is_response(part)
                    yield Event(part)
            if not errand.is_answered:
                raise errand.link.invalid_result()
        except PosthouseError as error:
            yield Event(failure(request, error))
        except Refusal:
            if is_greeting or not errand.losses:
                raise
            # After a 404, a client may send the request again in a new session.
            yield Event(failure(request, OutcomeUnknown("the session was lost during the request", "worker_gone")))

    async def _open(self, greeting: Json) -> AsyncGenerator[Json, None]:
        errand = self._errand
        name = secrets.token_hex(16)
        body = {"request": greeting, "session": name, "detached": Detached.OPEN.value}
        async with contextlib.aclosing(errand.ask(body, is_control=True)) as parts:
            async for part in parts:
                if part == messages.TOO_MANY_SESSIONS:
                    raise Refusal(429, f"the worker of {self._skill} has too many sessions", messages.INTERNAL_ERROR)
                if "result" in part:
                    if not (errand.replica and _SESSION_ID.fullmatch(session_id := f"{errand.replica.id}-{name}")):
                        raise errand.link.invalid_result()
                    self.session_id = session_id
                yield part

    async def _send(self, step: Detached, **members: object) -> None:
        async for _ in self._at_session(step, None, **members):
            pass

    async def _at_session(
        self, step: Detached, request: Json | None = None, **members: object
    ) -> AsyncGenerator[Json, None]:
        if self.session_id is None:
            raise Refusal(400, "the header Mcp-Session-Id is missing: begin with an initialize request")
        if not (found := _SESSION_ID.fullmatch(self.session_id)):
            raise _no_session()
        address, name = found.groups()
        home = Replica(address, has_address=True)
        request = request or messages.own_request("ping")
        body = {"request": request, "session": name, "detached": step.value, **members}
        if step is Detached.READ:
            parts = self._errand.subscribe(body, home)
        else:
            parts = self._errand.ask(body, home, is_control=request["method"] in messages.CONTROL)
        try:
            async with contextlib.aclosing(parts):
                async for part in parts:
                    if part == messages.UNKNOWN_SESSION:
                        raise _no_session()
                    yield part
        except (ReplicaLost, SessionLost):
            raise _no_session() from None
