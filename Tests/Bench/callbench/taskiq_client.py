"""The caller and the worker on Taskiq.

One worker process uses a stream in a Redis of its own, with an append-only file, hiredis, uvloop and orjson. As in
Posthouse, a job is acknowledged after it has run, and its result is stored. The worker does not parse arguments, and
prefetches 128 tasks, as Taskiq's manual advises for high rates (https://taskiq-python.github.io/guide/cli.html). The
caller polls for results, with a pause of 0.5 ms for each job in flight."""

import asyncio
import contextlib

import uvloop
from taskiq.receiver import Receiver
from taskiq.serializers import ORJSONSerializer
from taskiq_redis import RedisAsyncResultBackend, RedisStreamBroker

# A caller polls for its result. The pause grows with the calls in flight, so that the polls leave the CPU to the jobs.
POLL_SECONDS_PER_CALL = 0.0005

asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())


async def echo(request):
    return request


def echo_task(settings):
    results = RedisAsyncResultBackend(settings["url"], serializer=ORJSONSerializer())
    broker = RedisStreamBroker(settings["url"]).with_result_backend(results).with_serializer(ORJSONSerializer())
    return broker.task(echo)


async def serve(settings, on_ready):
    broker = echo_task(settings).broker
    broker.is_worker_process = True
    await broker.startup()
    on_ready()
    receiver = Receiver(broker, validate_params=False, max_async_tasks=128, max_prefetch=128, run_startup=False)
    await receiver.listen(asyncio.Event())


class Caller:
    def __init__(self, task):
        self.task = task
        self.in_flight = 0

    async def call(self, request):
        """Returns the parts of the result."""
        self.in_flight += 1
        job = await self.task.kiq(request.decode())
        pause = POLL_SECONDS_PER_CALL * self.in_flight
        # A poll straight after the submission would find no result.
        await asyncio.sleep(pause)
        result = await job.wait_result(check_interval=pause, timeout=60)
        self.in_flight -= 1
        return [result.return_value.encode()]


@contextlib.asynccontextmanager
async def connect(settings):
    task = echo_task(settings)
    await task.broker.startup()
    yield Caller(task)
    await task.broker.shutdown()
