"""The caller and the worker on Temporal. A job is a standalone activity, which needs no workflow."""

import contextlib
import datetime
import uuid
from collections.abc import AsyncIterator, Callable
from typing import Any

from temporalio import activity
from temporalio.client import Client
from temporalio.worker import PollerBehaviorSimpleMaximum, Worker

QUEUE = "work"
# An overloaded server can lose a dispatch, and repeats it only after this time.
TIMEOUT = datetime.timedelta(seconds=3)


@activity.defn
async def echo(request: bytes) -> bytes:
    return request


async def serve(settings: dict[str, Any], on_ready: Callable[[], None]) -> None:
    worker = Worker(
        await Client.connect(settings["address"]),
        task_queue=QUEUE,
        activities=[echo],
        max_concurrent_activities=128,
        activity_task_poller_behavior=PollerBehaviorSimpleMaximum(16),
    )
    on_ready()
    await worker.run()


class Caller:
    def __init__(self, client: Client) -> None:
        self.client = client

    async def call(self, request: bytes) -> list[bytes]:
        """Returns the parts of the result."""
        key = uuid.uuid4().hex
        return [
            await self.client.execute_activity(echo, request, id=key, task_queue=QUEUE, start_to_close_timeout=TIMEOUT)
        ]


@contextlib.asynccontextmanager
async def connect(settings: dict[str, Any]) -> AsyncIterator[Caller]:
    yield Caller(await Client.connect(settings["address"]))
