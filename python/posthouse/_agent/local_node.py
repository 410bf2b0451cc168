"""Waits for the node of an agent without settings, whose tenant and directory depend on which node that is."""

from __future__ import annotations

import asyncio
import os
import time

from ..errors import AuthError
from . import log_events
from .connection import Connection
from .credential import dev_folder, find_dev
from .requests import Request
from .settings import API, Settings

_POLL_SECONDS = 0.1
# Seconds for `posthouse dev` to write its credential after its node has begun to answer.
_CREDENTIAL_SECONDS = 5.0


async def wait(settings: Settings) -> None:
    """Returns once ``posthouse dev`` runs, or a node at the default URL accepts the agent. Raises after 30 s."""
    if find_dev():
        return
    log_events.start()
    request = Request(Connection(api=API), "locate", {"url": API, **settings.access_fields()}, bool)
    locating = asyncio.create_task(request.run_async())
    try:
        while not locating.done():
            if find_dev():
                return
            await asyncio.wait([locating], timeout=_POLL_SECONDS)
        locating.result()
    except AuthError:
        end = time.monotonic() + _CREDENTIAL_SECONDS
        while not find_dev():
            if time.monotonic() > end or not os.path.isdir(dev_folder()):
                raise
            await asyncio.sleep(_POLL_SECONDS)
    finally:
        locating.cancel()
