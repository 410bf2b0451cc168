"""The caller and the worker on Celery.

One worker process uses a Redis of its own, with an append-only file and the parser hiredis. As in Posthouse, a job
is acknowledged after it has run, and its result is stored. The worker prefetches 128 tasks, as Celery's guide to
optimizing advises for short tasks (https://docs.celeryq.dev/en/stable/userguide/optimizing.html). Its solo pool
hands no task to another process. The guide's transient queues are left out, because they can lose jobs."""

import asyncio
import contextlib

from celery import Celery, signals


def echo(request):
    return request


def echo_task(settings):
    app = Celery(broker=settings["url"], backend=settings["url"])
    app.conf.update(
        task_acks_late=True,
        task_serializer="msgpack",
        result_serializer="msgpack",
        accept_content=["msgpack"],
        worker_prefetch_multiplier=128,
        worker_disable_rate_limits=True,
        worker_redirect_stdouts=False,
    )
    return app.task(echo)


async def serve(settings, on_ready):
    signals.worker_ready.connect(lambda **_: on_ready(), weak=False)
    worker = echo_task(settings).app.Worker(
        pool="solo",
        concurrency=1,
        quiet=True,
        loglevel="ERROR",
        without_gossip=True,
        without_mingle=True,
        without_heartbeat=True,
    )
    worker.start()


class Caller:
    def __init__(self, task):
        self.task = task

    async def call(self, request):
        """Returns the parts of the result."""
        result = self.task.delay(request)
        # Celery's client blocks. The other calls take their turns first, so the thread waits only for the oldest one.
        await asyncio.sleep(0)
        return [result.get(timeout=60)]


@contextlib.asynccontextmanager
async def connect(settings):
    yield Caller(echo_task(settings))
