"""The SDK's server for one request, with the tools, tasks and round trips of ``posthouse-mcp``."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

from mcp import MCPError, types
from mcp.server import Server
from mcp.server.connection import Connection
from mcp.server.context import HandlerResult, ServerRequestContext
from mcp.server.extension import compose_tool_call_handler
from mcp.server.runner import modern_error_data, serve_one
from mcp.shared.inbound import validate_mcp_param_headers

from ...._version import __version__
from ..._assistant.definitions import Json
from ..._assistant.elicitation import Client
from ..._assistant.jobs import Outcome
from ..._assistant.options import LONGEST_WAIT_SECONDS, Options
from ..._assistant.round_trips import RoundTrips
from ..._assistant.tasks import CoreTasks, TaskExtension, protocol_errors
from ..._assistant.tools import CATALOGUE_TOOLS, HANDLE_TOOLS, START, SkillTools
from ..._commands import SESSION_TAG
from . import sessions
from .catalogue import OfferedCatalogue
from .stream import Stream, StreamClient


@dataclasses.dataclass
class _Dispatch:
    """The part of the SDK's ``DispatchContext`` that a server reads if it sends nothing through the SDK."""

    request_id: int | str
    can_send_request: bool = True
    message_metadata: None = None


class _Tasks(TaskExtension):
    def _acknowledge(self, outcome: Outcome) -> Json:
        """No later request knows of this answer, so this one reports its failure."""
        replies = self._tools.jobs.replies(outcome.job)
        if replies.is_pending:
            raise MCPError(types.INTERNAL_ERROR, "the relay has not confirmed the answer: send it again")
        if outcome.question and (problems := replies.problems(outcome.question)):
            raise MCPError(types.INVALID_PARAMS, f"the answer was not accepted: {problems[-1]}")
        return {}


class ToolServer(SkillTools):
    """Tools that are not listed can still be called, because the offer can grow or shrink after a client's listing."""

    def __init__(
        self, catalogue: OfferedCatalogue, stream: Stream, wait_seconds: int, headers: Mapping[str, str]
    ) -> None:
        super().__init__(catalogue, stream.jobs, Options(wait_seconds=wait_seconds))
        self._offered = catalogue
        self._stream = stream
        self._headers = headers

    def client(self, context: object) -> Client:
        return StreamClient(self._stream, context)

    async def definitions(self) -> list[Json]:
        if (skills := await self._offered.listed()) is None:
            fixed = [*CATALOGUE_TOOLS, *HANDLE_TOOLS]
            return [sessions.with_argument(one) if one["name"] == START else one for one in fixed]
        definitions = list(HANDLE_TOOLS)
        for skill in skills:
            definition = self._offered.tool(skill).definition()
            definitions.append(sessions.with_argument(definition) if SESSION_TAG in skill.tags else definition)
        return definitions

    async def start(
        self, name: str, arguments: Json, client: Client, longest_wait: float = LONGEST_WAIT_SECONDS
    ) -> Outcome:
        if client.has_round_trips and not self.is_fixed(name):
            await self._check_headers(name, arguments)
        arguments = dict(arguments)
        self._stream.jobs.worker = str(arguments.pop(sessions.ARGUMENT, None) or "").strip()
        return await super().start(name, arguments, client, longest_wait)

    async def _check_headers(self, name: str, arguments: Json) -> None:
        """A proxy may route or authorize by the headers that repeat the arguments with ``x-mcp-header``."""
        tool = await self._offered.chosen_tool(name)
        schema = tool.definition()["inputSchema"] if tool else {}
        if rejection := validate_mcp_param_headers(schema, arguments, self._headers):
            raise MCPError(rejection.code, rejection.message)

    async def respond(self, request: Json, connection: Connection) -> Json:
        tasks = _Tasks(self, self._starts_job)
        call_tool = compose_tool_call_handler([tasks], self._call_tool)
        server = Server("posthouse", version=__version__, on_list_tools=self._list_tools, on_call_tool=call_tool)
        server.extensions[tasks.identifier] = tasks.settings()
        for binding in tasks.methods():
            server.add_request_handler(binding.method, binding.params_type, binding.handler)
        server.middleware[:] = [RoundTrips(self.jobs), CoreTasks(self, self._starts_job)]
        response = {"jsonrpc": "2.0", "id": request["id"]}
        dispatch = _Dispatch(request["id"])
        try:
            response["result"] = await serve_one(
                server, dispatch, request["method"], request.get("params"), connection=connection, lifespan_state=None
            )
        except Exception as error:
            response["error"] = modern_error_data(error).model_dump(mode="json", exclude_none=True)
        return response

    async def _starts_job(self, name: str) -> bool:
        return name == START or not self.is_fixed(name)

    async def _list_tools(self, context: ServerRequestContext, params: object) -> HandlerResult:
        with protocol_errors(self.jobs):
            return types.ListToolsResult.model_validate({"tools": await self.definitions()})

    async def _call_tool(self, context: ServerRequestContext, params: types.CallToolRequestParams) -> HandlerResult:
        result = await self.call(params.name, params.arguments or {}, self.client(context))
        return (types.InputRequiredResult if "inputRequests" in result else types.CallToolResult).model_validate(result)
