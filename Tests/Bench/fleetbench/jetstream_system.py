"""JetStream's side. A skill is a durable consumer of the tenant's work queue, and a job has a subject of its own.

A second stream stores the parts of results, and republishes them to the caller. An empty part ends a result.

A job's id is deduplicated for a day, and `fetch` reads the parts with an ordered consumer. JetStream encrypts
nothing, and checks no credential."""

import asyncio
import contextlib
import dataclasses
import socket
import subprocess
import tempfile
import uuid
from collections.abc import AsyncIterator

import nats
from harness.node import _die_with_parent, poll
from harness.ports import free_port
from harness.program import in_parallel
from harness.usage import Usage
from nats.aio.client import Client as Link
from nats.aio.msg import Msg
from nats.js.api import ConsumerConfig
from system import CALL_SECONDS, CONCURRENCY, Account, Client, Handler, System

# Posthouse recognises a repeated key for as long.
DUPLICATE_SECONDS = 86_400
START_SECONDS = 90


class JetStreamClient:
    def __init__(self, link: Link, tenant: str) -> None:
        self._streams = link.jetstream(timeout=60)
        self.inbox = uuid.uuid4().hex[:8]
        self._link = link
        self._tenant = tenant
        self._waiting: dict[str, asyncio.Queue[bytes]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def serve(self, skills: list[str], handler: Handler) -> None:
        async def answer(message: Msg) -> None:
            assert message.headers
            async for part in handler(message.data):
                await self._streams.publish_async(message.headers["reply"], part)
            await self._streams.publish(message.headers["reply"], b"")
            await message.ack()

        async def take(message: Msg) -> None:
            task = asyncio.create_task(answer(message))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

        async def subscribe(skill: str) -> None:
            config = ConsumerConfig(ack_wait=CALL_SECONDS, max_ack_pending=CONCURRENCY)
            subject = f"call.{self._tenant}.{skill}.*"
            await self._streams.subscribe(subject, skill, take, stream=self._tenant, manual_ack=True, config=config)

        await in_parallel(8, subscribe, skills)

    async def receive(self, message: Msg) -> None:
        if parts := self._waiting.get(message.subject.rpartition(".")[2]):
            parts.put_nowait(message.data)

    async def call(self, skill: str, request: bytes) -> AsyncIterator[bytes]:
        key = uuid.uuid4().hex[:12]
        self._waiting[key] = asyncio.Queue()
        await self._publish(skill, request, key)
        while part := await self._waiting[key].get():
            yield part
        del self._waiting[key]

    async def submit(self, skill: str, request: bytes) -> str:
        key = uuid.uuid4().hex
        await self._publish(skill, request, key)
        return key

    async def fetch(self, skill: str, key: str) -> AsyncIterator[bytes]:
        stream = f"{self._tenant}-results"
        reader = await self._streams.subscribe(self._result_subject(key), stream=stream, ordered_consumer=True)
        async for message in reader.messages:
            if not message.data:
                break
            yield message.data
        await reader.unsubscribe()

    async def close(self) -> None:
        await self._link.close()

    def _result_subject(self, key: str) -> str:
        return f"result.{self._tenant}.{self.inbox}.{key}"

    async def _publish(self, skill: str, request: bytes, key: str) -> None:
        headers = {"Nats-Msg-Id": key, "reply": self._result_subject(key)}
        await self._streams.publish(f"call.{self._tenant}.{skill}.{key}", request, headers=headers)


@dataclasses.dataclass
class JetStreamAccount:
    name: str
    url: str

    async def connect(self) -> Client:
        link = await nats.connect(
            self.url,
            pending_size=256 << 20,
            reconnect_time_wait=0.5,
            max_reconnect_attempts=-1,
            connect_timeout=20,
        )
        client = JetStreamClient(link, self.name)
        await link.subscribe(f"stored.{client.inbox}.*", cb=client.receive)
        return client

    async def create_streams(self) -> bool:
        """Returns False until JetStream is ready."""
        results = f"result.{self.name}.>"
        async with await nats.connect(self.url) as link:
            streams = link.jetstream(timeout=2)
            try:
                await streams.add_stream(
                    name=self.name,
                    subjects=[f"call.{self.name}.>"],
                    retention="workqueue",
                    duplicate_window=DUPLICATE_SECONDS,
                )
                await streams.add_stream(
                    name=f"{self.name}-results",
                    subjects=[results],
                    republish={"src": results, "dest": "stored.>"},
                )
            except nats.errors.Error:
                return False
        return True


class Server:
    def __init__(self, command: list[str]) -> None:
        self.port = free_port()
        self._command = [*command, "-js", "-a", "127.0.0.1", "-p", str(self.port)]
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(self._command, stderr=subprocess.DEVNULL, preexec_fn=_die_with_parent)
        if not poll(START_SECONDS, self._listens, 0.01):
            raise TimeoutError(f"nats-server does not listen: {' '.join(self._command)}")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def _listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0


class JetStream(System):
    def __init__(self, program: str, stack: contextlib.ExitStack) -> None:
        super().__init__(stack)
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="ph-fleet-"))
        self._server = Server([program, "-sd", folder])
        stack.callback(self._server.kill)

    def create_account(self, name: str) -> Account:
        account = JetStreamAccount(name, f"nats://127.0.0.1:{self._server.port}")
        if not poll(START_SECONDS, lambda: asyncio.run(account.create_streams()), 0.5):
            raise TimeoutError("JetStream is not ready")
        return account

    def restart(self) -> None:
        self._server.kill()
        self._server.start()

    def usage(self) -> Usage:
        return Usage.of([self._server.process.pid])
