"""``Agent`` for programs without asyncio. Any thread may use it; Ctrl-C gives a call up."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import TracebackType
from typing import Self

from . import _input
from ._members import Invitation
from ._orders import FoundAgent
from ._payload import END, Value
from ._skills import run_blocking
from .agent import CALL_SECONDS, GRACE_SECONDS, SUBMIT_SECONDS, AgentBase
from .client import Channel


class BlockingAgent(AgentBase):
    """``with BlockingAgent("reader") as agent``. ``Agent`` explains the methods."""

    def open(self) -> Self:
        run_blocking(self._open())
        return self

    def call(
        self, skill: str, request: Value = None, *, timeout: float | None = CALL_SECONDS, key: str | None = None
    ) -> Value:
        return run_blocking(self._skills.call(skill, request, timeout, key))

    def stream(
        self, skill: str, request: Value = None, *, timeout: float | None = CALL_SECONDS, key: str | None = None
    ) -> Iterator[Value]:
        # Dropping `parts` gives the call up: asyncio closes a generator in the loop that has run it.
        parts = self._skills.stream(skill, request, timeout, key)

        async def take() -> Value:
            return await anext(parts, END)

        while (part := run_blocking(take())) is not END:
            yield part

    def submit(self, skill: str, request: Value = None, *, key: str, timeout: float | None = SUBMIT_SECONDS) -> None:
        run_blocking(self._skills.submit(skill, request, timeout, key))

    def cancel(self, skill: str, key: str, timeout: float | None = 30.0) -> None:
        run_blocking(self._skills.probe(skill, timeout, _input.text(key, "key")))

    def start(self) -> None:
        run_blocking(self._start())

    def serve(self) -> None:
        run_blocking(self._serve())

    def discover(
        self, skill: str, tags: Mapping[str, str] | None = None, limit: int = 100, timeout: float | None = 30.0
    ) -> list[FoundAgent]:
        return self._client.discover(skill, tags, limit, timeout)

    def trust(self, name: str, tenant: str, fingerprint: str) -> None:
        self._client.trust(name, tenant, fingerprint)

    def trust_skill(self, skill: str, fingerprint: str) -> None:
        run_blocking(self._trust_skill(skill, fingerprint))

    def create_channel(self, name: str, timeout: float | None = None) -> Channel:
        return self._client.create_channel(name, timeout)

    def join_channel(self, name: str, invitation: Invitation | str, timeout: float = 60.0) -> Channel:
        return self._client.join_with_token(name, invitation, timeout)

    def open_channel(self, name: str, timeout: float | None = None) -> Channel:
        return self._client.open_channel(name, timeout)

    def close(self, grace: float = GRACE_SECONDS) -> None:
        if client := run_blocking(self._end_calls(grace)):
            client.close()

    def __enter__(self) -> Self:
        return self.open()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close(0 if error else GRACE_SECONDS)
