"""The routes of plain HTTP.

The name of a peer's skill ends in ``@CLUSTER``. A bridged MCP server or A2A agent is not called by plain HTTP: its
``url`` leads to its own protocol."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable

from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from ...._calls.calls import CallOptions
from ...._calls.payload import Encoded, Value
from ....catalogue import FoundSkill
from ....errors import PosthouseError
from ..._commands import PROTOCOL_TAG
from .. import events
from ..context import Gateway
from ..offer import RELAY_SECONDS
from ..problems import Problem
from ..raw_requests import refuse_raw_request
from . import call_request, job_lists, openapi
from .call_request import JSON, Preferences, Query
from .job_events import JobEvents, Position
from .jobs import Job
from .results import dump
from .visit import Visit, skill_path

Action = Callable[[Visit], Awaitable[None]]


def _protocol(skill: FoundSkill) -> str:
    return tag if (tag := skill.tags.get(PROTOCOL_TAG, "")) in ("mcp", "a2a") else "http"


def _summary(visit: Visit, skill: FoundSkill) -> dict[str, Value]:
    protocol = _protocol(skill)
    return {
        "name": skill.name,
        "description": skill.description,
        "version": skill.version,
        "tags": dict(skill.tags),
        "examples": list(skill.examples),
        "workers": skill.workers,
        "protocol": protocol,
        "url": visit.base_url + (skill_path(skill.name) if protocol == "http" else f"/{protocol}/{skill.name}"),
    }


async def _list_skills(visit: Visit) -> None:
    """``GET /skills``: The offered skills, each with its ``protocol`` and ``url``."""
    served = [one for one in await visit.gateway.offer.skills() if _protocol(one) in visit.options.protocols]
    await visit.respond_json({"skills": [_summary(visit, one) for one in served]})


async def _describe(visit: Visit) -> None:
    """``GET /skills/{tenant}/{skill}``: The skill's record with its schemas."""
    skill = await visit.gateway.offer.find(visit.skill)
    schemas = {"input_schema": skill.input_schema, "output_schema": skill.output_schema}
    await visit.respond_json(_summary(visit, skill) | schemas)


async def _openapi(visit: Visit) -> None:
    """``GET /openapi.json``: The OpenAPI 3.1 document. Types are named by their titles, and by their skill if titles
    clash."""
    skills = [one for one in await visit.gateway.offer.skills() if _protocol(one) == "http"]
    base_url = visit.base_url
    # The document for thousands of skills would hold up all calls.
    async with visit.agent.large_results:
        body = await asyncio.to_thread(lambda: dump(openapi.document(skills, visit.options, base_url)))
        await visit.respond(200, body, {"Content-Type": JSON})


async def _call(visit: Visit) -> None:
    """``POST /skills/{tenant}/{skill}``: Calls the skill. The response is the result, its events, or 202 with the
    job's status.

    A request is a job if its client can come back for it. Any other call ends with its connection."""
    request = visit.request
    job_id = call_request.keyed_job_id(request)
    if position := Position.read(request):
        # Clients of server-sent events repeat their POST to resume, which must not start a second job.
        return await JobEvents(Job(visit, job_id or position.job)).respond()
    skill = await visit.gateway.offer.find(visit.skill)
    if (protocol := _protocol(skill)) != "http":
        raise Problem(404, "not_found", f"this skill speaks {protocol.upper()}, at {_summary(visit, skill)['url']}")
    query = Query.read(request, visit.options.timeout_seconds)
    preferences = Preferences.read(request, visit.options.wait_seconds)
    is_streamed = call_request.prefers(request, events.MEDIA_TYPE)
    timeout = query.timeout or visit.options.timeout_seconds
    options = CallOptions(timeout, group=query.group, affinity=query.affinity, delay=query.delay)
    options.trace = call_request.trace_headers(request)
    if job_id or preferences.is_async or is_streamed:
        job = Job(visit, job_id or secrets.token_hex(16))
        return await _run_job(job, options, preferences, is_streamed)
    if query.delay:
        raise call_request.bad_request("only a job can have a delay: send the header Prefer: respond-async")
    options.timeout = query.timeout or min(timeout, preferences.wait)
    try:
        async with visit.agent._calls.collecting(skill.name, await _payload(visit), options) as exchange:
            await visit.respond_result(exchange)
    except PosthouseError as error:
        problem = Problem.of(error)
        if error.code == "timeout":
            problem.detail += ". For a long call, send the header Prefer: respond-async"
        elif problem.members.get("error_type") == "Unanswerable":
            problem.detail = "the skill has a question. To answer it, call with the header Prefer: respond-async"
        raise problem from None


async def _payload(visit: Visit) -> Encoded:
    """``Request.body`` would hold the body in memory for as long as a stream lasts."""
    body = b"".join([chunk async for chunk in visit.request.stream()])
    payload = call_request.read_payload(visit.request.headers.get("content-type", ""), body)
    await refuse_raw_request(visit.agent, await visit.gateway.offer.find(visit.skill), payload)
    return payload


async def _run_job(job: Job, options: CallOptions, preferences: Preferences, is_streamed: bool) -> None:
    visit = job.visit
    options.key = job.id
    options.wait = RELAY_SECONDS
    # A node before 0.5.0 ignores `replays`, and frees the key after any timeout, cancellation or dead letter.
    options.strict_key = options.replays = options.answers_questions = True
    is_stored = False
    try:
        await visit.agent._calls.submit(visit.skill, await _payload(visit), options)
        is_stored = True
        if is_streamed:
            await JobEvents(job).respond()
        elif preferences.wait:
            await job.result()
        else:
            await job.accept(await job.status())
    except PosthouseError as error:
        problem = Problem.of(error)
        if problem.status in (429, 503) if is_stored else error.code == "timeout":
            # Clients repeat a request after these statuses, and without a key that would start a second job.
            detail = "the relay does not answer, and may have stored the job: check its URL, or repeat it with its key"
            problem = Problem(504, "unconfirmed", detail, call_id=error.call_id)
        if is_stored or error.code == "timeout":
            problem.headers["Location"] = job.url
        raise problem from None


def _of_job(action: Callable[[Job], Awaitable[None]]) -> Action:
    return lambda visit: action(Job(visit, visit.request.path_params["job"]))


class _Endpoint:
    def __init__(self, gateway: Gateway, actions: dict[str, Action]) -> None:
        self._gateway = gateway
        self._actions = actions

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        action = self._actions["GET" if scope["method"] == "HEAD" else scope["method"]]
        await action(Visit(self._gateway, scope, receive, send))


@contextlib.asynccontextmanager
async def routes(gateway: Gateway) -> AsyncIterator[list[Route]]:
    job = "/skills/{tenant}/{skill}/jobs/{job}"
    paths: dict[str, dict[str, Action]] = {
        "/skills/{tenant}/{skill}": {"POST": _call, "GET": _describe},
        "/skills/{tenant}/{skill}/jobs": {"GET": job_lists.show_page},
        "/skills/{tenant}/{skill}/cancel": {"POST": job_lists.cancel_all},
        job: {"GET": _of_job(Job.show), "DELETE": _of_job(Job.erase)},
        f"{job}/result": {"GET": _of_job(Job.result)},
        f"{job}/events": {"GET": _of_job(lambda one: JobEvents(one).respond())},
        f"{job}/answer": {"POST": _of_job(Job.answer)},
        f"{job}/cancel": {"POST": _of_job(Job.cancel)},
        "/skills": {"GET": _list_skills},
        "/openapi.json": {"GET": _openapi},
    }
    yield [Route(path, _Endpoint(gateway, actions), methods=list(actions)) for path, actions in paths.items()]
