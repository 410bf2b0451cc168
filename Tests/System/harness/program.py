"""An async generator that runs in a process of its own, one step at a time."""

import asyncio
import logging
import multiprocessing
import os
import resource
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from multiprocessing.connection import Connection
from typing import Any, Self, TypeVar

from harness.node import _die_with_parent
from harness.usage import Usage

Steps = Callable[..., AsyncIterator[object]]
Item = TypeVar("Item")


async def in_parallel(width: int, action: Callable[[Item], Awaitable[object]], items: Iterable[Item]) -> None:
    """Starts the action for the items in their order, with at most `width` running."""
    remaining = iter(items)

    async def take_turns() -> None:
        for item in remaining:
            await action(item)

    await asyncio.gather(*(take_turns() for _ in range(width)))


def _run(pipe: Connection, steps: Steps, arguments: tuple[object, ...]) -> None:
    async def answer() -> None:
        values = steps(*arguments)
        while await asyncio.to_thread(pipe.recv):
            try:
                pipe.send(await anext(values))
            except Exception as error:
                pipe.send(RuntimeError(f"{steps.__name__}: {error!r}"))

    # The kernel schedules each session as one group, which the program must not share with its servers.
    os.setsid()
    _die_with_parent()
    logging.disable(logging.ERROR)
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    asyncio.run(answer())


class Program:
    """The generator's tasks go on between its steps."""

    def __init__(self, steps: Steps, *arguments: object) -> None:
        context = multiprocessing.get_context("spawn")
        self._name = steps.__name__
        self._pipe, far_end = context.Pipe()
        self._process = context.Process(target=_run, args=(far_end, steps, arguments), daemon=True)
        self._process.start()
        far_end.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def step(self, seconds: float = 600) -> Any:
        """Runs the generator to its next `yield`, and returns that value."""
        self._pipe.send(True)
        if not self._pipe.poll(seconds):
            raise TimeoutError(f"{self._name} has not answered within {seconds:g} s")
        value = self._pipe.recv()
        if isinstance(value, Exception):
            raise value
        return value

    def usage(self) -> Usage:
        assert self._process.pid
        return Usage.of([self._process.pid])

    def kill(self) -> None:
        self._process.kill()
        self._process.join()
