"""The SDK's server of version 1 or 2, with tools whose schemas come from the catalogue and not from functions."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from mcp import types

from .._toolkit.channel_tools import FAILURES
from .definitions import Json
from .tools import START, SkillTools

try:
    from mcp import MCPError
    from mcp.server import MCPServer as Server
    from mcp.server.mcpserver.exceptions import ToolError

    IS_VERSION_2 = True
except ImportError:
    from mcp.server.fastmcp import FastMCP as Server
    from mcp.server.fastmcp.exceptions import ToolError

    IS_VERSION_2 = False

__all__ = ["AssistantServer", "Functions", "Server", "ToolError"]

# Functions and their descriptions, by tool name.
Functions = dict[str, tuple[Callable[..., Awaitable[str]], str]]


class AssistantServer(Server):  # type: ignore[misc]
    def __init__(self, skills: SkillTools, functions: Functions) -> None:
        self._skills = skills
        if IS_VERSION_2:
            from .round_trips import RoundTrips
            from .tasks import CoreTasks, TaskExtension

            extensions = [TaskExtension(skills, self._starts_job)]
            super().__init__("skytale", extensions=extensions, middleware=[CoreTasks(skills, self._starts_job)])
            self._round_trips = RoundTrips(skills.jobs)
            self.middleware.insert(0, self._round_trips)
        else:
            super().__init__("skytale")
        for name, (function, description) in functions.items():
            self.add_tool(function, name=name, description=description)

    async def _is_function(self, name: str) -> bool:
        """A program may have added functions of its own."""
        return any(tool.name == name for tool in await super().list_tools())

    async def _starts_job(self, name: str) -> bool:
        return name == START if self._skills.is_fixed(name) else not await self._is_function(name)

    async def list_tools(self) -> list[types.Tool]:
        try:
            definitions = await self._skills.definitions()
        except FAILURES as error:
            # Version 2 hides the text of any other exception from the client.
            if IS_VERSION_2:
                raise MCPError(types.INTERNAL_ERROR, f"cannot list the skills: {error}") from None
            raise
        return [*await super().list_tools(), *map(types.Tool.model_validate, definitions)]

    async def call_tool(self, name: str, arguments: Json, *more: object, **named: object) -> object:
        if await self._is_function(name):
            return await super().call_tool(name, arguments, *more, **named)
        context: Any = next(iter(more), named.get("context")) if IS_VERSION_2 else self.get_context()
        try:
            request = context and context.request_context
        except ValueError:
            # A program calls the tool itself, without a client.
            request = None
        result = await self._skills.call(name, arguments, self._skills.client(request))
        if "inputRequests" not in result:
            return types.CallToolResult.model_validate(result)
        self._round_trips.keep_unsealed(result.pop("requestState"))
        return types.InputRequiredResult.model_validate(result)
