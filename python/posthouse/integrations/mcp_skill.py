"""MCP over a skill: a transport for ``mcp.Client`` or ``ClientSession``, and a handler for an MCP server.

A client's session, questions and tasks return to the worker that has them. After a lost attempt, only reads and
idempotent tools run again."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import anyio

from .. import _arguments
from ..agent import Agent
from ..call import Call, Handler
from ..errors import CallError
from ._bridge.link import Link
from ._bridge.server import bridge_handler
from ._bridge.wire import Json as Json
from ._mcp_bridge import backend as mcp_backend
from ._mcp_bridge import messages as mcp_messages
from ._mcp_bridge.forwarder import Forwarder
from ._mcp_bridge.messages import INTERNAL_ERROR as INTERNAL_ERROR
from ._mcp_bridge.messages import METHOD_NOT_FOUND as METHOD_NOT_FOUND


@contextlib.asynccontextmanager
async def connect(agent: Agent, skill: str, timeout: float | None = 300.0) -> AsyncIterator[tuple[Any, Any]]:
    """``async with mcp.Client(connect(agent, "acme/tools")) as client``.

    Args:
        agent: The open agent that makes the calls.
        skill: The skill's name: ``tenant/skill``, or ``skill`` in the agent's own tenant.
        timeout: The deadline of each request, in seconds. A session or a subscription has so long to start, and then
            has no deadline.

    Yields:
        The streams for reading and for writing.

    Raises:
        TypeError: The timeout is not a number.
    """
    seconds = _arguments.seconds(timeout)
    to_client, reading = anyio.create_memory_object_stream[Any](0)
    writing, from_client = anyio.create_memory_object_stream[Any](0)

    async def deliver(message: Json) -> None:
        try:
            loaded = mcp_messages.load(message)
        except ValueError:
            raise CallError(f"the answer of the skill {skill} is no message of MCP", "invalid_result") from None
        with contextlib.suppress(anyio.BrokenResourceError):
            await to_client.send(loaded)

    async def forward() -> None:
        async for message in from_client:
            forwarder.receive(mcp_messages.dump(message))

    forwarder = Forwarder(Link(agent, skill), seconds, deliver)
    forwarder.spawn(forward())
    with to_client, reading, writing, from_client:
        try:
            yield reading, writing
        finally:
            with anyio.CancelScope(shield=True):
                await forwarder.close()


def handler(server: Any) -> Handler:  # noqa: ANN401 - an MCPServer, a FastMCP or a low-level Server
    """``agent.skill("tools")(handler(server))``. The server's lifespan starts and ends with the worker.

    Args:
        server: An ``MCPServer``, a ``FastMCP`` or a low-level ``Server``.

    Returns:
        The handler for ``Agent.skill``. A function that wraps it needs ``functools.wraps``.

    Raises:
        TypeError: The argument is no such server.
    """
    core = getattr(server, "_lowlevel_server", None) or getattr(server, "_mcp_server", server)
    if not all(hasattr(core, name) for name in ("run", "create_initialization_options")):
        raise TypeError(f"server must be an MCPServer, a FastMCP or a low-level Server, not {type(server).__name__}")
    return bridge_handler(lambda: mcp_backend.McpBackend(core))


def current_call() -> Call | None:
    """Tells a tool, a resource or a prompt who is asking: ``current_call().caller``.

    Returns:
        The call that has brought the running MCP request, or None if that has come over another transport.
    """
    return mcp_backend.current_call.get(None)
