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

    The server's own errors reach the client unchanged. If the call itself fails, the client gets the JSON-RPC code
    -32603. Its ``data.posthouse`` has the ``code`` and ``remedy`` of the ``PosthouseError``, the ``call_id``, and
    the ``type`` and ``data`` of an exception in a function that wraps the handler. ``outcome`` is ``"unknown"`` if
    the request may have run.

    After a lost attempt, these requests run again as new calls, up to three times in all: lists, reads, prompts,
    completions, polling or cancelling a task, and tools with ``readOnlyHint`` or ``idempotentHint``. With the
    skill's ``attempts=1`` none does, unless the relay has dropped the call, as after a restore or after 15 s without
    the client. A restore can also repeat any other tool.

    A client stays with one worker. In revision 2026-07-28, a new connection also finds the worker that has a task,
    and a client without subscriptions uses further workers while it fills the first. Unless the skill has the tag
    ``session``, a client moves in these cases:

    - The worker drains. Open questions and tasks can finish within its grace period.
    - The worker dies, freezes or is disconnected. Requests of the first 5 s can count as lost attempts. Sessions and
      subscriptions move after 15 s, or after the ``lease`` if that is longer. Open questions and tasks are lost,
      unless the servers share their state.
    - The worker blocks its event loop, and the client has no session or subscription. A request about an open
      question or task waits until its deadline.

    A session that moves is initialized again, with its log level and resource subscriptions. The client gets a
    change notification for everything that it listens to, and a subscription to tasks ends with an error.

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

    If the lifespan fails while the worker starts, ``start`` raises its error. If it fails later, it starts again for
    the next request.

    The skill has the tag ``protocol`` with the value ``mcp``. Its description has the server's name, its
    instructions and up to 256 tools, cut to 8 KiB. The worker asks for them once at its start, for at most 5 s, and
    ``current_call()`` is None in those requests. With a ``description`` of your own, even an empty one, or with
    ``listed=False``, the server is not asked.

    A session, a task and a question belong to the ``Caller.id`` that began them, and their worker refuses other
    callers. Other workers do not know the owner, so servers that share a task store or a key for ``requestState``
    must check the caller themselves. A subscription hears only of its own worker's changes, unless the servers share
    a subscription bus.

    ``concurrency``, ``rate`` and ``max_running`` count tools, reads and lists. They do not count sessions,
    subscriptions, pings, cancellations, answers, requests about tasks, background tasks, or a tool that waits for an
    elicitation. The relay's statistics count a call as failed if its result has ``isError``, or its error has the
    code -32603 or one that the server defines.

    A worker has at most 2,048 sessions and subscriptions, and one caller gets at most three quarters of them. A client
    beyond that tries again until its deadline.

    In a wrapper without ``functools.wraps``, the skill has neither the tag nor the description, and the lifespan
    starts only with the first request. Clients have no sessions, subscriptions count against ``concurrency``, and a
    gateway's requests are refused.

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
