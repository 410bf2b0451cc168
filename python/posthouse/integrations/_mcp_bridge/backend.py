"""The worker's end of the MCP bridge: sessions, the owners of tasks and questions, and what may run again."""

from __future__ import annotations

import contextlib
import contextvars
import secrets
import time
from collections import OrderedDict
from collections.abc import AsyncGenerator

from ..._calls.handler_errors import count_as_failed
from ..._calls.listing import Profile
from ..._calls.worker import current_lease
from ...call import Call
from .._bridge.server import Backend, Kind, Request
from .._bridge.tables import Recent, RecentNames
from .._bridge.wire import Json, OutcomeUnknown, state_name
from .._commands import PROTOCOL_TAG
from . import messages
from .connection import Connection, Lifespan, Server
from .detached import DetachedSessions
from .messages import Detached
from .profile import read_profile

current_call: contextvars.ContextVar[Call] = contextvars.ContextVar("posthouse MCP call")

# Tasks and questions whose owners a replica remembers.
STATES = 50_000
# Seconds after the last word on a task or a question in which a draining replica expects its client back.
SEQUEL_SECONDS = 60.0
# Pages of `tools/list` in which a tool is looked for.
_TOOL_PAGES = 1_000
_SESSION_NAME_LENGTH = 64


class _States:
    """The tasks and questions that this replica has begun."""

    def __init__(self, server_checks_owners: bool) -> None:
        # Such a server refuses another caller's task, so it may be asked for one whose owner is unknown here.
        self._server_checks_owners = server_checks_owners
        self._known = RecentNames(STATES)
        # A server that does not seal a question's state can give the same one to several callers.
        self._owned = RecentNames(STATES)
        # Until when each unfinished one is expected, the earliest first.
        self._expected: OrderedDict[str, float] = OrderedDict()
        # The server's cursors of `tasks/list`, by the user and the random text that the user has got in their place.
        self._cursors: Recent[str] = Recent()

    def are_here(self, names: list[str]) -> bool:
        return all(self._known.has(name) for name in names)

    def are_foreign(self, names: list[str], owner: str) -> bool:
        return any(self._known.has(name) and not self._owned.has(state_name(name, owner)) for name in names)

    def hides_task(self, task_id: object, request: Request) -> bool:
        """A user also gets no task whose owner is unknown here, which a server could find in a shared store."""
        names = messages.state_names("task", task_id)
        if request.call.caller.user and not self._server_checks_owners:
            return not (names and self._owned.has(state_name(names[0], request.owner)))
        return self.are_foreign(names, request.owner)

    def without_hidden_tasks(self, request: Request) -> Json:
        """A user's request gets random ids for hidden tasks, so that the server answers as for any unknown task."""
        asked: Json = request.body["request"]
        if not request.call.caller.user:
            return asked

        def visible(task_id: object) -> object:
            return secrets.token_hex(16) if self.hides_task(task_id, request) else task_id

        params = messages.member(asked, "params")
        wanted = messages.member(params, "notifications")
        if asked["method"].startswith("tasks/") and "taskId" in params:
            params["taskId"] = visible(params["taskId"])
        elif asked["method"] == messages.LISTEN and isinstance(wanted.get("taskIds"), list):
            wanted["taskIds"] = [visible(task_id) for task_id in wanted["taskIds"]]
        if asked["method"] == "tasks/list" and params.get("cursor"):
            cursor = self._cursors.get(state_name(request.owner, str(params["cursor"])))
            params["cursor"] = cursor or secrets.token_hex(16)
        return asked

    def hide_cursor(self, result: Json, request: Request) -> None:
        """A server's cursor can be the id of any user's task, so a user gets a random text in its place."""
        if request.call.caller.user and result.get("nextCursor"):
            substitute = secrets.token_hex(16)
            self._cursors.put(state_name(request.owner, substitute), result["nextCursor"])
            result["nextCursor"] = substitute

    def is_any_expected(self) -> bool:
        return next(reversed(self._expected.values()), 0) > time.monotonic()

    def note(self, request: Request, response: Json) -> None:
        asked = request.body["request"]
        for name in messages.needed_states(asked):
            if self._expected.pop(name, None) and not _is_last_word(asked, response):
                self._expect(name)
        for name in messages.created_states(response):
            self._known.add(name, request.call.caller)
            self._owned.add(state_name(name, request.owner), request.call.caller)
            if request.envelope:
                self._expect(name)

    def _expect(self, name: str) -> None:
        self._expected[name] = time.monotonic() + SEQUEL_SECONDS
        self._expected.move_to_end(name)
        if len(self._expected) > STATES:
            self._expected.popitem(last=False)


def _is_last_word(request: Json, response: Json) -> bool:
    if request["method"] != "tasks/get":
        return bool(request["method"] != "tasks/update")
    # Before 2026-07-28, the result takes a request of its own.
    has_ended = messages.member(response, "result").get("status") not in ("working", "input_required")
    return has_ended and messages.is_modern(request)


class McpBackend(Backend):
    """A body has a ``request``, and can have the client's ``initialize``, a ``session`` and a further ``message``.

    A gateway adds ``detached`` to a session, and the client's ``Mcp-Param-*`` ``headers`` to a request without one."""

    def __init__(self, server: Server, *, server_checks_owners: bool = False) -> None:
        self._server = server
        self.tags = {PROTOCOL_TAG: "mcp"}
        self._lifespan: Lifespan | None = None
        # By owner and name. Each lives as long as its subscription, whose quota bounds them.
        self._sessions: dict[tuple[str, str], Connection] = {}
        self._detached = DetachedSessions()
        # It takes the notifications of clients without a session, whose handlers outlive their calls.
        self._mailbox: Connection | None = None
        self._states = _States(server_checks_owners)
        # The requests that wait for a person, by their session and the id of their elicitation.
        self._eliciting: dict[tuple[Connection, str], Request] = {}

    async def start(self) -> None:
        await self._open_lifespan()

    async def describe(self) -> Profile:
        return await read_profile(await self._open_lifespan())

    async def stop(self) -> None:
        if self._mailbox:
            self._mailbox.unrelated.close()
        if self._lifespan:
            await self._lifespan.close()

    async def _open_lifespan(self) -> Lifespan:
        """A lifespan that has failed, as by an error in its task group, starts again with the next request."""
        if self._lifespan is None or self._lifespan.task.done():
            context = contextvars.copy_context()
            context.run(current_lease.set, 0)
            self._lifespan = context.run(Lifespan, self._server)
        lifespan = self._lifespan
        await lifespan.wait_until_open()
        return lifespan

    def kind(self, request: Request) -> Kind:
        _check(request.body)
        asked = request.body["request"]
        step = request.body.get("detached")
        holds_session = asked["method"] == "initialize" and _session_of(request) and not step
        if asked["method"] == messages.LISTEN or holds_session or step == Detached.READ:
            return Kind.SUBSCRIPTION
        if asked["method"] in messages.CONTROL:
            return Kind.CONTROL
        needed = messages.needed_states(asked)
        return Kind.SEQUEL if needed and self._states.are_here(needed) else Kind.WORK

    async def has_state(self, name: str, carrier: Request) -> bool:
        return self._states.are_here([name])

    async def holds(self, request: Request) -> bool:
        return self._states.are_here(messages.needed_states(request.body["request"])[:1])

    def expects_sequel(self) -> bool:
        return self._states.is_any_expected()

    async def answer(self, request: Request) -> AsyncGenerator[Json, None]:
        lifespan = await self._open_lifespan()
        current_call.set(request.call)
        name = _session_of(request)
        if name is None:
            parts = self._answer_alone(request, lifespan)
        elif "detached" in request.body:
            parts = self._detached.answer(name, request, lifespan, self._answer_on)
        elif request.body["request"]["method"] == "initialize":
            parts = self._run_session(name, request.body["request"], lifespan)
        elif name in self._sessions:
            parts = self._answer_on(self._sessions[name], request)
        else:
            yield messages.UNKNOWN_SESSION
            return
        async with contextlib.aclosing(parts):
            async for part in parts:
                yield part

    async def _run_session(
        self, name: tuple[str, str], greeting: Json, lifespan: Lifespan
    ) -> AsyncGenerator[Json, None]:
        if name in self._sessions:
            yield messages.error(greeting, messages.INVALID_REQUEST, "the session is already initialized")
            return
        async with Connection(lifespan, is_session=True) as connection:
            self._sessions[name] = connection
            try:
                response = await connection.greet(greeting)
                yield response
                if "result" in response:
                    async for message in connection.unrelated:
                        yield message
            finally:
                del self._sessions[name]

    async def _answer_alone(self, request: Request, lifespan: Lifespan) -> AsyncGenerator[Json, None]:
        asked = request.body["request"]
        if "message" in request.body and messages.is_modern(asked):
            if self._mailbox is None or self._mailbox.task.done():
                self._mailbox = Connection(lifespan)
                # A connection's first request sets its revision.
                self._mailbox.tell(messages.own_request("server/discover", asked))
            _pass_message(self._mailbox, request)
            return
        async with Connection(lifespan) as connection:
            if asked["method"] == "initialize":
                yield messages.sessionless_welcome(await connection.response_to(messages.sessionless_greeting(asked)))
                return
            if greeting := request.body.get("initialize"):
                await connection.greet(messages.sessionless_greeting(greeting))
            if mismatch := await _check_headers(self._server, connection, request.body):
                yield mismatch
                return
            async with contextlib.aclosing(self._answer_on(connection, request)) as parts:
                async for part in parts:
                    yield part

    async def _answer_on(self, connection: Connection, request: Request) -> AsyncGenerator[Json, None]:
        asked = self._states.without_hidden_tasks(request)
        if "message" in request.body:
            if messages.is_response(message := messages.member(request.body, "message")):
                self._end_elicitation(connection, message.get("id"))
            _pass_message(connection, request)
        elif self._states.are_foreign(messages.needed_states(asked), request.owner):
            yield messages.error(asked, messages.INVALID_PARAMS, "this caller has no such task or request state")
        elif request.is_repeat and not await _is_repeatable(connection, asked):
            count_as_failed(request.call)
            yield messages.failure(asked, OutcomeUnknown())
        else:
            async with contextlib.aclosing(connection.ask(asked)) as parts, contextlib.AsyncExitStack() as stack:
                async for part in parts:
                    if part.get("method") == "elicitation/create" and messages.is_request(part):
                        self._eliciting[connection, str(part["id"])] = request
                        stack.callback(self._end_elicitation, connection, part["id"])
                        request.server.pause(request)
                    elif part.get("method") == messages.CANCELLED:
                        self._end_elicitation(connection, messages.member(part, "params").get("requestId"))
                    elif messages.is_response(part):
                        self._states.note(request, part)
                        if messages.is_server_failure(part) and asked["method"] != messages.LISTEN:
                            count_as_failed(request.call)
                        if asked["method"] == "tasks/list":
                            self._hide_foreign_tasks(messages.member(part, "result"), request)
                    yield part

    def _end_elicitation(self, connection: Connection, number: object) -> None:
        if request := self._eliciting.pop((connection, str(number)), None):
            request.server.resume(request)

    def _hide_foreign_tasks(self, result: Json, request: Request) -> None:
        if tasks := result.get("tasks"):
            result["tasks"] = [task for task in tasks if not self._states.hides_task(task["taskId"], request)]
        self._states.hide_cursor(result, request)


def _pass_message(connection: Connection, request: Request) -> None:
    message = request.body["message"]
    if messages.is_response(message):
        connection.respond(message)
    # A server would handle a repeated notification twice.
    elif not request.is_repeat:
        connection.tell(message)


def _session_of(request: Request) -> tuple[str, str] | None:
    return (request.owner, request.body["session"]) if request.envelope and "session" in request.body else None


def _check(body: Json) -> None:
    """Only ``request`` can make the server work, so a handler that guards this one needs to read nothing else."""

    def method_of(name: str) -> str | None:
        request = messages.member(body, name)
        method = request.get("method")
        return method if isinstance(method, str) and type(request.get("id")) in (int, str) else None

    if method_of("request") is None:
        raise ValueError("the call has no MCP request: use this skill through mcp_skill.connect")
    if body.get("initialize") is not None and method_of("initialize") != "initialize":
        raise ValueError("the call's member 'initialize' must be an initialize request")
    if messages.is_request(messages.member(body, "message")):
        raise ValueError("the call's member 'message' must be a notification or a response")
    step = body.get("detached", Detached.USE)
    if step not in list(Detached) or (step == Detached.OPEN and method_of("request") != "initialize"):
        raise ValueError("the call's member 'detached' does not fit its request")
    session = body.get("session", "")
    if not isinstance(session, str) or len(session) > _SESSION_NAME_LENGTH:
        raise ValueError(f"the call's member 'session' must be a text of at most {_SESSION_NAME_LENGTH} characters")


async def _is_repeatable(connection: Connection, request: Json) -> bool:
    if request["method"] != "tools/call":
        return request["method"] in messages.REPEATABLE
    hints = messages.member(await _find_tool(connection, request), "annotations")
    return hints.get("readOnlyHint") is True or hints.get("idempotentHint") is True


async def _check_headers(server: Server, connection: Connection, body: Json) -> Json | None:
    """The error for ``Mcp-Param-*`` headers that differ from a tool's arguments. A gateway lacks the tool's schema."""
    asked = body["request"]
    params = messages.member(asked, "params")
    arguments = messages.member(params, "arguments")
    headers = {name: str(value) for name, value in messages.member(body, "headers").items()}
    if "headers" not in body or asked["method"] != "tools/call" or not (arguments or headers):
        return None
    try:
        from mcp.shared.inbound import validate_mcp_param_headers
    except ImportError:
        # Version 1 serves no revision with these headers.
        return None
    if look_up := getattr(server, "get_tool_input_schema", None):
        schema = look_up(str(params.get("name")))
    else:
        schema = (await _find_tool(connection, asked)).get("inputSchema")
    rejection = validate_mcp_param_headers(schema, arguments, headers)
    return messages.error(asked, rejection.code, rejection.message) if rejection else None


async def _find_tool(connection: Connection, request: Json) -> Json:
    """The definition of the tool that a request calls, or an empty one."""
    page: Json = {}
    for _ in range(_TOOL_PAGES):
        response = await connection.response_to(messages.own_request("tools/list", request, **page))
        result = messages.member(response, "result")
        for tool in result.get("tools", ()):
            if tool["name"] == messages.member(request, "params").get("name"):
                return messages.member(tool)
        if result.get("nextCursor") is None:
            break
        page = {"cursor": result["nextCursor"]}
    return {}
