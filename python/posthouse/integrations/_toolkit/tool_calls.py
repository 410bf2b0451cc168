"""Runs a framework's tool calls as calls of skills, from any thread or event loop."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import logging
import threading
from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Any, TypeAlias, TypedDict, TypeVar

from ... import _arguments
from ..._backend import frames, library
from ..._calls.calls import CallOptions, Calls
from ..._calls.payload import Reader
from ..._calls.port import Exchange
from ..._calls.request_check import RequestCheck
from ..._calls.threads import in_loop, run_blocking
from ..._system.threads import result_of
from ...agent_base import AgentBase
from ...blocking import BlockingAgent
from ...errors import PosthouseError
from ...question import QuestionHandler
from .results import Shown, is_picture
from .sessions import ToolSessions
from .skill_tools import Selection, SkillTool, error_text, select_tools
from .tool_jobs import Place, ToolCallError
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

    The list of tools is a snapshot, and includes skills that have no worker at the moment. The tools work for as
    long as their agent is open. A skill with the tag ``session`` is called in a session, which all runs of that
    agent share.

    A name with special characters, or with more than 64 characters, is shortened and ends in a hash. A tool has the
    skill's input schema if that describes an object, and otherwise the one argument ``input``. The same applies,
    with a warning, to a schema that expands to more than 50,000 values or 96 levels, or whose ``$ref`` points to an
    anchor or into a definition. Up to 8 KiB of such a schema appear in the tool's description.

    The model gets text as it is, and other values as JSON, truncated after 65,536 characters. A streamed result is
    the list of its parts. With the tag ``stream=text``, it is the value of a last part ``{"result": ...}``, or else
    the joined text. After a failure, the model reads the code, the cause, the data of a ``HandlerError``, and
    whether the outcome is unknown.

    OpenAI's Chat Completions API defines only text for a tool's result. Pydantic AI moves files into a user's
    message, the OpenAI Agents SDK drops them, and LangChain sends them as they are. If your provider refuses them,
    use the Responses API or set ``attaches_files`` to False.

    A skill's question cannot reach a served agent's caller from a chain, or from an inner agent that runs inside a
    tool, except for a subgraph of LangGraph. Tools of another agent object than the serving one make no children.
    Their jobs stay until the deadline if the call is cancelled while it waits for an answer or has no worker.

    Attributes:
        search: Words to search the catalogue for.
        tags: Tags that a skill must have.
        tenant: The tenant that a skill must belong to.
        limit: The largest number of tools. Default: the best 10 with ``search``, else 128.
        allows_unverified: Whether unverified skills of tenants that are not named become tools too.
        timeout: The deadline of each call, in seconds. Default: 300. The time that a served agent's caller takes to
            answer a skill's question does not count.
        on_question: A function that answers the skills' questions. Without it, a served agent asks its own caller,
            and in any other agent the tool fails.
        attaches_files: Whether the model gets the pictures and PDFs of a result, beside a note. Default: True.
    """

    search: str
    tags: Mapping[str, str]
    tenant: str
    limit: int
    allows_unverified: bool
    timeout: float | None
    on_question: QuestionHandler | None
    attaches_files: bool


class ToolCaller:
    """Calls one skill. It holds nothing of a run, so concurrent runs can share it."""

    def __init__(self, agent: AgentBase, tool: SkillTool, options: ToolOptions) -> None:
        self.tool = tool
        self.timeout = options.get("timeout", TOOL_SECONDS)
        self.on_question = options.get("on_question")
        self.sessions = ToolSessions.of(agent._calls)
        self._attaches_files = options.get("attaches_files", True)
        self._calls = agent._calls
        self._loop = self._calls.port.loop

    async def call(self, arguments: object, place: Place | None = None) -> Shown:
        """Raises ``ToolCallError``, and with a place also ``RunPaused``. Cancelling the task cancels the call."""
        self._check_open()
        if place and place.jobs.run.can_save:
            return await in_loop(place.jobs.run.loop, place.jobs.call(self, arguments, place))
        return await self.send(arguments, CallOptions(self.timeout, on_question=self.on_question), self.sessions)

    def call_blocking(self, arguments: object, place: Place | None = None) -> Shown:
        """The same for a thread."""
        self._check_open()
        if asyncio._get_running_loop() is self._loop:
            raise RuntimeError(_BLOCKED)
        # A blocking run often starts in the agent's event loop, and calls its tools from a pool of threads.
        has_turn = threading.Event()
        self._loop.call_soon_threadsafe(has_turn.set)
        if not has_turn.wait(BLOCKED_SECONDS):
            raise RuntimeError(_BLOCKED)
        outcome = asyncio.run_coroutine_threadsafe(self.call(arguments, place), self._loop)
        try:
            return result_of(outcome)
        finally:
            outcome.cancel()

    def belongs_to(self, calls: Calls) -> bool:
        return self._calls is calls

    def _check_open(self) -> None:
        library.check_fork()
        if self._calls.port.is_closed or not self._loop.is_running():
            raise RuntimeError(f"the tool {self.tool.name} is used after its agent or its event loop has stopped")

    async def send(
        self, arguments: object, options: CallOptions, sessions: ToolSessions, follows: bool = False
    ) -> Shown:
        """Makes the call, or with ``follows`` only reads the job that has the options' key."""

        async def attempt(options: CallOptions, note: Callable[[str | None], None]) -> Shown:
            async with contextlib.AsyncExitStack() as stack:
                if follows:
                    exchange = stack.enter_context(await self._follow(options))
                else:
                    call = self._calls.collecting(self.tool.skill, self.tool.request(arguments), options)
                    exchange = await stack.enter_async_context(call)
                stack.callback(lambda: note(exchange.worker))
                return await self._read(exchange)

        try:
            shown = await in_loop(self._loop, sessions.run(self.tool.skill, options, attempt))
        except (PosthouseError, TypeError, ValueError) as error:
            is_lost = follows and getattr(error, "code", "") == "not_found"
            cause = PosthouseError("the relay no longer has the call", "call_lost") if is_lost else error
            raise ToolCallError(error_text(cause)) from error
        files = [one for one in shown.files if is_picture(one) or one.media_type == "application/pdf"]
        return Shown(shown.text, files if self._attaches_files else [])

    async def _follow(self, options: CallOptions) -> Exchange:
        skill = self.tool.skill.name
        key = options.key or ""
        return await self._calls.follow(
            frames.MODE_COLLECT, skill, key, options.wait, on_question=options.on_question, parent=options.parent
        )

    async def cancel(self, key: str, wait: float) -> None:
        self._check_open()
        await in_loop(self._loop, self._calls.cancel(self.tool.skill.name, key, wait))

    async def _read(self, exchange: Exchange) -> Shown:
        reader = Reader(exchange, RESULT_BYTES)
        try:
            await reader.gather()
        except PosthouseError as error:
            if error.code != "too_large" or exchange.error:
                raise
            text = f"the skill has run, but its result has more than {RESULT_BYTES >> 20} MiB"
            raise PosthouseError(text, "too_large") from None
        try:
            return self.tool.show(reader.value())
        except (ValueError, RecursionError):
            raise PosthouseError("the skill has run, but its result is malformed", "invalid_result") from None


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
    if options.get("on_question") is not None and not callable(options["on_question"]):
        raise TypeError("on_question must be a function of the question")
    _arguments.interval(options.get("timeout", TOOL_SECONDS), "timeout")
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
        return [convert(ToolCaller(agent, _usable(one), options)) for one in found]

    return run_blocking(tools()) if isinstance(agent, BlockingAgent) else tools()
