"""Puts a Streamable HTTP server behind the MCP bridge. Each of the bridge's connections is a client of its own.

The server's tools do not become skills of their own, and the older HTTP+SSE transport is not supported. If the
server restarts, ``mcp_skill.connect`` opens a new session, and a gateway's client gets 404, which tells it to do so.

The worker signs each task id and request state for its caller, so no other caller can use it. Without
``--id-secret-file``, a signature is valid only at the process that made it. ``tasks/list`` shows only the tasks that
the session has begun or named."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
from collections.abc import AsyncGenerator, Coroutine
from typing import Any

from mcp import types
from mcp.shared import inbound
from mcp.shared.message import ServerMessageMetadata

from ...call import Call, Handler
from .._bridge.server import Request, bridge_handler
from .._bridge.tables import Recent
from .._bridge.wire import Json, OutcomeUnknown
from .._mcp_bridge import messages
from .._mcp_bridge.backend import McpBackend, current_call
from .._mcp_bridge.profile import OPENINGS
from .headers import call_headers, caller_headers
from .mcp_http import ACCEPT_SECONDS, Headers, HttpSession, SessionGone
from .mcp_ids import ForeignId, SignedIds
from .options import Options
from .reply import InvalidResponse, ResponseCut, ResponseTooLarge, ServiceError
from .service import Service, is_temporary

logger = logging.getLogger("posthouse")

# A client's further notifications are dropped while so many wait for the server.
WAITING_NOTIFICATIONS = 64
# A new session's requests wait so long for its stream, as some servers send no headers before the first event.
STREAM_SECONDS = 0.5
TOOL_PAGES = 1_000

# A stream of the bridge's `Connection`.
_Stream = Any
_SESSION_GONE = {"code": messages.INVALID_REQUEST, "message": "the worker's MCP server no longer has this session"}


class RemoteServer:
    """The bridge runs this in place of a server of the SDK."""

    def __init__(self, service: Service, options: Options) -> None:
        self.name = options.name
        self.service = service
        self.secret = ascii((options.name, options.id_secret or secrets.token_hex(32))).encode()
        # The arguments that each tool also wants as headers, by the tool's name.
        self.mirrored: Recent[dict[tuple[str, ...], str]] = Recent()

    def create_initialization_options(self) -> None:
        """The remote server has its own."""

    async def run(self, reading: _Stream, writing: _Stream, _: None) -> None:
        await _Client(self, writing).run(reading)

    def note_tools(self, response: Json) -> None:
        tools = messages.member(response, "result").get("tools")
        for tool in map(messages.member, tools if isinstance(tools, list) else []):
            if not inbound.find_invalid_x_mcp_header(schema := tool.get("inputSchema")):
                self.mirrored.put(str(tool.get("name")), inbound.x_mcp_header_map(schema))

    def argument_headers(self, request: Json) -> Headers:
        """The names of these headers come from the server's own schema."""
        params = messages.member(request, "params")
        if request["method"] != "tools/call" or not messages.is_modern(request):
            return {}
        mirrored = self.mirrored.get(str(params.get("name"))) or {}
        return dict(inbound.mcp_param_headers(mirrored, messages.member(params, "arguments")))


class _Client:
    def __init__(self, server: RemoteServer, writing: _Stream) -> None:
        self._server = server
        self._writing = writing
        self._session = HttpSession(server.service)
        self._ids = SignedIds(server.secret)
        # The bridge makes a connection for one caller, or for the skill's record.
        call = current_call.get(None)
        self._owner = call.caller.id if call else ""
        self._headers = caller_headers(call.caller) if call else {}
        # A server without sessions could mistake one caller's request for another's with the same id.
        self._prefix = secrets.token_hex(8)
        self._tasks: set[asyncio.Task[None]] = set()
        self._requests: dict[str, asyncio.Task[None]] = {}
        # Later messages must not overtake these.
        self._notifications: list[asyncio.Task[None]] = []
        # The client may answer only these requests of the server.
        self._asked: Recent[bool] = Recent()
        self._is_listening = False
        self._is_gone = asyncio.Event()

    async def run(self, reading: _Stream) -> None:
        try:
            self._spawn(self._read(reading))
            await self._is_gone.wait()
            # The open requests may yet learn that they have not run.
            if self._requests:
                await asyncio.wait(self._requests.values(), timeout=ACCEPT_SECONDS)
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            await self._session.close(self._headers)

    def _spawn(self, work: Coroutine[object, object, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._end_task)
        return task

    def _end_task(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()):
            reason = error if isinstance(error, ServiceError) else type(error).__name__
            logger.warning("a session with the MCP server has ended: %s", reason)
            self._is_gone.set()

    def _own_id(self, request_id: object) -> str:
        return f"{self._prefix}-{request_id}"

    async def _read(self, reading: _Stream) -> None:
        async for received in reading:
            self._receive(messages.dump(received), reading.last_context.get(current_call))

    def _receive(self, message: Json, call: Call | None) -> None:
        headers = call_headers(call) if call else {}
        earlier = self._notifications[-1:]
        if messages.is_request(message):
            name = self._own_id(message["id"])
            task = self._requests[name] = self._spawn(self._answer(message, headers, earlier))
            task.add_done_callback(lambda _: self._requests.get(name) is task and self._requests.pop(name))
        elif messages.is_response(message):
            if self._asked.pop(repr(message.get("id"))):
                self._spawn(self._tell(message, headers, earlier))
        elif message["method"] == messages.CANCELLED:
            name = self._own_id(messages.member(message, "params").get("requestId"))
            if cancelled := self._requests.pop(name, None):
                cancellation = messages.notification(messages.CANCELLED, requestId=name)
                self._spawn(self._tell(cancellation, headers, earlier)).add_done_callback(lambda _: cancelled.cancel())
        # Without the handshake, Streamable HTTP has no notifications from a client.
        elif self._session.is_initialized and len(self._notifications) < WAITING_NOTIFICATIONS:
            self._notifications.append(self._spawn(self._tell(message, headers, earlier)))
            self._notifications[-1].add_done_callback(self._notifications.remove)

    async def _tell(self, message: Json, headers: Headers, earlier: list[asyncio.Task[None]]) -> None:
        if earlier:
            await asyncio.wait(earlier)
        try:
            # The status of a client's own task names no task of the server.
            if message.get("method") != "notifications/tasks/status" or not self._session.has_id:
                self._ids.to_server(message, self._owner)
            await self._session.tell(message, headers)
        except (ForeignId, ServiceError, TimeoutError) as error:
            logger.warning("cannot deliver a message to the MCP server: %s", str(error) or "no answer")
        # Without a session, the server's stream would be that of all callers.
        if self._session.has_id and not self._is_listening and message.get("method") == messages.INITIALIZED:
            self._is_listening = True
            is_open = asyncio.Event()
            self._spawn(self._listen(is_open))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(STREAM_SECONDS):
                    await is_open.wait()

    async def _listen(self, is_open: asyncio.Event) -> None:
        async with contextlib.aclosing(self._session.listen(self._headers, is_open)) as received:
            async for message in received:
                if not messages.is_response(message):
                    await self._deliver(message, None)

    async def _answer(self, request: Json, headers: Headers, earlier: list[asyncio.Task[None]]) -> None:
        if earlier:
            await asyncio.wait(earlier)
        # The error for a removed method comes before that for a foreign id.
        if request["method"] == "tasks/result" and messages.is_modern(request):
            removed = messages.error(request, messages.METHOD_NOT_FOUND, "this revision has no method tasks/result")
            return await self._deliver(removed, request)
        try:
            self._ids.to_server(request, self._owner)
            await self._deliver(await self._response(request, headers), request)
        except ForeignId as error:
            await self._deliver(messages.error(request, messages.INVALID_PARAMS, str(error)), request)
        except SessionGone:
            await self._deliver({"jsonrpc": "2.0", "error": _SESSION_GONE}, request)
            self._is_gone.set()
        except ServiceError as error:
            may_have_run = isinstance(error, ResponseCut | ResponseTooLarge | InvalidResponse)
            cause = OutcomeUnknown(str(error)) if may_have_run else error
            await self._deliver(messages.failure(request, cause), request)

    async def _response(self, request: Json, headers: Headers) -> Json:
        """A server refuses a call before it runs if an argument's header is missing. The tool's schema names it."""
        mirrored = self._server.argument_headers(request)
        response = await self._exchange(request, headers | mirrored)
        if request["method"] != "tools/call" or messages.member(response, "error").get("code") != types.HEADER_MISMATCH:
            return response
        page: Json = {}
        for _ in range(TOOL_PAGES):
            listed = await self._exchange(messages.own_request("tools/list", request, **page), headers)
            if (current := self._server.argument_headers(request)) != mirrored:
                return await self._exchange(request, headers | current)
            page = {"cursor": messages.member(listed, "result").get("nextCursor")}
            if page["cursor"] is None:
                break
        return response

    async def _exchange(self, request: Json, headers: Headers) -> Json:
        """Delivers the request's messages, and returns its response."""
        # A subscription's notifications quote its id.
        sent = request if request["method"] == messages.LISTEN else request | {"id": self._own_id(request["id"])}
        async with contextlib.aclosing(self._session.ask(sent, headers)) as received:
            async for message in received:
                if not messages.is_response(message):
                    await self._deliver(message, request)
        if request["method"] == "tools/list":
            self._server.note_tools(message)
        return message

    async def _deliver(self, message: Json, request: Json | None) -> None:
        if request and messages.is_response(message):
            message["id"] = request["id"]
        if not self._ids.to_client(message, self._owner, request):
            return
        try:
            loaded = messages.load(message)
        except ValueError:
            raise InvalidResponse("the service's response is no message of MCP") from None
        if messages.is_request(message):
            self._asked.put(repr(message["id"]), True)
        loaded.metadata = ServerMessageMetadata(related_request_id=request["id"] if request else None)
        await self._writing.send(loaded)


class _Backend(McpBackend):
    """A session that the server has lost is lost here too, so the client opens another and sends its request again."""

    async def answer(self, request: Request) -> AsyncGenerator[Json, None]:
        async with contextlib.aclosing(super().answer(request)) as parts:
            async for part in parts:
                is_gone = "session" in request.body and part.get("error") == _SESSION_GONE
                yield messages.UNKNOWN_SESSION if is_gone else part


async def _check_server(service: Service) -> None:
    problems: list[str] = []
    for opening in OPENINGS:
        session = HttpSession(service)
        try:
            response = [message async for message in session.ask(opening, {})][-1]
            if "result" in response:
                return
            problems.append(f"{messages.member(response, 'error').get('message')!r:.200}")
        except ServiceError as error:
            if is_temporary(error):
                raise
            problems.append(str(error))
        finally:
            await session.close({})
    raise ValueError(f"the URL of --mcp does not answer as a Streamable HTTP server: {problems[0]}")


async def handler(service: Service, options: Options) -> Handler:
    await service.when_up(lambda: _check_server(service))
    server = RemoteServer(service, options)
    return bridge_handler(lambda: _Backend(server, server_checks_owners=True))
