"""Refuses agents where their threads cannot run: after a fork, and among greenlets."""

from __future__ import annotations

from .._optional import imported
from .._system.threads import after_fork
from ..errors import PosthouseError

# A back end's threads do not go along with a fork.
_used = False
_forked = False


def note_threads() -> None:
    """From here on, a forked child cannot have agents."""
    global _used
    _used = True


def _note_fork() -> None:
    global _forked
    _forked = _forked or _used


after_fork(_note_fork)


def is_forked() -> bool:
    """Whether this is a child of a process with agents."""
    return _forked


def check_fork() -> None:
    """Raises in a child of a process with agents. Before any lock is taken: its holder may not be in this process."""
    if _forked:
        remedy = (
            "open no agent before the fork: open it in the child, as in gunicorn's post_fork hook, "
            "or use multiprocessing's 'spawn' start method"
        )
        raise PosthouseError(
            f"runtime error: this process was forked from one with agents, and their threads are not in it ({remedy})",
            "forked",
            remedy,
        )


def check_threads() -> None:
    """Raises if threads are greenlets: the first wait in the library would then stop the whole program."""
    gevent = imported("gevent.monkey")
    eventlet = imported("eventlet.patcher")
    if gevent and gevent.is_module_patched("threading"):
        patcher = "gevent"
    elif eventlet and eventlet.is_monkey_patched("thread"):
        patcher = "eventlet"
    else:
        return
    remedy = "use real threads, such as gunicorn's gthread worker or Celery's threads pool"
    raise PosthouseError(
        f"runtime error: {patcher} has replaced threads with greenlets, and an agent waits in native code, "
        f"which would block all of them ({remedy})",
        "unimplemented",
        remedy,
    )
