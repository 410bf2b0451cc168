"""Runs a server of the MCP SDK, 1 or 2: one lifespan, and any number of connections within it."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import copy
import itertools
import logging
import types
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Any, NamedTuple, Self

import anyio
from anyio.abc import ObjectReceiveStream, ObjectSendStream
from mcp.shared.message import SessionMessage

from .._bridge.tables import Recent
from .._bridge.wire import Json, OutcomeUnknown, state_name
from . import messages

logger = logging.getLogger("posthouse")

# The SDK's low-level `Server`.
Server = Any
# Messages by which a server may be ahead of one reader. Then it waits.
_BUFFERED_MESSAGES = 16
# Cancellations that a session remembers.
_CANCELLATIONS = 256


class Lifespan:
    """Holds a server's lifespan open in a task of its own, as anyio's scopes must end in the task that began them."""

    def __init__(self, server: Server) -> None:
        # A shallow copy, whose `run` finds the lifespan open. The user's server is left as it is.
        self.server = server
        # The context variables that the lifespan has set.
        self.context = contextvars.Context()
        self.connections: set[Connection] = set()
        self._opened: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._closing = asyncio.Event()
        self.task = asyncio.create_task(self._hold(server))

    async def wait_until_open(self) -> None:
        if not self._opened.done():
            await asyncio.wait([self._opened, self.task], return_when=asyncio.FIRST_COMPLETED)
        if not self._opened.done():
            self.task.result()

    async def close(self) -> None:
        self._closing.set()
        if not self._opened.done():
            self.task.cancel()
        await asyncio.gather(self.task, return_exceptions=True)

    async def _hold(self, server: Server) -> None:
        before = contextvars.copy_context()
        try:
            async with (
                getattr(server, "lifespan", contextlib.nullcontext)(server) as state,
                contextlib.AsyncExitStack() as stack,
            ):
                self.server = copy.copy(server)
                self.server.lifespan = lambda _: contextlib.nullcontext(state)
                await self._share_task_support(stack)
                for variable, value in contextvars.copy_context().items():
                    if variable not in before or before[variable] is not value:
                        self.context.run(variable.set, value)
                self._opened.set_result(None)
                try:
                    await self._closing.wait()
                finally:
                    for connection in self.connections:
                        connection.close()
                if self.connections:
                    await asyncio.wait([connection.task for connection in self.connections])
        except Exception:
            if not self._opened.done():
                raise
            logger.exception("the lifespan of the MCP server %s has failed", server.name)

    async def _share_task_support(self, stack: contextlib.AsyncExitStack) -> None:
        """In version 1, the end of any connection would close the one task group that runs all MCP tasks."""
        handlers = getattr(self.server, "_experimental_handlers", None)
        if handlers and handlers.task_support:
            support = copy.copy(handlers.task_support)
            await stack.enter_async_context(support.run())
            support.run = contextlib.nullcontext
            self.server._experimental_handlers = types.SimpleNamespace(
                task_support=support, update_capabilities=handlers.update_capabilities
            )


class _Input(ObjectReceiveStream[SessionMessage]):  # type: ignore[misc]
    """Version 2 runs a message's handler in the stream's ``last_context``."""

    def __init__(self) -> None:
        self.queue: asyncio.Queue[tuple[SessionMessage, contextvars.Context]] = asyncio.Queue()
        self.last_context: contextvars.Context | None = None

    async def receive(self) -> SessionMessage:
        message, self.last_context = await self.queue.get()
        return message

    async def aclose(self) -> None:
        """The connection ends with its task."""


class _Output(ObjectSendStream[SessionMessage]):  # type: ignore[misc]
    """Delivers in the sender's task, so a slow reader holds up only its own request."""

    def __init__(self, deliver: Callable[[SessionMessage], Awaitable[None]]) -> None:
        self._deliver = deliver

    async def send(self, item: SessionMessage) -> None:
        await self._deliver(item)

    async def aclose(self) -> None:
        """The connection ends with its task."""


class _Running(NamedTuple):
    request: Json
    outlet: Any
    context: contextvars.Context


class Connection:
    """One run of the server. Only in a session can the server ask its client, or notify it between requests."""

    def __init__(self, lifespan: Lifespan, *, is_session: bool = False) -> None:
        self._lifespan = lifespan
        self._is_session = is_session
        self._is_closing = False
        self._input = _Input()
        # By the text of the id that the server sees.
        self._running: dict[str, _Running] = {}
        self._numbers = itertools.count(1)
        # The client's ids of cancelled requests. A cancellation can overtake a request that waits for a slot.
        self._cancelled: Recent[bool] = Recent(_CANCELLATIONS)
        # The ids of the server's requests that wait for this client's response.
        self._asked: Recent[bool] = Recent()
        # A session's messages that belong to no running request.
        self._outlet, self.unrelated = anyio.create_memory_object_stream[Json](_BUFFERED_MESSAGES)
        self.task = asyncio.create_task(self._run(), context=self._context())
        self.task.add_done_callback(self._end)
        lifespan.connections.add(self)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.unrelated.close()
        self.close()
        await asyncio.wait([self.task])

    def close(self) -> None:
        if not self._is_closing:
            self._is_closing = True
            self.task.cancel()

    def tell(self, message: Json) -> None:
        self._input.queue.put_nowait((messages.load(message), self._context()))

    def respond(self, response: Json) -> None:
        """Drops a response that this client was not asked for. In version 1, any session could answer any task."""
        if self._asked.get(name := str(response.get("id"))):
            self.tell(response)
            self._asked.pop(name)

    def cancel(self, request_id: object) -> None:
        """Cancels a request by the client's id, for a client that cannot cancel the request's call."""
        self._cancelled.put(state_name("request", repr(request_id)), True)
        for running in self._running.values():
            if running.request["id"] == request_id:
                running.outlet.close()

    def _take_cancellation(self, request: Json) -> Json | None:
        if self._cancelled.pop(state_name("request", repr(request["id"]))):
            return messages.error(request, messages.REQUEST_CANCELLED, "the client has cancelled the request")
        return None

    async def ask(self, request: Json) -> AsyncGenerator[Json, None]:
        """Yields the request's messages, of which the last is its response. Closing it early cancels the request."""
        if cancellation := self._take_cancellation(request):
            yield cancellation
            return
        # A late response to a cancelled request must not be taken for that of its repetition.
        number = next(self._numbers) if self._is_session else request["id"]
        self.tell({**request, "id": number})
        outlet, inlet = anyio.create_memory_object_stream[Json](_BUFFERED_MESSAGES)
        self._running[str(number)] = _Running(request, outlet, self._context())
        if self.task.done():
            outlet.close()
        try:
            async for message in inlet:
                if messages.is_response(message):
                    yield {**message, "id": request["id"]}
                    return
                yield message
            stopped = OutcomeUnknown("the MCP server has stopped without an answer")
            yield self._take_cancellation(request) or messages.failure(request, stopped)
        finally:
            outlet.close()
            inlet.close()
            if self._running.pop(str(number), None) and self._is_session:
                self.tell(messages.notification(messages.CANCELLED, requestId=number))

    async def response_to(self, request: Json) -> Json:
        return [message async for message in self.ask(request)][-1]

    async def greet(self, greeting: Json) -> Json:
        response = await self.response_to(greeting)
        if "result" in response:
            self.tell(messages.notification(messages.INITIALIZED))
        return response

    def _context(self) -> contextvars.Context:
        context = contextvars.copy_context()
        for variable, value in self._lifespan.context.items():
            context.run(variable.set, value)
        return context

    async def _run(self) -> None:
        server = self._lifespan.server
        if handle := getattr(server, "_handle_message", None):
            # Version 1 would run a handler in the connection's context, without its own call's lease and trace.
            async def handle_in_context(message: object, *more: object) -> None:
                if running := self._running.get(str(getattr(message, "request_id", None))):
                    for variable, value in running.context.items():
                        variable.set(value)
                await handle(message, *more)

            server = copy.copy(server)
            server._handle_message = handle_in_context
        await server.run(self._input, _Output(self._deliver), server.create_initialization_options())

    def _end(self, task: asyncio.Task[None]) -> None:
        self._lifespan.connections.discard(self)
        self._outlet.close()
        for running in self._running.values():
            running.outlet.close()
        if not task.cancelled() and (error := task.exception()):
            logger.error("a connection of an MCP server has failed", exc_info=error)

    async def _deliver(self, sent: SessionMessage) -> None:
        # Version 2 answers cancelled requests with an error that does not say that they may have taken effect.
        if self._is_closing:
            return
        message = messages.dump(sent)
        if messages.is_request(message) and not self._is_session:
            text = "this client has no session, so the server cannot send it requests"
            return self.tell(messages.error(message, messages.METHOD_NOT_FOUND, text))
        if messages.is_request(message):
            self._asked.put(str(message["id"]), True)
        with contextlib.suppress(anyio.BrokenResourceError, anyio.ClosedResourceError):
            if messages.is_response(message):
                if running := self._running.pop(str(message.get("id")), None):
                    with running.outlet:
                        await running.outlet.send(message)
            elif running := self._related(message, getattr(sent.metadata, "related_request_id", None)):
                await running.outlet.send(message)
            elif self._is_session:
                await self._outlet.send(message)

    def _related(self, message: Json, related_id: object) -> _Running | None:
        """Progress and log messages travel with a request even if they name none, to arrive before its response."""
        if related_id is not None:
            return self._running.get(str(related_id))
        token = messages.member(message, "params").get("progressToken")
        for running in reversed(self._running.values()):
            if not self._is_session or message["method"] == "notifications/message":
                return running
            if token is not None and token == messages.member(running.request, "params", "_meta").get("progressToken"):
                return running
        return None
