"""Sends the calls of tools that keep state in their worker to one worker."""

from __future__ import annotations

import asyncio
import dataclasses
import logging
import time
import weakref
from collections.abc import Awaitable, Callable, Mapping
from typing import TypeVar

from ... import _arguments
from ..._calls.calls import CallOptions, Calls
from ...catalogue import FoundSkill
from ...errors import PosthouseError
from .._commands import BLOCKS_BAGGAGE, SESSION_TAG, TOOL_TAG

logger = logging.getLogger("posthouse")

T = TypeVar("T")
# Takes the address of the worker that has run a call, if that has reported one.
Note = Callable[[str | None], None]

MOST_SESSIONS = 10_000

_by_agent: weakref.WeakKeyDictionary[Calls, ToolSessions] = weakref.WeakKeyDictionary()


class ToolSessions:
    """A tenant's skills with one value of the tag ``session`` share a session. Unlike an agent's own session, a lost
    one begins again, as a model cannot make a new one.

    Attributes:
        addresses: The worker of each session that has begun.
    """

    def __init__(self, addresses: Mapping[str, str] | None = None) -> None:
        self.addresses: dict[str, str] = dict(addresses or {})
        # The sessions whose first calls run. The event is set when such a call has named its worker, or has ended.
        self._choices: dict[str, asyncio.Event] = {}
        self._has_warned = False

    @classmethod
    def of(cls, calls: Calls) -> ToolSessions:
        """The sessions that all tools of an opened agent share."""
        return _by_agent.setdefault(calls, cls())

    def forget(self, address: str | None) -> None:
        """Ends the sessions of a worker. The model must be told, as its next call goes to any worker."""
        self.addresses = {name: one for name, one in self.addresses.items() if one != address}

    async def run(
        self, skill: FoundSkill, options: CallOptions, attempt: Callable[[CallOptions, Note], Awaitable[T]]
    ) -> T:
        """Has ``attempt`` make a tool's call, with the options of the tool's session if it has one."""
        if TOOL_TAG in skill.tags:
            options = dataclasses.replace(options, baggage=BLOCKS_BAGGAGE)
        if SESSION_TAG not in skill.tags:
            return await attempt(options, _ignore)
        name = f"{skill.tenant}/{skill.tags[SESSION_TAG]}"
        if name in self._choices:
            began = time.monotonic()
            await self._wait_for_choice(name, options.lookup_limit())
            options = dataclasses.replace(options.after(time.monotonic() - began), wait=options.wait)
        if not (address := self.addresses.get(name)):
            return await self._begin(name, options, attempt)
        try:
            return await attempt(dataclasses.replace(options, worker=address), _ignore)
        except PosthouseError as error:
            if error.code == "worker_gone":
                self.forget(address)
            if error.code != "unimplemented":
                raise
        if not self._has_warned:
            self._has_warned = True
            logger.warning("the calls of %s go to any worker: a relay before 0.4.0 has no sessions", skill.name)
        return await attempt(options, _ignore)

    async def _wait_for_choice(self, name: str, limit: float | None) -> None:
        try:
            async with asyncio.timeout(_arguments.seconds(limit)):
                while choice := self._choices.get(name):
                    await choice.wait()
        except TimeoutError:
            text = "the call was not started, as the first call of its session still runs. Repeat it after that one"
            raise PosthouseError(text, "overloaded") from None

    async def _begin(self, name: str, options: CallOptions, attempt: Callable[[CallOptions, Note], Awaitable[T]]) -> T:
        if len(self.addresses) >= MOST_SESSIONS:
            raise PosthouseError(f"the tools already have {MOST_SESSIONS} sessions", "quota_exceeded")
        choice = self._choices[name] = asyncio.Event()

        def note(address: str | None) -> None:
            if not choice.is_set():
                if address:
                    self.addresses[name] = address
                del self._choices[name]
                choice.set()

        try:
            return await attempt(dataclasses.replace(options, reports_worker=True), note)
        finally:
            note(None)


def _ignore(address: str | None) -> None:
    """Only a session's first call chooses its worker."""
