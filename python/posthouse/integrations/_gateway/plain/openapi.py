"""The OpenAPI 3.1 document of the offered skills."""

from __future__ import annotations

import collections
from collections.abc import Mapping, Sequence

from ...._calls.payload import Value
from ...._version import __version__
from ....catalogue import FoundSkill
from ....job import PAGE_JOBS
from ..._assistant.definitions import Json
from ..._toolkit.skill_tools import hashed_name, tool_name
from .. import events, problems
from ..options import Options
from .call_request import BYTES, JSON, KEY_CHARACTERS, TEXT
from .components import PREFIX, as_components, folded
from .job_lists import MOST_JOBS
from .jobs import JOB_ID, LINKS, STATES
from .visit import skill_path

_STRING = {"type": "string"}
_INTEGER = {"type": "integer"}
_KEY = {"type": "string", "minLength": 1, "maxLength": KEY_CHARACTERS}
_RAW = {TEXT: {"schema": _STRING}, BYTES: {"schema": {"type": "string", "format": "binary"}}}
_EVENTS: Json = {events.MEDIA_TYPE: {}}
# The verbs in the ids of the operations on a job.
_JOB_VERBS = ("status", "erase", *LINKS)


def _schema(name: str) -> Json:
    return {"$ref": PREFIX + name}


def _object(required: Json, optional: Json | None = None) -> Json:
    return {"type": "object", "properties": required | (optional or {}), "required": list(required)}


def _json(description: str, name: str) -> Json:
    return {"description": description, "content": {JSON: {"schema": _schema(name)}}}


_SCHEMAS: Json = {
    "Skill": _object(
        {
            **dict.fromkeys(("name", "description", "version", "url"), _STRING),
            "tags": {"type": "object", "additionalProperties": _STRING},
            "examples": {"type": "array", "items": _STRING},
            "workers": _INTEGER,
            "protocol": {"type": "string", "enum": ["http", "mcp", "a2a"]},
        },
        {"input_schema": {}, "output_schema": {}},
    ),
    "Skills": _object({"skills": {"type": "array", "items": _schema("Skill")}}),
    "Question": _object({"id": _STRING, "text": _STRING, "value": {}, "schema": {"type": ["object", "null"]}}),
    "Answer": _object({"question": {"type": "string", "description": "The question's id."}, "value": {}}),
    "JobState": {"type": "string", "enum": list(STATES)},
    "Job": _object(
        {
            **dict.fromkeys(("id", "call_id", "url", *(f"{name}_url" for name in LINKS)), _STRING),
            "state": _schema("JobState"),
            "attempt": _INTEGER,
            "progress": {},
            "question": {"anyOf": [_schema("Question"), {"type": "null"}]},
            "code": {"type": ["string", "null"]},
            "last_turn": {"type": ["string", "null"], "enum": ["pending", "done", "failed", None]},
        },
        {"created": {"type": "string", "format": "date-time", "description": "Only a job in a list has it."}},
    ),
    "Jobs": _object(
        {"jobs": {"type": "array", "items": _schema("Job")}, "next_page_token": {"type": ["string", "null"]}}
    ),
    "Problem": _object(
        {"title": _STRING, "status": _INTEGER, "code": _STRING, "detail": _STRING},
        {"call_id": _STRING, "error_type": _STRING, "data": {}, "job": _schema("Job")},
    ),
}
_PROBLEM = {
    "description": "The request or the call has failed, or the job has no result yet.",
    "headers": {"Retry-After": {"description": "Seconds after which to repeat the request.", "schema": _INTEGER}},
    "content": {problems.MEDIA_TYPE: {"schema": _schema("Problem")}},
}


def _parameters(longest: int) -> Json:
    seconds = {"type": "integer", "maximum": longest}
    prefer = _STRING | {"examples": ["respond-async", "respond-async, wait=5"]}
    limit = {"type": "integer", "minimum": 1, "maximum": MOST_JOBS, "default": PAGE_JOBS}
    states = {"type": "array", "items": _schema("JobState")}
    rows: list[tuple[str, str, Json, str]] = [
        ("job", "path", _STRING | {"pattern": f"^{JOB_ID}$"}, "The job's id."),
        ("Idempotency-Key", "header", _KEY, "Requests with one key are one job."),
        ("Prefer", "header", prefer, "`respond-async` admits the status 202, and `wait=N` sets the seconds to wait."),
        ("Last-Event-ID", "header", _STRING, "The stream resumes after the event with this id."),
        ("timeout", "query", seconds | {"minimum": 1}, "Seconds until the call's deadline."),
        ("delay", "query", seconds | {"minimum": 0}, "Seconds before a job may run."),
        ("group", "query", _KEY, "Calls of one group run one at a time, in order. A group is also a conversation."),
        ("affinity", "query", _KEY, "Calls with one affinity key go to the same worker. It excludes `group`."),
        ("state", "query", states, "Only jobs in these states. `asking` has a question."),
        ("limit", "query", limit, "The largest number of jobs. A page that is not the last can have fewer, or none."),
        ("page_token", "query", _STRING, "The `next_page_token` of the previous page."),
    ]
    return {
        name: {"name": name, "in": place, "required": place == "path", "description": text, "schema": schema}
        for name, place, schema, text in rows
    }


def _operation(identifier: str, summary: str, responses: Json, parameters: Sequence[str] = (), **more: Value) -> Json:
    return {
        "operationId": identifier,
        "summary": summary,
        "parameters": [{"$ref": f"#/components/parameters/{name}"} for name in parameters],
        "responses": responses | {"default": {"$ref": "#/components/responses/Problem"}},
        **more,
    }


def _paths(skill: FoundSkill, name: str, components: Mapping[str, str]) -> Json:
    def operation(verb: str, summary: str, responses: Json, *parameters: str, **more: Value) -> Json:
        return _operation(f"{verb}_{name}", summary, responses, parameters, tags=[skill.name], **more)

    # A skill without a schema also accepts text and bytes, but generated clients cannot choose among such bodies.
    accepted = {JSON: {"schema": _schema(components[f"{name}.input"])}}
    results = {JSON: {"schema": _schema(components[f"{name}.output"])}, **(_RAW if skill.output_schema is None else {})}
    links = {
        verb: {"operationId": f"{verb}_{name}", "parameters": {"job": "$response.body#/id"}} for verb in _JOB_VERBS
    }
    started = _json("The relay has stored the job.", "Job") | {"links": links}
    call = operation(
        "call",
        f"Call {skill.name}",
        {"200": {"description": "The result.", "content": results | _EVENTS}, "202": started},
        *("Idempotency-Key", "Prefer", "timeout", "delay", "group", "affinity"),
        description=skill.description,
        requestBody={"required": skill.input_schema is not None, "content": accepted},
    )
    status = {"200": _json("The job's status.", "Job")}
    result = {"200": {"description": "The result.", "content": results}, "202": _json("The job goes on.", "Job")}
    stream = {
        "200": {"description": "The events job, part, restart and question, then done or failed.", "content": _EVENTS},
        "204": {"description": "The client has all events."},
    }
    done = {"204": {"description": "The relay has stored the change."}}
    answer = _json("The answer, which must fit the question's schema.", "Answer") | {"required": True}
    page = {"200": _json("One page, the newest job first.", "Jobs")}
    path = skill_path(skill.name)
    job = path + "/jobs/{job}"
    return {
        path: {
            "post": call,
            "get": operation("describe", "Describe the skill", {"200": _json("The skill's record.", "Skill")}),
        },
        f"{path}/jobs": {"get": operation("jobs", "List your jobs", page, "state", "limit", "page_token")},
        f"{path}/cancel": {"post": operation("stop", "Cancel all of your open jobs", done)},
        job: {
            "get": operation("status", "Get a job's status", status, "job"),
            "delete": operation("erase", "Erase a job with its request and its result", done, "job"),
        },
        f"{job}/result": {"get": operation("result", "Wait for a job's result", result, "job", "Prefer")},
        f"{job}/events": {"get": operation("events", "Stream a job's result", stream, "job", "Last-Event-ID")},
        f"{job}/answer": {"post": operation("answer", "Answer a job's question", done, "job", requestBody=answer)},
        f"{job}/cancel": {"post": operation("cancel", "Cancel a job, unless it has ended", status, "job")},
    }


def _by_name(skills: Sequence[FoundSkill]) -> dict[str, FoundSkill]:
    """The skills by the name in their operations' ids. A generator would take ``a-b`` and ``a_b`` for one name."""
    names = [tool_name(skill.name) for skill in skills]
    counts = collections.Counter(map(folded, names))
    return {
        name if counts[folded(name)] == 1 else hashed_name(skill.name): skill
        for name, skill in zip(names, skills, strict=True)
    }


def document(skills: Sequence[FoundSkill], options: Options, base_url: str) -> Json:
    listing = _operation("list_skills", "List the skills", {"200": _json("The offered skills.", "Skills")})
    paths: Json = {"/skills": {"get": listing}}
    named = _by_name(skills)
    inputs = {f"{name}.input": skill.input_schema for name, skill in named.items()}
    outputs = {f"{name}.output": skill.output_schema for name, skill in named.items()}
    schemas, components = as_components(inputs, outputs, _SCHEMAS)
    for name, skill in named.items():
        paths |= _paths(skill, name, components)
    return {
        "openapi": "3.1.0",
        "info": {"title": "Posthouse gateway", "version": __version__},
        "servers": [{"url": base_url}],
        "security": [{"bearer": []}] if options.access.requires_token else [],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "parameters": _parameters(options.timeout_seconds),
            "responses": {"Problem": _PROBLEM},
            "securitySchemes": {"bearer": {"type": "http", "scheme": "bearer"}},
        },
    }
