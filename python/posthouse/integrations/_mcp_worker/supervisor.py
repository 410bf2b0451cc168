"""Watches one process of an MCP server: whether it has exited or hangs, and its list of tools.

If the shared server does not start, the worker publishes nothing and exits with status 1. If the server exits later,
the worker restarts it, and exits with status 1 after five failed restarts in a row. A session's next call then fails
with ``worker_gone``, but the users' own servers outlive the restart.

The worker pings the server every 10 s. A server that does not answer gets no new calls, and is restarted 10 s after
its unanswered calls have timed out.

After SIGTERM, SIGHUP, Ctrl-C or Ctrl-Break, running calls get ``--grace`` to finish, and then all servers stop. If
the worker is killed, the server's process group is killed too. Under systemd, set ``KillMode=mixed``. On Windows,
the worker finds ``npx.cmd`` for ``npx``, but refuses to pass a line break or a ``%VARIABLE%`` to a batch file. There
it stops a server by closing its input, and kills its processes 2 s later.

The server's environment lacks the worker's own secrets. A message from the server has at most 64 MiB."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Awaitable, Callable
from typing import NoReturn

from .options import Options
from .process import Json, RequestRefused, ServerLost
from .session import ANSWER_SECONDS, Session

logger = logging.getLogger("posthouse")

# Seconds between two checks that the server answers, at most and at least.
CHECK_SECONDS = 10.0
SHORTEST_CHECK_SECONDS = 0.25
# Seconds between two listings, for servers that announce no changes.
LIST_SECONDS = 60.0
# Seconds that a call waits for the server, before it goes back to the queue.
READY_SECONDS = 2.0


class Supervisor:
    def __init__(self, options: Options) -> None:
        self._options = options
        self._session = Session(self._note_change, not options.hides_elicitation)
        self._session.process.ended.add_done_callback(lambda _: self._wake.set())
        # Clear before the start and during a check, so that a server that hangs gets no further calls.
        self._is_ready = asyncio.Event()
        self._wake = asyncio.Event()
        self._next_listing = 0.0

    @property
    def awaits_answer(self) -> bool:
        return self._session.runs.is_holding

    def _note_change(self) -> None:
        self._next_listing = 0.0
        self._wake.set()

    async def start(self) -> list[Json]:
        """Returns the server's tools."""
        self._next_listing = time.monotonic() + LIST_SECONDS
        seconds = self._options.start_seconds
        try:
            async with asyncio.timeout(seconds):
                await self._session.open(self._options.command)
                return await self._session.list_tools()
        except TimeoutError:
            text = f"the command has listed no tools within {seconds} s (--start-timeout): is it a stdio MCP server?"
            raise ServerLost(text) from None
        except RequestRefused as error:
            raise ServerLost(f"the MCP server does not list its tools: {error}") from None

    async def ready_session(self, is_awaited: bool) -> Session | None:
        """A server that awaits an answer gets it also during a check, as it may do nothing else until then."""
        if is_awaited:
            return self._session if self._session.process.is_running else None
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(READY_SECONDS):
                while not self._is_ready.is_set():
                    await self._is_ready.wait()
            if self._session.process.is_running:
                return self._session
        return None

    async def watch(self, publish: Callable[[list[Json]], Awaitable[None]]) -> NoReturn:
        """Raises ``ServerLost`` once the server has exited or hangs."""
        session = self._session
        while True:
            self._is_ready.set()
            if time.monotonic() >= self._next_listing:
                self._next_listing = time.monotonic() + LIST_SECONDS
                try:
                    async with asyncio.timeout(ANSWER_SECONDS):
                        tools = await session.list_tools()
                    await publish(tools)
                except TimeoutError:
                    self._note_change()
                except RequestRefused as error:
                    logger.warning("the skills stay as they are, as the MCP server does not list its tools: %s", error)
            await asyncio.sleep(SHORTEST_CHECK_SECONDS)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CHECK_SECONDS):
                    await self._wake.wait()
            self._wake.clear()
            self._is_ready.clear()
            await session.check_alive()

    def suspect(self) -> None:
        """Checks the server before it gets the next call."""
        self._is_ready.clear()
        self._wake.set()

    async def stop(self) -> None:
        await self._session.process.stop()
