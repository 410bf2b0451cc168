"""Finds the agents that earlier runs of a notebook's cells have left open.

Elsewhere, two agents of one name are replicas. In a notebook the older one would answer calls with outdated code."""

from __future__ import annotations

import linecache
import sys
import types
from dataclasses import dataclass

from .._optional import imported


@dataclass(frozen=True)
class Origin:
    """The place in a notebook at which an agent was made."""

    # IPython numbers the runs of cells.
    run: int
    line: str


def origin() -> Origin | None:
    """None unless a cell of IPython or Jupyter is on this thread's stack."""
    get_shell = getattr(imported("IPython"), "get_ipython", None)
    if not (shell := get_shell and get_shell()):
        return None
    frame: types.FrameType | None = sys._getframe(1)
    while frame:
        if frame.f_globals is shell.user_global_ns and frame.f_code.co_name == "<module>":
            return Origin(shell.execution_count, linecache.getline(frame.f_code.co_filename, frame.f_lineno).strip())
        frame = frame.f_back
    return None
