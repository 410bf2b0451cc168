"""Jobs as MCP tasks, whose ids are the handles. This module requires version 2 of ``mcp``.

MCP tasks require version 2 of the package ``mcp``. A task's id is the handle. In revision 2026-07-28, a call becomes
a task after 2 s if the client declares the extension ``io.modelcontextprotocol/tasks``, and ``tasks/update`` answers
a question. In revision 2025-11-25, a call becomes a task at once if the client asks for one, and a form comes during
``tasks/result``.

Clients must poll. The server sends no notifications about tasks, and cannot list tasks or handles. While the relay
is down, a task's status is ``working``."""

from __future__ import annotations

import contextlib
import datetime
import time
from collections.abc import Awaitable, Callable, Iterator

import anyio
from mcp import MCPError, types
from mcp.server.context import CallNext, HandlerResult, ServerRequestContext
from mcp.server.extension import Extension, MethodBinding

from ...errors import PosthouseError
from .._toolkit.channel_tools import FAILURES
from .._toolkit.skill_tools import error_text
from .definitions import Json
from .jobs import READ_SECONDS, Job, Jobs, Outcome
from .tools import SkillTools

EXTENSION = "io.modelcontextprotocol/tasks"
# The one revision that has tasks in its core. Later ones have the extension.
CORE_REVISION = "2025-11-25"
MISSING_CAPABILITY = -32021
POLL_MILLISECONDS = 1_000
# A task costs the model no turn, so the client gets its id early.
TASK_AFTER_SECONDS = 2.0


@contextlib.contextmanager
def protocol_errors(jobs: Jobs) -> Iterator[None]:
    try:
        yield
    except FAILURES as error:
        code = types.INTERNAL_ERROR if isinstance(error, PosthouseError) else types.INVALID_PARAMS
        raise MCPError(code, error_text(jobs.for_user(error))) from None


def _task(outcome: Outcome) -> Json:
    """The relay does not say when a call has last changed, so that time is the present."""
    times = {"createdAt": outcome.job.created, "lastUpdatedAt": int(time.time())}
    task = {
        name: f"{datetime.datetime.fromtimestamp(at, datetime.UTC):%Y-%m-%dT%H:%M:%SZ}" for name, at in times.items()
    }
    if outcome.message:
        task["statusMessage"] = outcome.message
    return {"taskId": outcome.job.handle, "status": outcome.status, **task}


class TaskExtension(Extension):  # type: ignore[misc]
    """SEP-2663: the server decides which calls become tasks."""

    identifier = EXTENSION

    def __init__(self, tools: SkillTools, starts_job: Callable[[str], Awaitable[bool]]) -> None:
        self._tools = tools
        self._starts_job = starts_job

    def methods(self) -> list[MethodBinding]:
        return [
            MethodBinding(f"tasks/{verb}", types.RequestParams, self._answer) for verb in ("get", "update", "cancel")
        ]

    @staticmethod
    def _is_declared(context: ServerRequestContext) -> bool:
        declared = getattr(context.session.client_capabilities, "extensions", None) or {}
        return bool(context.protocol_version > CORE_REVISION and EXTENSION in declared)

    @staticmethod
    def _task(outcome: Outcome, requests: Json) -> Json:
        task = _task(outcome) | {"ttlMs": None, "pollIntervalMs": POLL_MILLISECONDS}
        if outcome.is_open:
            task |= {"inputRequests": requests} if requests else {"status": "working"}
        # Here the status `failed` is only for errors of the protocol.
        if outcome.status in ("completed", "failed"):
            task |= {"status": "completed", "result": outcome.result | {"resultType": "complete"}}
        return task

    async def intercept_tool_call(
        self, params: types.CallToolRequestParams, ctx: ServerRequestContext, call_next: CallNext
    ) -> HandlerResult:
        if not (self._is_declared(ctx) and await self._starts_job(params.name)):
            return await call_next(ctx)
        client = self._tools.client(ctx)
        try:
            outcome = await self._tools.start(params.name, params.arguments or {}, client, TASK_AFTER_SECONDS)
        except FAILURES as error:
            return types.CallToolResult.model_validate(self._tools.failure(error))
        if outcome.is_open:
            return self._task(outcome, {}) | {"resultType": "task"}
        return types.CallToolResult.model_validate(outcome.result)

    async def _answer(self, context: ServerRequestContext, _: object) -> Json:
        if context.protocol_version <= CORE_REVISION:
            raise MCPError(types.METHOD_NOT_FOUND, "Method not found")
        if not self._is_declared(context):
            required: Json = {"requiredCapabilities": {"extensions": {EXTENSION: {}}}}
            raise MCPError(MISSING_CAPABILITY, f"the client has not declared {EXTENSION}", required)
        with protocol_errors(self._tools.jobs):
            job = Job.parse(context.params.get("taskId"))
            if context.method == "tasks/cancel":
                await self._tools.jobs.cancel(job)
                return {}
            if context.method == "tasks/update":
                await self._tools.jobs.reply(job, context.params.get("inputResponses"), context.protocol_version)
            outcome = await self._tools.jobs.follow(job, 0)
        if context.method == "tasks/update":
            return self._acknowledge(outcome)
        return self._task(outcome, self._tools.client(context).input_requests(outcome))

    def _acknowledge(self, outcome: Outcome) -> Json:
        """The result of ``tasks/update``. After a refused answer, ``tasks/get`` has the form again."""
        return {}


class CoreTasks:
    """Revision 2025-11-25: the client asks for a task. This is middleware, as the SDK does not route such requests."""

    def __init__(self, tools: SkillTools, starts_job: Callable[[str], Awaitable[bool]]) -> None:
        self._tools = tools
        self._starts_job = starts_job

    @staticmethod
    def _task(outcome: Outcome) -> Json:
        return _task(outcome) | {"ttl": None, "pollInterval": POLL_MILLISECONDS}

    async def __call__(self, context: ServerRequestContext, call_next: CallNext) -> HandlerResult:
        params = context.params or {}
        has_tasks = context.protocol_version == CORE_REVISION and context.request_id is not None
        with protocol_errors(self._tools.jobs):
            if has_tasks and context.method == "tools/call" and params.get("task") is not None:
                return await self._start(context, types.CallToolRequestParams.model_validate(params))
            if has_tasks and context.method in ("tasks/get", "tasks/result", "tasks/cancel"):
                return await self._answer(context, Job.parse(params.get("taskId")))
        result = await call_next(context)
        if result and context.method == "initialize" and result["protocolVersion"] == CORE_REVISION:
            result["capabilities"]["tasks"] = {"cancel": {}, "requests": {"tools": {"call": {}}}}
        if has_tasks and context.method == "tools/list":
            for tool in result["tools"]:
                if await self._starts_job(tool["name"]):
                    tool["execution"] = {"taskSupport": "optional"}
        return result

    async def _start(self, context: ServerRequestContext, params: types.CallToolRequestParams) -> Json:
        if not await self._starts_job(params.name):
            raise MCPError(types.METHOD_NOT_FOUND, f"{params.name} cannot run as a task")
        client = self._tools.client(context)
        return {"task": self._task(await self._tools.start(params.name, params.arguments or {}, client, 0))}

    async def _answer(self, context: ServerRequestContext, job: Job) -> Json:
        outcome = await self._tools.jobs.follow(job, 0)
        if context.method == "tasks/get":
            return self._task(outcome)
        if context.method == "tasks/cancel":
            if outcome.is_open and (outcome := await self._tools.jobs.cancel(job)).status == "cancelled":
                return self._task(outcome)
            raise ValueError(f"the task cannot be cancelled, as its status is {outcome.status}")
        client = self._tools.client(context)
        meta = {"io.modelcontextprotocol/related-task": {"taskId": job.handle}}
        while outcome.is_open:
            if outcome.question and client.has_forms:
                await client.ask(outcome, meta)
            else:
                await anyio.sleep(POLL_MILLISECONDS / 1000)
            outcome = await self._tools.jobs.follow(job, READ_SECONDS)
        return outcome.result | {"_meta": meta}
