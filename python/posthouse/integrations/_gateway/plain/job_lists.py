"""The requests about all of a user's jobs of one skill."""

from __future__ import annotations

import asyncio
import re

from ...._calls.payload import Value
from ....handle import CallHandle
from ....job import PAGE_JOBS, list_jobs
from ....job import Job as ListedJob
from .. import subject
from ..offer import RELAY_SECONDS
from ..problems import from_relay
from ..user_agent import PAGE_KEYS
from .call_request import bad_request
from .jobs import JOB_ID, OPEN_STATES, STATES, Job
from .visit import Visit

# Each job of a page can have a question of 1 MiB.
MOST_JOBS = 100


def _read_query(visit: Visit) -> tuple[list[str], int, str | None]:
    """Returns the states, the limit and the page token."""
    given = visit.request.query_params
    is_repeated = any(len(given.getlist(name)) > 1 for name in ("limit", "page_token"))
    if is_repeated or given.keys() - {"state", "limit", "page_token"}:
        raise bad_request("the query may have state several times, and limit and page_token once")
    if not (states := set(given.getlist("state"))) <= set(STATES):
        raise bad_request(f"state must be one of {', '.join(STATES)}")
    limit = given.get("limit", str(PAGE_JOBS))
    if not (re.fullmatch("[0-9]{1,9}", limit) and 1 <= int(limit) <= MOST_JOBS):
        raise bad_request(f"limit must be a whole number from 1 to {MOST_JOBS}")
    return sorted(states), int(limit), given.get("page_token")


def _entry(visit: Visit, job: ListedJob[CallHandle]) -> dict[str, Value]:
    return Job(visit, job.handle.key).document(job.status) | {"created": job.created.isoformat(timespec="milliseconds")}


async def show_page(visit: Visit) -> None:
    """``GET /skills/{tenant}/{skill}/jobs``: The user's ``jobs``, the newest first, and a ``next_page_token``. The
    query can have ``state`` (repeatable), ``limit`` (up to 100) and ``page_token``. A2A tasks are left out, so a
    page can be empty.

    A job whose key has another form has no URL here. The relay does not list the jobs that 0.4.0 has stored."""
    skill = await visit.gateway.offer.find(visit.skill)
    states, limit, token = _read_query(visit)
    async with visit.agent.lists:
        with subject.noting_in(None):
            page = await from_relay(
                list_jobs(visit.agent._calls, skill.name, states, None, limit, token, RELAY_SECONDS)
            )
        jobs = [_entry(visit, one) for one in page if re.fullmatch(JOB_ID, one.handle.key)]
        await visit.respond_json({"jobs": jobs, "next_page_token": page.next_page_token})


async def cancel_all(visit: Visit) -> None:
    """``POST /skills/{tenant}/{skill}/cancel``: Cancels the user's open jobs of every protocol, and answers 204.

    The newest go first, so that no cancellation lets a group's next job start."""
    skill = await visit.gateway.offer.find(visit.skill)
    if visit.request.scope["query_string"]:
        raise bad_request("this request cancels all of your open jobs of the skill, and accepts no query")
    agent = visit.agent
    token = ""
    async with agent.lists:
        while True:
            keys, token = await agent.job_keys(skill.name, OPEN_STATES, PAGE_KEYS, token)
            await from_relay(asyncio.gather(*(agent.handle(skill, key).cancel(RELAY_SECONDS) for key in keys)))
            if not token:
                break
    await visit.respond(204)
