"""The skills that the gateway offers: those that match a ``--skill`` and have a record in the catalogue.

A skill with ``listed=False`` has no record, and so is never offered. A new skill is offered within seconds, without
a restart. A skill that loses its record stays offered for 30 seconds, and the last records stay in use while the
relay is down. The gateway lists 5,000 skills at most."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Generic, TypeVar

from ..._agent import search as _search
from ..._agent.requests import AgentRequests
from ...catalogue import FoundSkill
from ...errors import PosthouseError, TransportError
from .._bridge.tables import Recent
from .._toolkit.skill_tools import PAGE_SKILLS, PARALLEL_DESCRIPTIONS
from .patterns import SkillPattern

logger = logging.getLogger("posthouse")

# Seconds for each question to the relay.
RELAY_SECONDS = 10.0
# An answer of the catalogue is reused for so many seconds.
FRESH_SECONDS = 2.0
# A request that finds an older answer waits so long for a new one.
REFRESH_SECONDS = 0.5
# A node that has just started lists no skill yet, so a record counts as deleted only after so many seconds.
MISSING_SECONDS = 30.0
MOST_SKILLS = 5_000

T = TypeVar("T")


def not_offered() -> PosthouseError:
    """The error is the same whether or not the skill exists."""
    return PosthouseError("this gateway offers no such skill: GET /skills lists its skills", "not_found")


class Cached(Generic[T]):
    """One answer of the relay, which is fetched once at a time and outlasts an outage."""

    def __init__(self, fetch: Callable[[], Awaitable[T]]) -> None:
        self._fetch = fetch
        self._value: T | None = None
        self._fresh_until = 0.0
        self._missing_since: float | None = None
        self._refresh: asyncio.Task[PosthouseError | None] | None = None

    async def get(self) -> T:
        if self._value is not None and (self._refresh or time.monotonic() < self._fresh_until):
            return self._value
        refresh = self._refresh = self._refresh or asyncio.create_task(self._renew())
        await asyncio.wait([refresh], timeout=None if self._value is None else REFRESH_SECONDS)
        if self._value is None:
            raise refresh.result() or not_offered()
        return self._value

    async def _renew(self) -> PosthouseError | None:
        try:
            self._value = await self._fetch()
            self._missing_since = None
        except TransportError as error:
            # No call has begun, so the client may safely repeat its request.
            return TransportError(str(error), "unavailable")
        except PosthouseError as error:
            if error.code not in ("not_found", "forbidden", "bad_request", "bad_channel_name"):
                return error
            self._missing_since = self._missing_since or time.monotonic()
            if time.monotonic() - self._missing_since >= MISSING_SECONDS:
                self._value = None
        finally:
            self._fresh_until = time.monotonic() + FRESH_SECONDS
            self._refresh = None
        return None


class Offer:
    def __init__(self, requests: AgentRequests, patterns: Sequence[SkillPattern]) -> None:
        self._requests = requests
        self._patterns = patterns
        self._tenant = ""
        self._tenant_lookup = Cached(lambda: requests.tenant().run_async(RELAY_SECONDS))
        self._records: Recent[Cached[FoundSkill]] = Recent(2 * MOST_SKILLS)
        self._listing = Cached(self._list)
        # Each of these patterns has matched no skill, and the log says so.
        self._unmatched: set[SkillPattern] = set()

    async def own_tenant(self) -> str:
        self._tenant = self._tenant or await self._tenant_lookup.get()
        return self._tenant

    async def admits(self, name: str) -> bool:
        """Whether a full name matches a pattern. A job stays within reach even if its skill's record is gone."""
        own = await self.own_tenant()
        return any(pattern.matches(name, own) for pattern in self._patterns)

    async def find(self, name: str) -> FoundSkill:
        """The record for a full name, with its schemas. Raises ``not_found`` unless the skill is offered."""
        if record := self._records.get(name):
            return await record.get()
        if not await self.admits(name):
            raise not_offered()
        record = Cached(lambda: _search.describe(self._requests, name).run_async(RELAY_SECONDS))
        found = await record.get()
        # Only real skills enter the table, so mistyped names displace none.
        self._records.put(name, record)
        return found

    async def skills(self) -> list[FoundSkill]:
        """All offered skills in the order of their names, with their schemas."""
        return await self._listing.get()

    async def _list(self) -> list[FoundSkill]:
        listed = {one.name: one for pattern in self._patterns for one in await self._search(pattern)}
        if len(listed) > MOST_SKILLS:
            raise PosthouseError(f"more than {MOST_SKILLS} skills match --skill, so none is listed", "bad_setting")
        turns = asyncio.Semaphore(PARALLEL_DESCRIPTIONS)

        async def with_schemas(skill: FoundSkill) -> FoundSkill | None:
            try:
                async with turns:
                    return await self.find(skill.name) if skill.has_schema else skill
            except TransportError:
                raise
            except PosthouseError:
                # The record has changed since the search.
                return None

        described = await asyncio.gather(*(with_schemas(listed[name]) for name in sorted(listed)))
        return [one for one in described if one]

    async def _search(self, pattern: SkillPattern) -> list[FoundSkill]:
        own = await self.own_tenant()
        tenant = (pattern.tenant or own) + pattern.suffix
        found: list[FoundSkill] = []
        token = None
        while len(found) <= MOST_SKILLS:
            request = _search.search(self._requests, "", pattern.text(own), None, tenant, PAGE_SKILLS, token, False)
            page = await request.run_async(RELAY_SECONDS)
            found += [one for one in page if pattern.matches(one.name, own)]
            if not (token := page.next_page_token):
                break
        if not found and pattern not in self._unmatched:
            self._unmatched.add(pattern)
            logger.warning("no listed skill that the gateway may call matches --skill %s yet", pattern.text(own))
        return found
