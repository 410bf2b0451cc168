"""A tree of processes as a job object with a hidden console of its own."""

from __future__ import annotations

import asyncio
import ctypes
import errno
import os
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from ctypes import wintypes

assert sys.platform == "win32"

_CREATE_SUSPENDED = 0x4
_KILL_ON_JOB_CLOSE = 0x2000
_EXTENDED_LIMIT_INFORMATION = 9
# PROCESS_TERMINATE, PROCESS_SET_QUOTA and PROCESS_SUSPEND_RESUME.
_PROCESS_RIGHTS = 0x1 | 0x100 | 0x800
_BATCH_SUFFIXES = (".bat", ".cmd")
_SUFFIXES = (".com", ".exe", *_BATCH_SUFFIXES)
# cmd.exe expands these names although the environment lacks them.
_DYNAMIC_VARIABLES = ("CD", "CMDCMDLINE", "CMDEXTVERSION", "DATE", "ERRORLEVEL", "RANDOM", "TIME")

_kernel = ctypes.WinDLL("kernel32", use_last_error=True)
_kernel.CreateJobObjectW.restype = wintypes.HANDLE
_kernel.OpenProcess.restype = wintypes.HANDLE
_ntdll = ctypes.WinDLL("ntdll")


class _JobLimits(ctypes.Structure):
    """JOBOBJECT_EXTENDED_LIMIT_INFORMATION."""

    _fields_ = (
        ("time_limits", ctypes.c_int64 * 2),
        ("flags", wintypes.DWORD),
        ("working_set_sizes", ctypes.c_size_t * 2),
        ("process_limit", wintypes.DWORD),
        ("affinity", ctypes.c_size_t),
        ("scheduling_classes", wintypes.DWORD * 2),
        ("io_counters", ctypes.c_uint64 * 6),
        ("memory_sizes", ctypes.c_size_t * 4),
    )


def _checked(result: int | None) -> int:
    if not result:
        raise ctypes.WinError(ctypes.get_last_error())
    return result


def _find(program: str) -> str:
    """Windows itself tries only the suffix ``.exe``, but ``npx`` is ``npx.cmd``, beside a shell script ``npx``."""
    names = [program] if program.lower().endswith(_SUFFIXES) else [program + suffix for suffix in _SUFFIXES]
    folders = [""] if os.path.dirname(program) else [*os.get_exec_path(), ""]
    paths = (os.path.abspath(os.path.join(folder.strip('"'), name)) for folder in folders for name in names)
    return next(filter(os.path.isfile, paths), program)


def _quote(word: str) -> str:
    """Quotes a word both for cmd.exe, where ``&`` begins another command, and for the program behind a batch file."""
    if re.fullmatch(r"[\w@:./\\-]+", word):
        return word
    return '"' + re.sub(r'(\\+)(?="|\Z)', r"\1\1", word).replace('"', '""') + '"'


def _batch_line(command: Sequence[str], env: Mapping[str, str]) -> str:
    line = " ".join(map(_quote, command))
    names = "|".join(map(re.escape, [*env, *_DYNAMIC_VARIABLES]))
    if re.search(rf"[\r\n]|%({names})(:[^%]*)?%", line, re.IGNORECASE):
        raise OSError(errno.EINVAL, "a batch file cannot get a line break or a %VARIABLE%: run its program directly")
    return line


class ProcessTree:
    def __init__(self) -> None:
        self._job: wintypes.HANDLE | None = None

    async def start(self, protocol: asyncio.SubprocessProtocol, command: Sequence[str], env: Mapping[str, str]) -> None:
        """The child cannot write to this process's console, so the protocol gets its standard error too."""
        loop = asyncio.get_running_loop()
        words = [_find(command[0]), *command[1:]]
        # The child must not start a process before it is in the job.
        flags = subprocess.CREATE_NO_WINDOW | _CREATE_SUSPENDED
        if words[0].lower().endswith(_BATCH_SUFFIXES) and os.path.isfile(words[0]):
            starting = loop.subprocess_shell(lambda: protocol, _batch_line(words, env), env=env, creationflags=flags)
        else:
            starting = loop.subprocess_exec(lambda: protocol, *words, env=env, creationflags=flags)
        transport, _ = await starting
        self._adopt(transport.get_pid())

    def _adopt(self, pid: int) -> None:
        job = self._job = wintypes.HANDLE(_checked(_kernel.CreateJobObjectW(None, None)))
        limits = _JobLimits(flags=_KILL_ON_JOB_CLOSE)
        size = ctypes.sizeof(limits)
        _checked(_kernel.SetInformationJobObject(job, _EXTENDED_LIMIT_INFORMATION, ctypes.byref(limits), size))
        process = wintypes.HANDLE(_checked(_kernel.OpenProcess(_PROCESS_RIGHTS, False, pid)))
        try:
            _checked(_kernel.AssignProcessToJobObject(job, process))
            # `subprocess` has closed the handle of the child's thread, which ResumeThread would require.
            if status := _ntdll.NtResumeProcess(process):
                raise ctypes.WinError(_ntdll.RtlNtStatusToDosError(status))
        finally:
            _kernel.CloseHandle(process)

    def terminate(self) -> None:
        """No signal reaches another console, so this kills the processes."""
        if self._job:
            _kernel.CloseHandle(self._job)
            self._job = None

    async def kill(self) -> None:
        self.terminate()
