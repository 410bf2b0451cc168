"""Returns free memory to the system.

glibc shrinks its heap only from the end, so the gateway would stay as large as its largest burst of requests."""

from __future__ import annotations

import asyncio
import ctypes
import sys

TRIM_SECONDS = 10


async def keep_trimmed() -> None:
    """Runs until it is cancelled, or returns at once if the C library has no ``malloc_trim``."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None) if sys.platform == "linux" else None
    while trim:
        await asyncio.sleep(TRIM_SECONDS)
        trim(ctypes.c_size_t(0))
