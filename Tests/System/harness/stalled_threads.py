"""Stops single threads of a child process, as long work on an event loop would."""

import contextlib
import ctypes
import os
import pathlib
from collections.abc import Iterator

from harness.node import poll

PTRACE_DETACH = 17
PTRACE_SEIZE = 0x4206
PTRACE_INTERRUPT = 0x4207
# waitpid's __WALL: the child may be a thread.
WAIT_ALL = 0x40000000


def _ptrace(request: int, thread: int) -> None:
    if ctypes.CDLL(None, use_errno=True).ptrace(request, thread, None, None):
        raise OSError(ctypes.get_errno(), "ptrace")


@contextlib.contextmanager
def stalled_thread(pid: int, name: str) -> Iterator[None]:
    """Stops the thread with this name, while the other threads of the process go on."""
    tasks = pathlib.Path(f"/proc/{pid}/task").iterdir()
    task = next(task for task in tasks if (task / "comm").read_text().strip() == name)
    thread = int(task.name)
    _ptrace(PTRACE_SEIZE, thread)
    # A running thread may hold a lock that the others need.
    poll(10, lambda: "(sleeping)" in (task / "status").read_text())
    _ptrace(PTRACE_INTERRUPT, thread)
    os.waitpid(thread, WAIT_ALL)
    try:
        yield
    finally:
        _ptrace(PTRACE_DETACH, thread)
