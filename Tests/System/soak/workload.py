"""A caller's paced work, which is the same through the SDK and through the gateway. Only the checker judges it."""

import asyncio
import itertools
import os
import pathlib
import secrets
import signal
import time
from collections.abc import Sequence
from typing import Any, Protocol

from history import record
from plan import INTERVAL_SECONDS, REREAD_SECONDS, TIMEOUT_SECONDS

# The callers begin operations while this file exists.
SWITCH = pathlib.Path("working")
# The callers pause while this file exists.
REST = pathlib.Path("resting")
Request = dict[str, Any]


class Client(Protocol):
    """A job's key is the name of its operation. An error has the attributes `code` and `type`, as in the SDK."""

    async def call(self, skill: str, request: Request) -> Any: ...
    async def stream(self, skill: str, request: Request) -> list[Any]: ...
    async def submit(self, skill: str, request: Request, delay: float = 0) -> Any: ...
    async def result(self, job: Any) -> Any: ...
    async def parts(self, job: Any) -> list[Any]: ...
    async def question(self, job: Any) -> tuple[Any, Any]: ...
    async def answer(self, job: Any, question: Any, value: bool) -> None: ...
    async def cancel(self, job: Any) -> str: ...


def termination() -> asyncio.Event:
    event = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, event.set)
    return event


class Workload:
    def __init__(self, client: Client) -> None:
        self._client = client

    async def run(self, kinds: Sequence[str], stop: asyncio.Event) -> None:
        while not SWITCH.exists():
            await asyncio.sleep(0.2)
        async with asyncio.TaskGroup() as operations:
            for number, kind in enumerate(itertools.cycle(kinds)):
                while REST.exists():
                    await asyncio.sleep(0.5)
                if stop.is_set() or not SWITCH.exists():
                    break
                operations.create_task(self._operate(kind, number))
                await asyncio.sleep(INTERVAL_SECONDS / len(kinds))
        record("idle")

    async def _operate(self, kind: str, number: int) -> None:
        op = f"{os.environ['SOAK_NAME']}.{kind}.{number}"
        # The period is a prime, so that every kind of work gets large requests.
        request = {"op": op, "padding": secrets.token_hex(50_000 if number % 61 == 60 else 500)}
        record("begin", op=op, kind=kind)
        try:
            await self._perform(kind, op, request)
        except Exception as error:
            record("error", op=op, code=getattr(error, "code", None), text=repr(error))
        record("end", op=op)

    async def _perform(self, kind: str, op: str, request: Request) -> None:
        client = self._client
        match kind:
            case "call" | "once" | "payroll":
                record("result", op=op, value=await client.call(kind, request))
            case "stream":
                record("result", op=op, value=await client.stream(kind, request))
            case "feed":
                record("result", op=op, value=await client.parts(await self._submit(kind, request)))
            case "job":
                record("result", op=op, value=await self._result_after_rollback(await self._submit(kind, request)))
                again = time.monotonic() + REREAD_SECONDS
                while SWITCH.exists() and (time.monotonic() < again or REST.exists()):
                    await asyncio.sleep(2)
                record("result", op=op, value=await client.result(await client.submit(kind, request)))
            case "approval":
                job = await self._submit(kind, request)
                question, value = await client.question(job)
                await asyncio.sleep(1)
                is_approved = secrets.choice((True, False))
                record("answer", op=op, question=value, answer=is_approved)
                await client.answer(job, question, is_approved)
                record("result", op=op, value=await client.result(job))
            case "cancel":
                job = await self._submit("job", request, delay=TIMEOUT_SECONDS)
                record("cancelled", op=op, state=await client.cancel(job))
            case "delayed":
                await self._submit("job", request, delay=20)

    async def _submit(self, skill: str, request: Request, delay: float = 0) -> Any:
        job = await self._client.submit(skill, request, delay)
        record("stored", op=request["op"], delay=delay)
        return job

    async def _result_after_rollback(self, job: Any) -> Any:
        """A job that the canary has failed gets its result when the operator has retried it."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            try:
                return await self._client.result(job)
            except Exception as error:
                if getattr(error, "type", None) != "BadRelease" or time.monotonic() > deadline:
                    raise
            await asyncio.sleep(2)
