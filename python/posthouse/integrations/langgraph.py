"""LangGraph and LangChain: ``add_skill`` serves a graph as a skill, and ``tools`` gives it skills or channels."""

from __future__ import annotations

from typing import Any, Unpack, overload

from langchain_core.tools import BaseTool, StructuredTool, ToolException

from ..agent import Agent
from ..agent_base import AgentBase
from ..blocking import BlockingAgent
from ..skytale.manager import SkytaleChannelManager
from ._graphs.skills import add_skill as add_skill
from ._graphs.skills import check_version
from ._graphs.tools import as_tool
from ._toolkit.channel_tools import CHANNELS, RECEIVE, SEND, ChannelTools, explained
from ._toolkit.tool_calls import PendingTools, ToolOptions, make_tools


def create_manager(**options: Any) -> SkytaleChannelManager:  # noqa: ANN401 - those of the manager
    """Opens an agent for ``tools``.

    Args:
        **options: The arguments of ``SkytaleChannelManager``.

    Returns:
        The open agent.

    Raises:
        PosthouseError: A setting is invalid, or the directory is in use or belongs to another agent.
    """
    return SkytaleChannelManager(**options)


@overload
def tools(manager: Agent, *patterns: str, **options: Unpack[ToolOptions]) -> PendingTools[BaseTool]: ...
@overload
def tools(manager: BlockingAgent, *patterns: str, **options: Unpack[ToolOptions]) -> list[BaseTool]: ...
@overload
def tools(manager: SkytaleChannelManager) -> list[BaseTool]: ...
def tools(
    manager: AgentBase | SkytaleChannelManager, *patterns: str, **options: Unpack[ToolOptions]
) -> list[BaseTool] | PendingTools[BaseTool]:
    """Makes a tool of each selected skill: ``await tools(agent, "acme/*")``.

    Args:
        manager: The open agent that makes the calls. A channel manager gets three tools for its channels instead.
        *patterns: Names of skills, in which ``*`` is any text. Without any, all names match.
        **options: ``search`` (words), ``tags``, ``tenant``, ``limit``, ``allows_unverified``, the ``timeout`` of
            each call in seconds, ``on_question`` and ``attaches_files``.

    Returns:
        The tools. With an ``Agent`` they are awaited.

    Raises:
        ImportError: Skills are asked for, and ``langchain-core`` is older than 1.0.
        TypeError: An option is unknown, or is given with a channel manager.
        ValueError: Without ``search``, more than ``limit`` skills match.
        PosthouseError: The catalogue cannot be read.
    """
    if isinstance(manager, AgentBase):
        check_version()
        return make_tools(manager, patterns, options, as_tool)
    if patterns or options:
        raise TypeError("only a posthouse.Agent or BlockingAgent can make tools of skills")
    return _channel_tools(manager)


def _channel_tools(manager: SkytaleChannelManager) -> list[BaseTool]:
    own = ChannelTools(manager)

    def send(channel: str, message: str) -> str:
        with explained(ToolException):
            return own.send(channel, message)

    def receive(channel: str, timeout: float = 5.0) -> str:
        with explained(ToolException):
            return own.receive(channel, timeout)

    async def receive_async(channel: str, timeout: float = 5.0) -> str:
        # Not in a thread: a run that is cancelled must take no message along.
        with explained(ToolException):
            return await own.receive_async(channel, timeout)

    def channels() -> str:
        with explained(ToolException):
            return own.channels()

    # A failure becomes a tool message with the status "error", and the run goes on.
    handled = {"handle_tool_error": True, "handle_validation_error": lambda error: f"Error: {error}"}
    return [
        StructuredTool.from_function(send, name="skytale_send", description=SEND, **handled),
        StructuredTool.from_function(receive, receive_async, name="skytale_receive", description=RECEIVE, **handled),
        StructuredTool.from_function(channels, name="skytale_channels", description=CHANNELS, **handled),
    ]
