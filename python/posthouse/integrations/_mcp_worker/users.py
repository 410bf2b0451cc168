"""Runs one process of the MCP server for each end user, so that users do not see each other's state.

A user is a ``Caller.id``, so equal names behind different callers or tenants are different users. At
``--max-users``, a further user replaces the server that has been idle longest, if that is at least ``--user-idle``.
Otherwise the call fails with the type ``TooManyUsers``. If a user's server cannot start, for example because its
port is in use, the type is ``ServerNotStarted``.

If a user's server was replaced, has exited or hangs, that user's next call fails with the type ``StateLost``, and
the following call starts a new server. A call does not name its session, so the user's other sessions go on with the
new server and hear nothing."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator

from ..._calls.payload import Value
from ...call import Call, HandlerError
from .._bridge.tables import Recent
from .options import Options
from .process import Json
from .questions import StateLost
from .supervisor import Supervisor

logger = logging.getLogger("posthouse")

# The users who have not yet heard that their server is gone. Beyond this number, the earliest is forgotten.
MOST_LOSSES = 100_000


class TooManyUsers(HandlerError):
    """Each of the worker's servers is in use by another user."""


class ServerNotStarted(HandlerError):
    """The user's server has failed to start."""


class _UserServer:
    def __init__(self, options: Options) -> None:
        self.supervisor = Supervisor(options)
        # Set once the start has succeeded or failed.
        self.has_started = asyncio.Event()
        self.start_failure: Exception | None = None
        # Whether a call may have left state in the server.
        self.was_used = False
        self.running_calls = 0
        # The end of the last call, by `time.monotonic`.
        self.last_use = time.monotonic()


class UserServers:
    def __init__(self, options: Options) -> None:
        self._options = options
        # The servers that start or run, by user. There are at most `max_users`.
        self._servers: dict[str, _UserServer] = {}
        # These two include the servers that are still exiting.
        self._tasks: dict[_UserServer, asyncio.Task[None]] = {}
        self._processes = asyncio.Semaphore(options.max_users)
        # Why each user's server is gone.
        self._losses: Recent[str] = Recent(MOST_LOSSES)

    @contextlib.asynccontextmanager
    async def server_for(self, call: Call[Value]) -> AsyncIterator[Supervisor]:
        """Yields the started server of the call's user, which is not replaced meanwhile."""
        server = self._servers.get(call.caller.id) or self._add(call)
        server.running_calls += 1
        try:
            await server.has_started.wait()
            if server.start_failure:
                raise ServerNotStarted(
                    f"the tool was not run, as this user's server has not started: {server.start_failure}"
                )
            server.was_used = True
            yield server.supervisor
        finally:
            server.running_calls -= 1
            server.last_use = time.monotonic()

    def _add(self, call: Call[Value]) -> _UserServer:
        user = call.caller.id
        if call.state:
            raise StateLost
        if cause := self._losses.pop(user):
            raise StateLost(
                f"this user's state is lost, because {cause}. The next call starts a new server, without that state"
            )
        if len(self._servers) >= self._options.max_users:
            self._stop_idle_server()
        server = self._servers[user] = _UserServer(self._options)
        task = self._tasks[server] = asyncio.create_task(self._run(user, server))
        task.add_done_callback(lambda _: self._tasks.pop(server))
        return server

    def _stop_idle_server(self) -> None:
        """Stops the server that was idle longest. Those that wait for an answer go last."""
        used_before = time.monotonic() - self._options.user_idle_seconds
        idle = {
            user: one for user, one in self._servers.items() if not one.running_calls and one.last_use <= used_before
        }
        if not idle:
            logger.warning("a new user is refused, as %d users' servers are in use (--max-users)", len(self._servers))
            raise TooManyUsers("the tool was not run, as the worker has reached its limit of users. Try again later")
        user = min(idle, key=lambda one: (idle[one].supervisor.awaits_answer, idle[one].last_use))
        self._tasks[idle[user]].cancel()
        self._remove(user, "the idle MCP server was stopped for another user")

    def _remove(self, user: str, cause: str) -> None:
        server = self._servers.pop(user)
        logger.info("the server of the user %r is gone: %s", user, cause)
        if server.was_used:
            self._losses.put(user, cause)

    async def _run(self, user: str, server: _UserServer) -> None:
        async with self._processes:
            try:
                await server.supervisor.start()
                server.has_started.set()
                await server.supervisor.watch(_ignore_tools)
            except Exception as error:
                if not server.has_started.is_set():
                    logger.error("cannot start a user's server (if only one can run, see --share-server): %s", error)
                    server.start_failure = error
                    server.has_started.set()
                self._remove(user, str(error))
            finally:
                await server.supervisor.stop()

    async def stop(self) -> None:
        for server in self._servers.values():
            self._tasks[server].cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)


async def _ignore_tools(tools: list[Json]) -> None:
    """All users see one catalogue, so only the shared server's tools are published."""
