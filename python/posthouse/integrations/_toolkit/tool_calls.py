"""Runs a framework's tool calls as calls of skills, from any thread or event loop."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import logging
import threading
from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Any, TypeAlias, TypedDict, TypeVar

from ... import _arguments
from ..._backend import library
from ..._calls.calls import CallOptions
from ..._calls.payload import Reader
from ..._calls.port import Exchange
from ..._calls.request_check import RequestCheck
from ..._calls.threads import run_blocking
from ..._system.threads import result_of
from ...agent_base import AgentBase
from ...blocking import BlockingAgent
from ...errors import PosthouseError
from .skill_tools import Selection, SkillTool, error_text, result_text, select_tools
from .tool_schemas import WRAPPER, check_expansion

logger = logging.getLogger("posthouse")

Tool = TypeVar("Tool")
PendingTools: TypeAlias = Coroutine[Any, Any, list[Tool]]

# A skill that runs a model needs longer than the usual deadline of a call.
TOOL_SECONDS = 300.0
# The largest result that is read into memory.
RESULT_BYTES = 16 << 20
# The longest schema that is quoted in a description.
QUOTED_SCHEMA_CHARACTERS = 8 << 10
# An event loop that runs nothing for so long is taken to be waiting for the tool itself.
BLOCKED_SECONDS = 20.0
_BLOCKED = "the agent's event loop is blocked: use the framework's async methods, or a posthouse.BlockingAgent"


class ToolOptions(TypedDict, total=False):
    """The keyword arguments of each adapter's ``tools``.

    Attributes:
        search: Words to search the catalogue for.
        tags: Tags that a skill must have.
        tenant: The tenant that a skill must belong to.
        limit: The largest number of tools. Default: the best 10 with ``search``, else 128.
        allows_unverified: Whether unverified skills of tenants that are not named become tools too.
        timeout: The deadline of each call, in seconds. Default: 300.
    """

    search: str
    tags: Mapping[str, str]
    tenant: str
    limit: int
    allows_unverified: bool
    timeout: float | None


class ToolCallError(Exception):
    """A tool's call has failed. The text is for the model."""


class ToolCaller:
    """Calls one skill. It holds nothing of a run, so concurrent runs can share it."""

    def __init__(self, agent: AgentBase, tool: SkillTool, timeout: float | None) -> None:
        self.tool = tool
        self._calls = agent._calls
        self._loop = self._calls.port.loop
        self._timeout = timeout

    async def call(self, arguments: object) -> str:
        """The result as text. Raises ``ToolCallError``. Cancelling the task cancels the call."""
        self._check_open()
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(self._call(arguments), self._loop))

    def call_blocking(self, arguments: object) -> str:
        """The same for a thread."""
        self._check_open()
        if asyncio._get_running_loop() is self._loop:
            raise RuntimeError(_BLOCKED)
        # A blocking run often starts in the agent's event loop, and calls its tools from a pool of threads.
        has_turn = threading.Event()
        self._loop.call_soon_threadsafe(has_turn.set)
        if not has_turn.wait(BLOCKED_SECONDS):
            raise RuntimeError(_BLOCKED)
        outcome = asyncio.run_coroutine_threadsafe(self._call(arguments), self._loop)
        try:
            return result_of(outcome)
        finally:
            outcome.cancel()

    def _check_open(self) -> None:
        library.check_fork()
        if self._calls.port.is_closed or not self._loop.is_running():
            raise RuntimeError(f"the tool {self.tool.name} is used after its agent or its event loop has stopped")

    async def _call(self, arguments: object) -> str:
        try:
            request = self.tool.request(arguments)
            async with self._calls.collecting(self.tool.skill, request, CallOptions(self._timeout)) as exchange:
                return await self._read(exchange)
        except (PosthouseError, TypeError, ValueError) as error:
            raise ToolCallError(error_text(error)) from error

    async def _read(self, exchange: Exchange) -> str:
        try:
            return result_text(self.tool.collect(await Reader(exchange, RESULT_BYTES).whole()))
        except (ValueError, RecursionError):
            raise PosthouseError("the skill has run, but its result is malformed", "invalid_result") from None
        except PosthouseError as error:
            if error.code != "too_large" or exchange.error:
                raise
            text = f"the skill has run, but its result has more than {RESULT_BYTES >> 20} MiB"
            raise PosthouseError(text, "too_large") from None


def _usable(tool: SkillTool) -> SkillTool:
    """One schema that a framework cannot read would fail every run, also those that use only other tools."""
    if tool.skill.input_schema is None:
        return tool
    schema = json.dumps(tool.skill.input_schema)
    try:
        RequestCheck(schema, None)
        check_expansion(tool.parameters)
    except ValueError as error:
        logger.warning("the schema of the skill %s cannot be its tool's parameters: %s", tool.skill.name, error)
        quoted = f"\nThe JSON Schema of `{WRAPPER}`: {schema}" if len(schema) <= QUOTED_SCHEMA_CHARACTERS else ""
        return SkillTool.of(dataclasses.replace(tool.skill, input_schema=None, description=tool.description + quoted))
    return tool


def make_tools(
    agent: AgentBase, patterns: Sequence[str], options: ToolOptions, convert: Callable[[ToolCaller], Tool]
) -> list[Tool] | PendingTools[Tool]:
    """A framework's tools for a ``BlockingAgent``, or a coroutine that returns them for an ``Agent``."""
    if not isinstance(agent, AgentBase):
        raise TypeError(f"the first argument must be a posthouse.Agent or BlockingAgent, not {type(agent)}")
    if unknown := options.keys() - ToolOptions.__annotations__.keys():
        raise TypeError(f"tools() has no argument {min(unknown)!r}; it has {', '.join(ToolOptions.__annotations__)}")
    if not isinstance(options.get("allows_unverified", False), bool):
        raise TypeError("allows_unverified must be True or False; to admit one tenant, name it in a pattern")
    timeout = options.get("timeout", TOOL_SECONDS)
    _arguments.interval(timeout, "timeout")
    selection = Selection(
        patterns=[_arguments.word(one, "a pattern") for one in patterns],
        words=options.get("search", ""),
        tags=options.get("tags"),
        tenant=options.get("tenant"),
        limit=options.get("limit"),
        allows_unverified=options.get("allows_unverified", False),
    )

    async def tools() -> list[Tool]:
        if not (found := await select_tools(agent._core.requests, selection)):
            text = "the model gets no tools: no skill of this, a named or a verified tenant matches %s"
            logger.warning(text, ", ".join(patterns) or "the search")
        return [convert(ToolCaller(agent, _usable(one), timeout)) for one in found]

    return run_blocking(tools()) if isinstance(agent, BlockingAgent) else tools()
