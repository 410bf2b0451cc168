"""A tree of processes as a process group in a session of its own."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import Mapping, Sequence

assert sys.platform != "win32"

# Kills the process group when the pipe from this process closes, so also when this process is killed.
_KEEPER = 'trap "" TERM INT HUP; read -r line; kill -9 "-$0" 2>/dev/null'


class ProcessTree:
    def __init__(self) -> None:
        self._group = 0
        self._keeper: asyncio.subprocess.Process | None = None

    async def start(self, protocol: asyncio.SubprocessProtocol, command: Sequence[str], env: Mapping[str, str]) -> None:
        """The child shares this process's standard error."""
        transport, _ = await asyncio.get_running_loop().subprocess_exec(
            lambda: protocol, *command, stderr=None, env=env, start_new_session=True
        )
        self._group = transport.get_pid()
        self._keeper = await asyncio.create_subprocess_exec(
            "/bin/sh", "-c", _KEEPER, str(self._group), stdin=asyncio.subprocess.PIPE, env={}, start_new_session=True
        )

    def terminate(self) -> None:
        self._send(signal.SIGTERM)

    async def kill(self) -> None:
        self._send(signal.SIGKILL)
        if self._keeper and self._keeper.stdin:
            self._keeper.stdin.close()
            await self._keeper.wait()

    def _send(self, number: int) -> None:
        if self._group:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self._group, number)
