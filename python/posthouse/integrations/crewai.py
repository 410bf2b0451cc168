"""CrewAI: ``add_skill`` serves a crew as a skill, and ``tools`` gives skills or channels to an agent."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Unpack, overload

from crewai.tools import BaseTool, tool

from ..agent import Agent
from ..agent_base import AgentBase
from ..blocking import BlockingAgent
from ..skytale.manager import SkytaleChannelManager
from ._crews.skills import add_skill as add_skill
from ._crews.skills import as_tool, check_version, never_cache
from ._toolkit.channel_tools import CHANNELS, FAILURES, RECEIVE, SEND, ChannelTools, explain
from ._toolkit.tool_calls import PendingTools, ToolOptions, make_tools

# CrewAI refuses a call that equals the one just before it.
AGAIN = " To look again right after a look, change `timeout`."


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


def _as_text(call: Callable[[], str]) -> str:
    """CrewAI would repeat a call that raises, and so might send a message several times."""
    try:
        return call()
    except FAILURES as error:
        return explain(error)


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

    The skill ``acme/translate`` becomes ``acme_translate``, with a hash unless both words consist of lower-case
    letters and digits. CrewAI tells the model that every field of a schema is required, and that no object allows
    further fields. The model gets only notes about binary files. A skill's question fails the tool, unless
    ``on_question`` is given. If the crew is cancelled, a tool's call goes on, unless the crew is itself served as a
    skill.

    Args:
        manager: The open agent that makes the calls. A channel manager gets three tools for its channels instead.
        *patterns: Names of skills, in which ``*`` is any text. Without any, all names match.
        **options: ``search`` (words), ``tags``, ``tenant``, ``limit``, ``allows_unverified``, the ``timeout`` of
            each call in seconds, and ``on_question``.

    Returns:
        The tools. With an ``Agent`` they are awaited.

    Raises:
        ImportError: Skills are asked for, and ``crewai`` is older than 1.15.44.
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
        return _as_text(lambda: own.send(channel, message))

    def receive(channel: str, timeout: float = 5.0) -> str:
        return _as_text(lambda: own.receive(channel, timeout))

    def channels() -> str:
        return _as_text(own.channels)

    send.__doc__ = SEND
    receive.__doc__ = RECEIVE + AGAIN
    channels.__doc__ = CHANNELS
    made = [tool("skytale_send")(send), tool("skytale_receive")(receive), tool("skytale_channels")(channels)]
    for one in made:
        one.cache_function = never_cache
    return made
