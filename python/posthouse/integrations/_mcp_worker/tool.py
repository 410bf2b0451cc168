"""One tool of an MCP server as a skill: its record, and its handler.

A request has up to 16 MiB, and is checked against the tool's schema. A schema that cannot be enforced is left out,
with a warning. The server does not learn who calls.

The result is the tool's structured content, or else its text. Other content arrives as ``{"content": [...]}`` with
MCP's blocks. A caller with the baggage ``posthouse.mcp=content``, as assistants and frameworks' tools are, gets such
blocks also beside structured content. Progress notifications become the job's progress. The data of a ``ToolError``
is the structured content or the JSON-RPC error.

A tool with ``readOnlyHint`` or ``idempotentHint`` has three attempts. If any other tool is interrupted, its call
fails:

- The type is ``OutcomeUnknown`` if the server exits, ``--attempt-timeout`` passes, or the server's answer is no
  result.
- The code is ``dead_letter`` if the worker is killed, frozen or disconnected, or its grace period ends. Check what
  the tool did before you run it again with ``posthouse queue retry``.
- The code is ``call_lost`` if the relay is restored from a backup that lacks the call. A call that was still waiting
  in that backup runs again, whatever hints its tool has."""

from __future__ import annotations

import json
import logging

from ..._calls.listing import SCHEMA_BYTES, UNLISTED, Listing
from ..._calls.payload import Value
from ..._calls.request_check import InvalidRequest, RequestCheck
from ..._calls.worker import SkillOptions
from ...call import Call, HandlerError, Retry, RetryPolicy
from .._commands import BLOCKS_BAGGAGE, SESSION_TAG, TOOL_TAG
from .options import Options
from .process import Json, RequestRefused, ServerLost
from .questions import StateLost, ToolError, check_session, check_worker, run_tool
from .supervisor import Supervisor
from .users import UserServers

logger = logging.getLogger("posthouse")

REPEATABLE_ATTEMPTS = 3
REQUEST_BYTES = 16 << 20
# Seconds before a call that the server has not seen goes to a worker again.
REQUEUE_SECONDS = 0.25


class ArgumentCheck(RequestCheck):
    def load(self, request: Value) -> Value:
        arguments = super().load({} if request is None else request)
        if not isinstance(arguments, dict):
            raise InvalidRequest("the arguments of a tool must be an object")
        return arguments


class OutcomeUnknown(HandlerError):
    """The server was lost while it ran a tool that must not run twice, or its answer is malformed."""


def effect_of(tool: Json) -> str:
    """``read-only``, ``idempotent`` or ``any``, by the server's own annotations."""
    hints = tool["annotations"] if isinstance(tool.get("annotations"), dict) else {}
    if hints.get("readOnlyHint") is True:
        return "read-only"
    return "idempotent" if hints.get("idempotentHint") is True else "any"


def _result_value(result: Json, accepts_blocks: bool = False) -> Value:
    if result.get("resultType", "complete") != "complete":
        raise ToolError(f"the tool's result is of the unknown type {result['resultType']!r:.100}")
    blocks = result["content"] if isinstance(result.get("content"), list) else []
    texts = [str(one.get("text", "")) for one in blocks if isinstance(one, dict) and one.get("type") == "text"]
    text = "\n".join(texts).encode(errors="replace").decode()
    structured = result.get("structuredContent")
    if result.get("isError"):
        raise ToolError(text or "the tool has failed", structured)
    if structured is not None:
        has_more = accepts_blocks and len(texts) < len(blocks)
        return {"content": blocks, "structuredContent": structured} if has_more else structured
    if not isinstance(result.get("content"), list):
        raise OutcomeUnknown("the server's answer is not a tool's result, so the outcome is unknown", result)
    return text if len(texts) == len(blocks) else {"content": blocks}


class ToolSkill:
    """Without a definition it stands for a tool that is gone: it unlists the skill, and fails its calls."""

    def __init__(
        self, name: str, definition: Json | None, shared: Supervisor, users: UserServers, options: Options
    ) -> None:
        self.definition = definition
        self._name = name
        self._shared = shared
        self._users = users
        self._options = options
        self._is_repeatable = effect_of(definition or {}) != "any"
        self._input_schema = self._usable_schema("inputSchema") or '{"type":"object"}'
        self._check = ArgumentCheck(self._input_schema, None)

    def _usable_schema(self, field: str) -> str:
        if (schema := (self.definition or {}).get(field)) is None:
            return ""
        try:
            text = json.dumps(schema, ensure_ascii=False, separators=(",", ":"))
            if len(text.encode()) > SCHEMA_BYTES:
                raise ValueError(f"it has more than {SCHEMA_BYTES} bytes")
            RequestCheck(text, None)
        except ValueError as error:
            logger.warning("the skill %s is served without its %s: %s", self._name, field, error)
            return ""
        return text

    def _list_fields(self, tool: Json) -> bytes:
        tags = {"mcp.server": self._options.name, TOOL_TAG: tool["name"], "mcp.effect": effect_of(tool)}
        listing = Listing(
            name=self._name,
            description=str(tool.get("description") or tool.get("title") or ""),
            tags=tags if self._options.is_stateless else tags | {SESSION_TAG: self._options.name},
            version="",
            examples=[],
            input_schema=self._input_schema,
            output_schema=self._usable_schema("outputSchema"),
            is_listed=True,
        )
        return listing.fields("", None, None)

    def skill_options(self) -> SkillOptions:
        return SkillOptions(
            **self._options.skill_arguments(),
            # With one attempt, the relay never gives a call that may have begun to a worker again.
            attempts=REPEATABLE_ATTEMPTS if self._is_repeatable else 1,
            retry=RetryPolicy(on=ServerLost),
            max_input=REQUEST_BYTES,
            check=self._check if self.definition else None,
            list_fields=self._list_fields(self.definition) if self.definition else UNLISTED,
        )

    async def handle(self, call: Call[Value]) -> Value:
        if self.definition is None:
            raise ToolError("the MCP server no longer offers this tool")
        check_worker(call, self._options.is_stateless)
        if call.caller.user is None or self._options.is_stateless or self._options.shares_server:
            return await self._run(call, self.definition["name"], self._shared)
        async with self._users.server_for(call) as own:
            return await self._run(call, self.definition["name"], own)

    async def _run(self, call: Call[Value], tool: str, server: Supervisor) -> Value:
        is_awaited = "run" in (call.state or {})
        if (session := await server.ready_session(is_awaited)) is None:
            raise StateLost if is_awaited else Retry(REQUEUE_SECONDS, counts=False)
        check_session(call, session, self._options.is_stateless)
        try:
            result = await run_tool(session, call, tool, self._options.attempt_seconds)
            return _result_value(result, BLOCKS_BAGGAGE in map(str.strip, call.baggage.split(",")))
        except RequestRefused as refusal:
            raise ToolError(str(refusal), refusal.error) from None
        except ServerLost as error:
            server.suspect()
            if self._is_repeatable and not is_awaited:
                raise
            raise OutcomeUnknown(f"{error}. The outcome is unknown: the tool may have done its work") from None
