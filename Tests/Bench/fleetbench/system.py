"""The interface that both systems offer to the rows and to the agents' programs."""

import abc
import contextlib
from collections.abc import AsyncIterator, Callable
from typing import Protocol

from harness.program import Program, Steps
from harness.usage import Usage

Handler = Callable[[bytes], AsyncIterator[bytes]]
CONCURRENCY = 4096
CALL_SECONDS = 200


class Client(Protocol):
    async def serve(self, skills: list[str], handler: Handler) -> None: ...

    def call(self, skill: str, request: bytes) -> AsyncIterator[bytes]: ...

    async def submit(self, skill: str, request: bytes) -> str:
        """Returns the job's key once the job is stored."""

    def fetch(self, skill: str, key: str) -> AsyncIterator[bytes]:
        """Yields the parts of a job's result, beginning with the first."""

    async def close(self) -> None: ...


class Account(Protocol):
    """A tenant's access to the servers. It is pickled for the agents' processes."""

    async def connect(self) -> Client: ...


class System(abc.ABC):
    """Servers and agents' processes. All stop with the given stack."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack = stack

    def run(self, steps: Steps, *arguments: object) -> Program:
        return self.stack.enter_context(Program(steps, *arguments))

    @abc.abstractmethod
    def create_account(self, name: str) -> Account: ...

    @abc.abstractmethod
    def restart(self) -> None:
        """Kills the server, and starts it again."""

    @abc.abstractmethod
    def usage(self) -> Usage: ...
