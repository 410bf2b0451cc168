"""The state of an agent's connection to its relay, and the errors that are made of it."""

from __future__ import annotations

import contextlib
import time
from dataclasses import dataclass, fields
from typing import Literal

from .._backend import async_wait, library
from .._backend.library import Answer, Call
from ..errors import AuthError, PosthouseError, TransportError

# Seconds to wait for the state while an error is made. The library answers from memory.
_ASKING = 0.25
_API_METHODS = {"create", "join", "join_added", "invite", "add_agent", "offer_packages", "tenant"}
_REGISTRY_METHODS = {"register", "unregister", "discover"}


@dataclass(frozen=True)
class ConnectionState:
    """The state of an agent's connection to the relay.

    Attributes:
        state: An agent is ``idle`` until it needs the relay. It keeps retrying while ``disconnected`` or ``refused``.
        address: The relay's address.
        error: The cause of the last failure, or empty.
        code: The error code of the last failure, or empty.
        kind: The library's kind of that error, or empty.
        carrier: ``http2``, ``http3`` or ``websocket``. It is empty until the agent has reached a node.
    """

    state: Literal["idle", "connecting", "connected", "disconnected", "refused"]
    address: str
    error: str = ""
    code: str = ""
    kind: str = ""
    carrier: str = ""

    @staticmethod
    def of(answer: Answer) -> ConnectionState:
        return ConnectionState(*(answer.fields.get(field.name, "") for field in fields(ConnectionState)))


@dataclass(frozen=True)
class Connection:
    """An agent's number in the library, and the addresses that it was given. The token API names the empty ones."""

    agent: int = 0
    relay: str = ""
    api: str = ""
    registry: str = ""

    def _ask(self) -> Call:
        return library.begin("connection", {"agent": self.agent})

    def _read(self, call: Call) -> ConnectionState:
        with contextlib.suppress(PosthouseError):
            if call.wait(0):
                return ConnectionState.of(call.answer())
        call.cancel()
        return ConnectionState("idle", self.relay or self.api)

    def state(self) -> ConnectionState:
        call = self._ask()
        call.wait(_ASKING)
        return self._read(call)

    async def state_async(self) -> ConnectionState:
        call = self._ask()
        await async_wait.finish(call, time.monotonic() + _ASKING)
        return self._read(call)

    def timed_out(self, what: str) -> PosthouseError:
        """The error for a call that got no answer in time."""
        return self._explain(what, self.state())

    async def timed_out_async(self, what: str) -> PosthouseError:
        return self._explain(what, await self.state_async())

    def _explain(self, what: str, now: ConnectionState) -> PosthouseError:
        if error := refusal(now):
            return error
        text = f"transport error: no answer in time for {what}: relay {now.address or self.relay} is {now.state}"
        if now.error:
            text += f", last error: {now.error}"
        if what in _API_METHODS:
            text += f"; token API {self.api}"
        if what in _REGISTRY_METHODS and self.registry:
            text += f"; registry {self.registry}"
        remedy = "pass a longer timeout" if now.state == "connected" else "check the address and that the relay runs"
        return TransportError(f"{text} ({remedy})", "timeout", remedy)


def refusal(now: ConnectionState) -> AuthError | None:
    """The error for an agent whose credentials the relay refuses; None for any other."""
    if now.state != "refused" or now.kind != "auth error":
        return None
    cause = now.error.removeprefix("auth error: ")
    return AuthError(f"auth error: {now.address} refuses this agent: {cause}", now.code, "pass a valid api_key")
