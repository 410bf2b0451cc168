"""Libraries that the package uses only if the program does."""

from __future__ import annotations

import importlib
import sys
from types import ModuleType


def imported(name: str) -> ModuleType | None:
    """Returns the module, or None if the program has not imported it.

    ``sys.modules`` also holds a module that another thread is still importing. ``import_module`` waits for it."""
    return importlib.import_module(name) if sys.modules.get(name) else None
