"""The minimal client of session.md."""

import asyncio
import contextlib
import itertools
import time
from collections.abc import AsyncIterator
from typing import Protocol

from .carrier import GrpcCall, open_call
from .credentials import Credential
from .errors import CallError, relay_error, require
from .schema import Frame, Message, Response, decode, encode


class Receiver(Protocol):
    def receive(self, response: Message) -> None: ...
    def tick(self) -> None: ...
    def end(self, error: Exception) -> None: ...


class Transfers:
    """Joins the fragments that one end of a session receives."""

    def __init__(self) -> None:
        self.received = 0
        self._open: dict[int, bytes] = {}

    def add(self, frame: Message) -> bytes | None:
        """Returns the message that the frame completes, if any."""
        require(frame.kind != Frame.KIND_ACK or not frame.bytes, "an ACK, although this client sends no transfers")
        if frame.kind not in (Frame.KIND_MESSAGE, Frame.KIND_FRAGMENT):
            return None
        require(frame.attachment, "a message without an attachment")
        data: bytes = frame.data
        if not frame.transfer:
            require(frame.kind == Frame.KIND_MESSAGE, "a fragment without a transfer")
            return data
        self.received += len(data)
        joined = self._open.pop(frame.transfer, b"") + data
        if frame.kind == Frame.KIND_MESSAGE:
            return joined if data else None
        self._open[frame.transfer] = joined
        require(len(self._open) <= 16 and len(joined) <= 2 << 20, "the transfers exceed their limits")
        return None


class Session:
    """Carries the attachments of one agent. At each heartbeat it sends PING, and lets the attachments renew."""

    def __init__(self, credential: Credential, call: GrpcCall, heartbeat: float) -> None:
        self.credential = credential
        self.heartbeat = heartbeat
        self.pongs = 0
        self._call = call
        self._error: Exception | None = None
        self._numbers = itertools.count(1)
        self._attachments: dict[int, Receiver] = {}
        self._stamp = 0
        # The windows of the attachments bound the pieces in this queue.
        self._outbox: asyncio.Queue[bytes] = asyncio.Queue()
        self.send(Frame.KIND_PING, stamp=self.stamp())

    def stamp(self) -> int:
        """Returns the monotonic clock in microseconds, and never the same value twice."""
        self._stamp = max(self._stamp + 1, time.monotonic_ns() // 1000)
        return self._stamp

    def send(self, kind: int, **fields: object) -> None:
        self._outbox.put_nowait(encode(Frame(kind=kind, **fields)))

    def attach(self, receiver: Receiver) -> int:
        if self._error:
            raise self._error
        number = next(self._numbers)
        self._attachments[number] = receiver
        return number

    def detach(self, number: int, error: Exception) -> None:
        if receiver := self._attachments.pop(number, None):
            self.send(Frame.KIND_DETACH, attachment=number)
            receiver.end(error)

    async def run(self) -> None:
        error: Exception = CallError("unavailable", "the session is closed")
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._write())
                tasks.create_task(self._read())
                tasks.create_task(self._beat())
        except ExceptionGroup as errors:
            error = errors.exceptions[0]
        finally:
            self._error = error
            for number in list(self._attachments):
                self.detach(number, error)

    async def _write(self) -> None:
        while True:
            await self._call.send(await self._outbox.get())

    async def _beat(self) -> None:
        while True:
            await asyncio.sleep(self.heartbeat)
            self.send(Frame.KIND_PING, stamp=self.stamp())
            for receiver in list(self._attachments.values()):
                receiver.tick()

    async def _read(self) -> None:
        transfers = Transfers()
        while True:
            frame = decode(Frame, await self._call.receive())
            message = transfers.add(frame)
            if frame.transfer:
                self.send(Frame.KIND_ACK, bytes=transfers.received)
            if frame.kind == Frame.KIND_PONG:
                self.pongs += 1
            if frame.attachment not in self._attachments:
                continue
            if frame.kind == Frame.KIND_DETACH:
                self._attachments.pop(frame.attachment).end(relay_error(frame.code, frame.reason, frame.status))
            elif message is not None:
                self._attachments[frame.attachment].receive(decode(Response, message))


@contextlib.asynccontextmanager
async def connect(credential: Credential, heartbeat: float = 2) -> AsyncIterator[Session]:
    """Opens a session. `heartbeat` is 0.2 to 2 seconds, and a worker's lease lasts five heartbeats."""
    async with open_call(credential, "/posthouse.v1.QueueService/Session") as call:
        session = Session(credential, call, heartbeat)
        task = asyncio.create_task(session.run())
        try:
            yield session
        finally:
            task.cancel()
            await asyncio.wait([task])
