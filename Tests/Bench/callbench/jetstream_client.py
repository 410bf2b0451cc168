"""The caller and the worker on JetStream.

A request starts with its reply subject, a space and its number. Each message of a result starts with that number
and its kind.

Requests go through a work queue in files to a push consumer. The worker stores the result in a second stream, and
then acknowledges the request. It runs the same handler as ours, and bundles parts by the same rule. A job has a
`Nats-Msg-Id`, and its result has its own subject. These choices favour JetStream:

- Payloads are not encrypted end to end, and the clients sign in with a static token.
- The stream republishes stored parts to the caller, which therefore needs no consumer.
- The clients publish asynchronously. The worker asks for an acknowledgement only every 2 MiB and for the last part.
- Only a streamed result gets a task of its own. Stored results are never deleted.

In the column "JetStream, unstored", the worker replies on a plain subject, so a disconnected caller loses the reply."""

import asyncio
import contextlib
import functools
import itertools
import json
import logging
import os
import ssl
import uuid

import nats
from bundles import Bundler, split
from workload import CONCURRENCY, ECHO, JOB, PROMPT, answer

NUMBER_BYTES = 8
# The kinds of messages. A stream ends with LAST_BUNDLE, which may be empty.
WHOLE = b"w"
PART = b"p"
BUNDLE = b"b"
LAST_BUNDLE = b"l"
# A worker asks for an acknowledgement after so many bytes. Two such batches in flight equal Posthouse's window.
BATCH_BYTES = 2 << 20

# asyncio warns whenever nats-py closes a TLS connection.
logging.getLogger("asyncio").addFilter(lambda record: "eof_received" not in record.getMessage())


@functools.cache
def tls_context(ca):
    return ssl.create_default_context(cafile=ca)


async def dial(settings):
    tls = tls_context(settings["ca"]) if settings["ca"] else None
    return await nats.connect(settings["url"], tls=tls, token=settings["token"], allow_reconnect=False)


async def create_streams(settings, replicas, leader):
    """Returns whether all leaders are on the server `leader`. Repeat it until they are."""
    async with await dial(settings) as link:
        streams = link.jetstream(timeout=2)
        common = {"storage": "file", "num_replicas": replicas}
        republish = {"src": "store.>", "dest": "reply.>"}
        consumer = {"deliver_subject": "work", "deliver_group": "workers", "max_ack_pending": CONCURRENCY}
        await streams.add_stream(name="calls", subjects=["calls"], retention="workqueue", **common)
        await streams.add_stream(name="results", subjects=["store.>"], republish=republish, **common)
        await streams.add_consumer("calls", durable_name="workers", ack_wait=900, **consumer)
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


async def store_stream(link, streams, subject, number, parts):
    """Returns once the last part is stored."""
    late_bundle = None

    def send_late(bundle):
        nonlocal late_bundle
        late_bundle = asyncio.create_task(link.publish(subject, number + BUNDLE + bundle))

    bundler = Bundler(send_late)
    previous_batch = None
    size = 0
    async for part in parts:
        if late_bundle:
            await late_bundle
        is_held = bundler.hold(part)
        if (bundler.is_full or not is_held) and (bundle := bundler.release()):
            await link.publish(subject, number + BUNDLE + bundle)
        if is_held:
            continue
        size += len(part)
        if size < BATCH_BYTES:
            await link.publish(subject, number + PART + part)
            continue
        batch = await streams.publish_async(subject, number + PART + part)
        if previous_batch:
            await previous_batch
        previous_batch = batch
        size = 0
    last_bundle = bundler.release()
    if late_bundle:
        await late_bundle
    await (await streams.publish_async(subject, number + LAST_BUNDLE + last_bundle))


async def serve(settings, on_ready):
    link = await dial(settings)
    streams = link.jetstream()
    answered = asyncio.Queue()

    async def stream(message, subject, number, parts):
        await store_stream(link, streams, subject, number, parts)
        await message.ack()

    async def receive(message):
        subject, _, body = message.data.partition(b" ")
        number = body[:NUMBER_BYTES]
        result = answer(body[NUMBER_BYTES:])
        if not isinstance(result, bytes):
            tasks.create_task(stream(message, subject.decode(), number, result))
        elif subject.startswith(b"reply."):
            await link.publish(subject.decode(), number + WHOLE + result)
            await message.ack()
        else:
            answered.put_nowait((message, await streams.publish_async(subject.decode(), number + WHOLE + result)))

    async with asyncio.TaskGroup() as tasks:
        await link.subscribe("work", queue="workers", cb=receive)
        await link.flush()
        on_ready()
        while True:
            message, stored = await answered.get()
            await stored
            await message.ack()


class Caller:
    def __init__(self, link, subject):
        self.streams = link.jetstream()
        self.subject = subject
        self.numbers = itertools.count()
        # By the call's number, a function that takes each message of its result.
        self.receivers = {}

    async def receive(self, message):
        self.receivers[message.data[:NUMBER_BYTES]](message.data[NUMBER_BYTES:])

    async def submit(self, request, receiver):
        """Returns the call's number, and the future of the request's acknowledgement."""
        number = next(self.numbers).to_bytes(NUMBER_BYTES)
        self.receivers[number] = receiver
        subject = self.subject
        headers = None
        if request is JOB:
            # The stream drops a repeated key, and the result can be fetched by the key's subject.
            key = uuid.uuid4().hex
            subject = f"{subject}.{key}"
            headers = {"Nats-Msg-Id": key}
        message = b"%b %b%b" % (subject.encode(), number, request)
        return number, await self.streams.publish_async("calls", message, headers=headers)

    async def call(self, request):
        """Returns the parts of the result."""
        if not (request is ECHO or request is PROMPT or request is JOB):
            return [part async for part in self.stream(request)]
        done = asyncio.get_running_loop().create_future()
        number, stored = await self.submit(request, done.set_result)
        result = await done
        await stored
        del self.receivers[number]
        return [result[1:]]

    async def stream(self, request):
        messages = asyncio.Queue()
        number, stored = await self.submit(request, messages.put_nowait)
        kind = None
        while kind != LAST_BUNDLE:
            message = await messages.get()
            kind = message[:1]
            for part in [message[1:]] if kind == PART else split(message[1:]):
                yield part
        await stored
        del self.receivers[number]


@contextlib.asynccontextmanager
async def connect(settings):
    name = os.urandom(8).hex()
    async with await dial(settings) as link:
        caller = Caller(link, f"store.{name}" if settings["stores_results"] else f"reply.{name}")
        # Each job's result has a subject of its own.
        replies = f"reply.{name}.*" if settings["first_request"] == "job" else f"reply.{name}"
        await link.subscribe(replies, cb=caller.receive)
        yield caller
