"""An MCP server whose tools are skills, the catalogue and encrypted channels.

POSTHOUSE_CREDENTIAL_FILE=my-agent.credential posthouse-mcp --tools catalogue
POSTHOUSE_IDENTITY=my-agent python -m posthouse.integrations.mcp
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import os
import signal
import threading
from collections.abc import Awaitable, Callable
from typing import ParamSpec

from .. import _arguments
from .._agent import settings
from .._system.signals import TERMINATE
from ..agent import Agent
from ..errors import PosthouseError
from ..skytale.manager import SkytaleChannelManager
from ._assistant import loopback
from ._assistant.access import AgentAccess
from ._assistant.options import Options, command
from ._assistant.server import AssistantServer, Functions, Server, ToolError
from ._assistant.tools import SkillTools
from ._commands import agent_name
from ._toolkit.call_tools import ANSWER, CALL, WAIT, CallTools
from ._toolkit.channel_tools import CHANNELS, RECEIVE, SEND, WAIT_SECONDS, ChannelTools, explained

logger = logging.getLogger(__name__)
P = ParamSpec("P")

DEFAULT_NAME = "mcp-agent"
KEY_PACKAGE = "Make this agent's key package, in hex, for a member of a channel that adds it by hand."
ADD_MEMBER = "Add an agent by its key package; returns its Welcome, in hex."


def _in_thread(call: Callable[P, str]) -> Callable[P, Awaitable[str]]:
    """Version 1 of the server would run a blocking tool on its event loop."""

    @functools.wraps(call)
    async def run(*arguments: P.args, **named: P.kwargs) -> str:
        with explained(ToolError):
            return await asyncio.to_thread(call, *arguments, **named)

    return run


def _explaining(call: Callable[P, Awaitable[str]]) -> Callable[P, Awaitable[str]]:
    @functools.wraps(call)
    async def run(*arguments: P.args, **named: P.kwargs) -> str:
        with explained(ToolError):
            return await call(*arguments, **named)

    return run


def make_server(manager: SkytaleChannelManager) -> Server:
    """Makes the MCP server for an agent.

    Args:
        manager: The agent whose channels are used, and which calls the skills.

    Returns:
        The server, which does not run yet.
    """
    return _assemble(manager, AgentAccess(manager._core.requests), Options())


def _assemble(manager: SkytaleChannelManager | None, access: AgentAccess, options: Options) -> Server:
    functions: Functions = {}
    channels = None
    if manager and "channels" in options.groups:
        channels = ChannelTools(manager)
        functions |= _channel_functions(manager, channels)
    if "calls" in options.groups:
        calls = CallTools(AgentAccess(manager._core.requests) if manager else access, channels)
        functions |= {
            "posthouse_call": (_explaining(calls.call), CALL),
            "posthouse_wait": (_explaining(calls.wait), WAIT),
            "posthouse_answer": (_explaining(calls.answer), ANSWER),
        }
    return AssistantServer(SkillTools.of(access, options), functions)


def _channel_functions(manager: SkytaleChannelManager, own: ChannelTools) -> Functions:
    def create(channel: str) -> str:
        manager.create(channel, WAIT_SECONDS)
        return f"Channel {channel} created"

    def invite(channel: str, max_uses: int = 1) -> str:
        return manager.invite(channel, max_uses, timeout=WAIT_SECONDS)

    def join(channel: str, token: str) -> str:
        manager.join_with_token(channel, token)
        return f"Joined channel {channel}"

    def key_package() -> str:
        return manager.key_package().hex()

    def add_member(channel: str, key_package_hex: str) -> str:
        return manager.add_member(channel, bytes.fromhex(key_package_hex), WAIT_SECONDS).hex()

    def join_channel(channel: str, welcome_hex: str) -> str:
        manager.join(channel, bytes.fromhex(welcome_hex), WAIT_SECONDS)
        return f"Joined channel {channel}"

    async def receive(channel: str, timeout: float = 5.0) -> str:
        # Not in a thread: a call that the host cancels must take no message along.
        with explained(ToolError):
            return await own.receive_async(channel, timeout)

    return {
        "skytale_create_channel": (
            _in_thread(create),
            "Open an encrypted channel of your own (org/namespace/service).",
        ),
        "skytale_invite": (_in_thread(invite), "Make a token that lets other agents join a channel."),
        "skytale_join_with_token": (_in_thread(join), "Join a channel with a token."),
        "skytale_key_package": (_in_thread(key_package), KEY_PACKAGE),
        "skytale_add_member": (_in_thread(add_member), ADD_MEMBER),
        "skytale_join_channel": (_in_thread(join_channel), "Join a channel with a Welcome in hex."),
        "skytale_send": (_in_thread(own.send), SEND),
        "skytale_receive": (receive, RECEIVE),
        "skytale_channels": (_in_thread(own.channels), CHANNELS),
    }


def _close_at_sigterm(manager: SkytaleChannelManager | None) -> None:
    """Hosts end their servers by SIGTERM. Without a close the last messages would come again in the next session."""

    def close() -> None:
        with contextlib.suppress(PosthouseError):
            if manager:
                manager.close()
        # The server's thread that reads standard input would keep the process.
        os._exit(0)

    signal.signal(TERMINATE, lambda *_: threading.Thread(target=close, name="posthouse close").start())


def _make_manager() -> SkytaleChannelManager:
    """Reads the addresses and the key as ``Agent`` does, so ``POSTHOUSE_*`` goes before ``SKYTALE_*``."""
    key = _arguments.setting(None, *settings.API_KEY_VARIABLES)
    url = _arguments.setting(None, "POSTHOUSE_URL")
    return SkytaleChannelManager(agent_name(DEFAULT_NAME), api_key=key, api_url=url and settings.AgentUrl(url))


def _open_manager(options: Options) -> SkytaleChannelManager | None:
    """None if no tool requires the agent's directory, or if the server of another assistant holds it."""
    if not {"calls", "channels"} & set(options.groups):
        return None
    # A server that would be left without tools fails with the agent's error.
    has_only_channels = set(options.groups) == {"channels"}
    try:
        manager = _make_manager()
    except PosthouseError as error:
        if error.reason != "directory_in_use" or has_only_channels:
            raise
        logger.warning("this server has no tools for channels: %s", error)
        return None
    # Invitations of earlier sessions are answered only while their channels are open.
    for name in manager.list_channels():
        try:
            manager.open(name)
        except PosthouseError as error:
            logger.warning("cannot open %s: %s", name, error)
    return manager


async def _serve(manager: SkytaleChannelManager | None, options: Options) -> None:
    async with contextlib.AsyncExitStack() as cleanup:
        if manager and manager._core.settings.credential:
            access = AgentAccess(manager._core.requests)
        else:
            # Handles must work in every process. A manager's skill secret is in its locked database, whereas the
            # replicas of an Agent share theirs. This Agent is a further instance with its own key and pins, so workers
            # that verify their callers require a credential.
            agent = Agent(agent_name(DEFAULT_NAME))
            cleanup.push_async_callback(agent.close, 0)
            access = AgentAccess(agent)
        server = _assemble(manager, access, options)
        if manager is None:
            # Later, the agent could take the directory of another server that is just restarting.
            cleanup.callback(asyncio.create_task(access.open_early()).cancel)
        if options.http_port is None:
            await server.run_stdio_async()
        else:
            await loopback.serve(server.streamable_http_app(), options.http_port, options.token_file)


def _run(options: Options) -> None:
    with _open_manager(options) or contextlib.nullcontext() as manager:
        if threading.current_thread() is threading.main_thread():
            _close_at_sigterm(manager)
        asyncio.run(_serve(manager, options))


def main() -> None:
    """Runs the server over stdio, with the default tools. It does not read the command line."""
    _run(Options())


if __name__ == "__main__":
    command()
