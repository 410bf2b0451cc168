"""The jobs in the lists of ``Agent.jobs``."""

from __future__ import annotations

import asyncio
import datetime
import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

from . import _arguments
from ._backend import frames
from ._calls.calls import Calls, user_name
from .handle import BlockingCallHandle, CallHandle, CallStatus

Handle = TypeVar("Handle", CallHandle, BlockingCallHandle)

PAGE_JOBS = 50


@dataclass(frozen=True)
class Job(Generic[Handle]):
    """A job in a list.

    Attributes:
        handle: The job's handle, with its ``key`` and its ``user``.
        status: The job's status, with its open ``question``.
        created: When the relay stored the job.
    """

    handle: Handle
    status: CallStatus
    created: datetime.datetime


class JobPage(list[Job[Handle]]):
    """One page of jobs, the newest first. A page that is not the last may have fewer jobs than its limit.

    Attributes:
        next_page_token: The ``page_token`` of the next page, or None if this is the last.
    """

    def __init__(self, jobs: Iterable[Job[Handle]] = (), next_page_token: str | None = None) -> None:
        super().__init__()
        self.extend(jobs)
        self.next_page_token = next_page_token


async def list_jobs(
    calls: Calls,
    skill: str,
    state: str | Sequence[str],
    user: str | None,
    limit: int,
    page_token: str | None,
    timeout: float | None,
) -> JobPage[CallHandle]:
    """``Agent.jobs`` explains the arguments."""
    end = _arguments.deadline(timeout)
    named = state if isinstance(state, Iterable) and not isinstance(state, str) else [state]
    states = [_arguments.word(one, "state") for one in named]
    token = "" if page_token is None else _arguments.text(page_token, "page_token")
    event = await calls.jobs(skill, timeout, user_name(user), states, _arguments.count(limit, "limit"), token)
    entries = json.loads(event.data)
    handles = [CallHandle(calls, skill, entry["key"], user=entry["user"]) for entry in entries]
    statuses = await asyncio.gather(*(handle.status(_arguments.remaining(end)) for handle in handles))
    jobs = [
        Job(handle, status, datetime.datetime.fromtimestamp(entry["created_unix_ms"] / 1000, datetime.UTC))
        for entry, handle, status in zip(entries, handles, statuses, strict=True)
        # A job may have moved on since the relay has listed it.
        if (status.state in states if states else status.state != "unknown")
    ]
    return JobPage(jobs, frames.JobsEvent(event.fields).next_page_token or None)
