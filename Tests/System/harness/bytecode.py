"""A cache of Python's bytecode for the many short processes of the tests."""

import os
import pathlib
import sys

FOLDER = pathlib.Path(__file__).resolve().parents[3] / "build/pycache"


def cache_bytecode() -> None:
    """Where Python writes no bytecode beside its sources, this process and its children store it in `FOLDER`.

    Container images often set PYTHONDONTWRITEBYTECODE, and each process would then compile all that it imports."""
    if os.environ.pop("PYTHONDONTWRITEBYTECODE", ""):
        sys.pycache_prefix = os.environ.setdefault("PYTHONPYCACHEPREFIX", str(FOLDER))
        sys.dont_write_bytecode = False
