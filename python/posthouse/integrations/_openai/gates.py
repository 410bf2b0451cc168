"""Makes a run pause before its tools, as the SDK hands out a run's state only at a pause for approvals."""

from __future__ import annotations

import copy
import dataclasses
import functools
import inspect
import json
import weakref
from collections.abc import Awaitable, Callable
from typing import Any

import agents
from agents.tool_context import ToolContext

from ..._calls.payload import Value
from .._toolkit.tool_calls import ToolCaller
from .._toolkit.tool_jobs import Place, ToolCallError
from .contents import tool_output


@dataclasses.dataclass(frozen=True)
class SkillInvoker:
    """The function of a tool that calls a skill."""

    caller: ToolCaller
    # Gets the tool call's id.
    place_of: Callable[[str], Place] | None = None

    async def __call__(self, context: ToolContext[Any], arguments: str) -> Value:
        place = self.place_of(context.tool_call_id) if self.place_of else None
        # An exception would end the run. The SDK's own tools also report errors as their output.
        try:
            return tool_output(await self.caller.call(json.loads(arguments.strip() or "{}"), place))
        except json.JSONDecodeError as error:
            return f"Error: the arguments are not JSON: {error}."
        except ToolCallError as error:
            return str(error)


def arguments_of(item: agents.ToolApprovalItem) -> Value:
    if item.arguments is None:
        # A shell command or a patch has other fields.
        return item.raw_item
    try:
        return json.loads(item.arguments or "{}", parse_constant=str)
    except ValueError:
        return item.arguments


class Gates:
    """Copies of one run's agents, whose function tools all need approval."""

    def __init__(self, place_of: Callable[[str], Place], verdicts: dict[str, bool]) -> None:
        self._place_of = place_of
        # By the id of each call of the present response: what its tool's function `needs_approval` has returned.
        self._verdicts = verdicts
        # By the id of each agent its copy, and by the id of each copied agent or tool its original.
        self._gated: dict[int, agents.Agent[Any]] = {}
        self._originals: dict[int, Value] = {}
        # The SDK calls the start hooks after each pause, also for an agent that has started in this attempt.
        self.is_continuing = False

    def copy_of(self, agent: agents.Agent[Any]) -> agents.Agent[Any]:
        if id(agent) in self._gated:
            return self._gated[id(agent)]
        # A pause would close the run's computer.
        if not (agent.tools or agent.handoffs) or any(isinstance(one, agents.ComputerTool) for one in agent.tools):
            return agent
        gated = self._gated[id(agent)] = copy.copy(agent)
        self._originals[id(gated)] = agent
        gated.tools = [self._tool(one) if _is_gated(one) else one for one in agent.tools]
        gated.handoffs = [self._handoff(one) for one in agent.handoffs]
        gated.hooks = agent.hooks and self.relay(agents.AgentHooks(), agent.hooks)
        return gated

    def relay(self, blank: Value, own: Value, before_request: Callable[[], Awaitable[None]] | None = None) -> Value:
        """Makes the hooks ``blank`` call the program's own, which see neither the copies nor their pauses."""

        async def call(name: str, *values: Value, **named: Value) -> None:
            if name == "on_llm_start" and before_request:
                await before_request()
            if name in ("on_handoff", "on_llm_start"):
                self.is_continuing = False
            if not (self.is_continuing and name in ("on_agent_start", "on_start")):
                named = {key: self._original_of(one) for key, one in named.items()}
                await getattr(own, name)(*map(self._original_of, values), **named)

        for name in dir(blank):
            if name.startswith("on_"):
                setattr(blank, name, functools.partial(call, name))
        return blank

    def _original_of(self, value: Value) -> Value:
        return self._originals.get(id(value), value)

    def _tool(self, tool: agents.FunctionTool) -> agents.FunctionTool:
        gated = copy.copy(tool)
        self._originals[id(gated)] = tool
        rule = tool.needs_approval
        gated.needs_approval = functools.partial(self._record_verdict, rule) if callable(rule) else True
        if _is_skill(tool):
            gated.on_invoke_tool = SkillInvoker(tool.on_invoke_tool.caller, self._place_of)
        return gated

    async def _record_verdict(
        self, rule: Callable[..., Value], context: agents.RunContextWrapper[Any], arguments: Value, call_id: str
    ) -> bool:
        """The SDK asks again whenever it resumes with this call undecided. Only the first verdict counts."""
        if call_id not in self._verdicts:
            verdict = rule(context, arguments, call_id)
            self._verdicts[call_id] = bool(await verdict if inspect.isawaitable(verdict) else verdict)
        return True

    def _handoff(self, handoff: Value) -> Value:
        if isinstance(handoff, agents.Agent):
            return self.copy_of(handoff)
        # The SDK finds the agents of a saved state through this reference.
        reference = getattr(handoff, "_agent_ref", None)
        if not (reference and reference()):
            return handoff

        async def invoke(context: agents.RunContextWrapper[Any], arguments: str) -> agents.Agent[Any]:
            return self.copy_of(await handoff.on_invoke_handoff(context, arguments))

        gated = copy.copy(handoff)
        gated.on_invoke_handoff = invoke
        gated._agent_ref = weakref.ref(self.copy_of(reference()))
        return gated

    def _tools_of(self, item: agents.ToolApprovalItem) -> list[agents.FunctionTool]:
        """The original tools that the item can stand for. An MCP server's tool may have the name of a function."""
        original = self._originals.get(id(item.agent))
        if original is None or item.tool_origin is None or item.tool_origin.type == agents.ToolOriginType.MCP:
            return []
        return [
            one
            for one in original.tools
            if isinstance(one, agents.FunctionTool) and one.qualified_name == item.qualified_name
        ]

    def is_skill(self, item: agents.ToolApprovalItem) -> bool:
        return any(map(_is_skill, self._tools_of(item)))

    def needs_person(self, item: agents.ToolApprovalItem) -> bool:
        """Whether the run would have paused for this item without the gates."""
        tools = self._tools_of(item)
        if len(tools) == 1 and callable(tools[0].needs_approval):
            # The SDK does not call the function for arguments that it cannot inspect.
            return self._verdicts.get(item.call_id, True)
        return not tools or any(one.needs_approval is not False for one in tools)


def _is_skill(tool: agents.FunctionTool) -> bool:
    return isinstance(tool.on_invoke_tool, SkillInvoker)


def _is_gated(tool: agents.Tool) -> bool:
    if not isinstance(tool, agents.FunctionTool) or getattr(tool, "_mcp_tool_binding", None):
        return False
    return _is_skill(tool) or (tool.needs_approval is not True and getattr(tool, "_emit_tool_origin", True))
