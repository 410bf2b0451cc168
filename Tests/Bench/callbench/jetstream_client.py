"""The caller and the worker on JetStream. docs/contributing/benchmarking.md gives the reasons for this design.

A request starts with its reply subject, a space and its number. Each part of a result starts with that number."""

import asyncio
import contextlib
import itertools
import json
import logging
import os
import ssl

import nats
from workload import parts_of

NUMBER_BYTES = 8
# A worker asks for an acknowledgement after so many bytes. Two such batches in flight equal Posthouse's window.
BATCH_BYTES = 2 << 20

# asyncio warns whenever nats-py closes a TLS connection.
logging.getLogger("asyncio").addFilter(lambda record: "eof_received" not in record.getMessage())


async def dial(settings):
    tls = ssl.create_default_context(cafile=settings["ca"]) if settings["ca"] else None
    return await nats.connect(settings["url"], tls=tls, token=settings["token"], allow_reconnect=False)


async def create_streams(settings, replicas, leader):
    """Returns whether all leaders are on the server `leader`. Repeat it until they are."""
    async with await dial(settings) as link:
        streams = link.jetstream(timeout=2)
        common = {"storage": "file", "num_replicas": replicas}
        republish = {"src": "store.>", "dest": "reply.>"}
        await streams.add_stream(name="calls", subjects=["calls"], retention="workqueue", **common)
        await streams.add_stream(name="results", subjects=["store.>"], republish=republish, **common)
        await streams.add_consumer(
            "calls", durable_name="workers", deliver_subject="work", deliver_group="workers", ack_wait=900
        )
        if replicas == 1:
            return True
        groups = {
            "STREAM.LEADER.STEPDOWN.calls": await streams.stream_info("calls"),
            "STREAM.LEADER.STEPDOWN.results": await streams.stream_info("results"),
            "CONSUMER.LEADER.STEPDOWN.calls.workers": await streams.consumer_info("calls", "workers"),
        }
        misplaced = [subject for subject, info in groups.items() if info.cluster.leader != leader]
        for subject in misplaced:
            await link.request(f"$JS.API.{subject}", json.dumps({"placement": {"preferred": leader}}).encode())
        return not misplaced


async def serve(settings, on_ready):
    link = await dial(settings)
    streams = link.jetstream()
    answered = asyncio.Queue()

    async def store(subject, number, parts):
        """Returns the future of the last part's acknowledgement."""
        previous_batch = None
        size = 0
        for part in parts[:-1]:
            size += len(part)
            if size < BATCH_BYTES:
                await link.publish(subject, number + part)
                continue
            batch = await streams.publish_async(subject, number + part)
            if previous_batch:
                await previous_batch
            previous_batch = batch
            size = 0
        return await streams.publish_async(subject, number + parts[-1])

    async def answer(message):
        subject, _, body = message.data.partition(b" ")
        if subject.startswith(b"reply."):
            await link.publish(subject.decode(), body)
            await message.ack()
        else:
            stored = await store(subject.decode(), body[:NUMBER_BYTES], parts_of(body[NUMBER_BYTES:]))
            answered.put_nowait((message, stored))

    await link.subscribe("work", queue="workers", cb=answer)
    await link.flush()
    on_ready()
    while True:
        message, stored = await answered.get()
        await stored
        await message.ack()


class Caller:
    def __init__(self, link, subject):
        self.streams = link.jetstream()
        self.prefix = f"{subject} ".encode()
        self.numbers = itertools.count()
        self.waiting = {}

    async def receive(self, message):
        parts, count, done = self.waiting[message.data[:NUMBER_BYTES]]
        parts.append(message.data[NUMBER_BYTES:])
        if len(parts) == count:
            done.set_result(None)

    async def call(self, request):
        """Returns the parts of the result."""
        number = next(self.numbers).to_bytes(NUMBER_BYTES)
        parts = []
        done = asyncio.get_running_loop().create_future()
        self.waiting[number] = (parts, len(parts_of(request)), done)
        stored = await self.streams.publish_async("calls", self.prefix + number + request)
        await done
        await stored
        del self.waiting[number]
        return parts


@contextlib.asynccontextmanager
async def connect(settings):
    name = os.urandom(8).hex()
    async with await dial(settings) as link:
        caller = Caller(link, f"store.{name}" if settings["stores_results"] else f"reply.{name}")
        await link.subscribe(f"reply.{name}", cb=caller.receive)
        yield caller
