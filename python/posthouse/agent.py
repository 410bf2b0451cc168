"""The package's front door: an agent that calls skills, serves them, and talks in channels."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from types import TracebackType
from typing import Self, TypeVar

from . import _home, _input, aio
from ._issuer import IssuerToken
from ._members import Invitation
from ._orders import FoundAgent, Skill
from ._payload import Value
from ._port import closed_error
from ._skills import Skills
from ._worker import Handler, Terms, Worker
from .client import KEY_UPDATE_SECONDS, SkytaleClient, default_directory
from .errors import SkytaleError

logger = logging.getLogger("posthouse")
H = TypeVar("H", bound=Handler)

CALL_SECONDS = 60.0
SUBMIT_SECONDS = 3_600.0
GRACE_SECONDS = 10.0
# A skill works without the registry, so a silent one delays the start no longer than this.
REGISTRY_SECONDS = 2.0
# The tag of a registered skill that has the name to call it by.
QUEUE_TAG = "posthouse.queue"


class AgentBase:
    """The settings and skills of ``Agent`` and ``BlockingAgent``."""

    def __init__(
        self,
        name: str,
        url: str | None = None,
        api_key: str | IssuerToken | None = None,
        *,
        data_dir: _input.Path | None = None,
        skill_secret: str | None = None,
        authority: _input.Path | None = None,
        relay: str | None = None,
        registry: str | None = None,
        registration: str | None = None,
        requires_verified: bool = True,
        key_update_interval: float | None = KEY_UPDATE_SECONDS,
    ) -> None:
        """``url`` is the token API's address, or several with commas; ``relay`` and ``registry`` override the ports
        that it names. Defaults come from ``POSTHOUSE_URL``, ``POSTHOUSE_API_KEY``, ``POSTHOUSE_DATA_DIR`` and
        ``POSTHOUSE_SKILL_SECRET``. Agents of one name are replicas: each takes a directory of its own under
        ``data_dir``, and all need one ``skill_secret``. ``SkytaleClient`` explains the other arguments.

        Without an API key, ``POSTHOUSE_TENANT`` and ``POSTHOUSE_TOKEN_FILE`` make an ``IssuerToken``."""
        self.name = _input.word(name, "an agent's name")
        # The fingerprints of the skills that are being served, by their full names.
        self.fingerprints: dict[str, str] = {}
        self._url, self._key = _home.url(url), _home.api_key(api_key)
        self._directory = os.path.expanduser(_input.path(data_dir, "POSTHOUSE_DATA_DIR") or default_directory(name))
        self._secret = _input.setting(skill_secret, "POSTHOUSE_SKILL_SECRET")
        self._authority, self._relay, self._registry = _input.path(authority), relay, registry
        # A tenant's entry sends a token to the registry, whose port has no TLS.
        self._registration = registration or ("private" if self._key and "https:" not in self._url.lower() else "")
        self._requires_verified, self._key_interval = requires_verified, key_update_interval
        self._offered: dict[str, tuple[Handler, Terms, Skill]] = {}
        self._workers: dict[str, Worker] = {}
        self._opened: tuple[SkytaleClient, Skills] | None = None
        self._is_closed = False

    @property
    def skill_secret(self) -> str:
        """What a replica on another machine needs besides the API key. The relay never sees it."""
        return self._secret or _home.skill_secret(self._directory)

    @property
    def fingerprint(self) -> str:
        """Identifies this replica's key to others."""
        return self._client.fingerprint

    def skill(
        self,
        name: str,
        *,
        description: str = "",
        tags: Mapping[str, str] | None = None,
        callers: str | Sequence[str] = (),
        requires_verified: bool = False,
        concurrency: int = Terms.concurrency,
        attempts: int = Terms.attempts,
        lease: float = Terms.lease,
        keep: float = Terms.keep,
        stream_input: bool = False,
        max_input: int = Terms.max_input,
    ) -> Callable[[H], H]:
        """Decorates the handler of a skill. It gets a ``Call``, and returns the result or yields its parts; a plain
        function runs in a thread. An exception fails the call, ``Retry`` has it attempted again.

        ``callers``: other tenants that may call, or ``"*"``. ``requires_verified``: only callers that ``trust`` names.
        ``concurrency``: calls at a time. After ``attempts`` without a result a call is a dead letter. ``lease``:
        seconds until a silent worker loses its calls. ``keep``: seconds for which a result with a key is stored.
        ``stream_input``: the handler reads ``Call.parts``. ``max_input``: bytes of a request in memory."""
        name = _input.word(name, 'the name in @agent.skill("NAME")')
        allowed = (callers,) if isinstance(callers, str) else tuple(callers)
        terms = Terms(concurrency, allowed, requires_verified, attempts, lease, keep, stream_input, max_input)

        def offer(handler: H) -> H:
            if name in self._offered:
                raise ValueError(f"the agent has a skill {name!r} already")
            self._offered[name] = (handler, terms, Skill(name.rpartition("/")[2], description, tags or {}))
            return handler

        return offer

    @property
    def _parts(self) -> tuple[SkytaleClient, Skills]:
        if self._is_closed:
            raise closed_error()
        if self._opened is None:
            raise RuntimeError("the agent is not open: use it in a with statement, or call its open()")
        return self._opened

    @property
    def _client(self) -> SkytaleClient:
        return self._parts[0]

    @property
    def _skills(self) -> Skills:
        return self._parts[1]

    async def _open(self) -> None:
        if self._opened or self._is_closed:
            return
        relay, registry = self._relay, self._registry
        if not relay:
            relay, listed = await _home.locate(self._url, self._key, self._authority, self.name).run_async()
            registry = registry or listed
        secret = self.skill_secret

        def make(directory: str) -> SkytaleClient:
            return SkytaleClient(
                relay,
                directory,
                self.name,
                self._key,
                self._url,
                authority=self._authority,
                registry=registry,
                requires_verified=self._requires_verified,
                key_update_interval=self._key_interval,
                registration=self._registration or "open",
                skill_secret=secret,
            )

        client = _home.open_replica(self._directory, make)
        try:
            self._opened = (client, await Skills.open(client.orders))
        except BaseException:
            client.close()
            raise

    async def _start(self) -> None:
        if not self._offered:
            raise RuntimeError('the agent has no skill: decorate a handler with @agent.skill("NAME")')
        listed = []
        for name, (handler, terms, skill) in list(self._offered.items()):
            full = await self._skills.full_name(name)
            if full not in self._workers:
                self._workers[full] = await self._skills.serve(full, handler, terms)
            listed.append(Skill(skill.id, skill.description, {**skill.tags, QUEUE_TAG: full}))
        try:
            for full, worker in list(self._workers.items()):
                await worker.wait_until_serving()
                if worker.serving.done():
                    self.fingerprints[full] = worker.serving.result()
        except BaseException:
            await self._stop(0)
            raise
        try:
            if self._registration:
                await self._client.orders.register(listed, "").run_async(REGISTRY_SECONDS)
        except SkytaleError as error:
            logger.warning("%s: its skills can be called, but the registry does not list them: %s", self.name, error)

    async def _serve(self) -> None:
        await self._start()
        try:
            if ends := [worker.ended for worker in self._workers.values()]:
                done, _ = await asyncio.wait(ends, return_when=asyncio.FIRST_EXCEPTION)
                for end in done:
                    end.result()
        finally:
            await self._stop(0)

    async def _stop(self, grace: float) -> None:
        workers, self._workers = self._workers, {}
        await asyncio.gather(*(worker.stop(grace) for worker in workers.values()))

    async def _trust_skill(self, skill: str, fingerprint: str) -> None:
        name, fingerprint = await self._skills.full_name(skill), _input.word(fingerprint, "fingerprint")
        await self._client.orders.order("trust_skill", bool, skill=name, fingerprint=fingerprint).run_async()

    async def _end_calls(self, grace: float) -> SkytaleClient | None:
        """Returns the client that is left to close."""
        if self._is_closed or self._opened is None:
            return None
        await self._stop(grace)
        self._is_closed = True
        self._opened[1].port.flush()
        return self._opened[0]


class Agent(AgentBase):
    """An agent for asyncio: ``async with Agent("translator") as agent``.

    A skill's name is ``tenant/skill``, or ``skill`` in the agent's own tenant. A request or a result is bytes, text,
    or any value of JSON. ``timeout`` is the call's deadline in seconds: it waits so long for a worker, and for the
    relay. Cancelling a task cancels its call, unless that has an idempotency ``key``.

    The skills, channels and tenants of a peer cluster end in ``@cluster``."""

    async def open(self) -> Self:
        await self._open()
        return self

    async def call(
        self, skill: str, request: Value = None, *, timeout: float | None = CALL_SECONDS, key: str | None = None
    ) -> Value:
        """Returns the result; that of a handler that yields is the list of its parts. Raises ``CallError``.

        A request that is a file or an iterator is sent in parts; the handler gets bytes or text joined.
        Calls with one ``key`` share one result."""
        return await self._skills.call(skill, request, timeout, key)

    def stream(
        self, skill: str, request: Value = None, *, timeout: float | None = CALL_SECONDS, key: str | None = None
    ) -> AsyncGenerator[Value, None]:
        """The parts of the result as they come. When another worker takes the call over and does not repeat the parts
        so far, it raises ``CallError`` with the code ``stream_diverged``."""
        return self._skills.stream(skill, request, timeout, key)

    async def submit(
        self, skill: str, request: Value = None, *, key: str, timeout: float | None = SUBMIT_SECONDS
    ) -> None:
        """Returns once the relay has stored the call. The same ``call`` with this key gets its result."""
        await self._skills.submit(skill, request, timeout, key)

    async def cancel(self, skill: str, key: str, timeout: float | None = 30.0) -> None:
        """Cancels the call with this key, unless it has ended."""
        await self._skills.probe(skill, timeout, _input.text(key, "key"))

    async def start(self) -> None:
        """Begins to serve the skills, and returns once calls can come."""
        await self._start()

    async def serve(self) -> None:
        """Serves the skills until the agent is closed, or the task is cancelled."""
        await self._serve()

    async def discover(
        self, skill: str, tags: Mapping[str, str] | None = None, limit: int = 100, timeout: float | None = 30.0
    ) -> list[FoundAgent]:
        """Finds agents with this skill. Its tag ``posthouse.queue`` is the name to call."""
        return await self._client.orders.discover(skill, tags, limit).run_async(timeout)

    async def trust(self, name: str, tenant: str, fingerprint: str) -> None:
        """Pins the key of another agent as verified. The fingerprint must not come by way of the relay."""
        await self._client.orders.trust(name, tenant, fingerprint).run_async()

    async def trust_skill(self, skill: str, fingerprint: str) -> None:
        """Pins one of a worker's ``fingerprints``. Without this, the first one that the relay shows is pinned."""
        await self._trust_skill(skill, fingerprint)

    async def create_channel(self, name: str, timeout: float | None = None) -> aio.Channel:
        """Opens a channel of this agent's own, or goes on with it. ``invite_verified`` lets others in."""
        return await aio.Client(self._client).create_channel(name, timeout)

    async def join_channel(self, name: str, invitation: Invitation | str, timeout: float = 60.0) -> aio.Channel:
        return await aio.Client(self._client).join_with_token(name, invitation, timeout)

    async def open_channel(self, name: str, timeout: float | None = None) -> aio.Channel:
        return await aio.Client(self._client).open_channel(name, timeout)

    async def close(self, grace: float = GRACE_SECONDS) -> None:
        """Waits so many seconds for running handlers; then their calls go to other workers."""
        if client := await self._end_calls(grace):
            try:
                await aio.Client(client).close()
            finally:
                assert self._opened
                self._opened[1].port.close()

    async def __aenter__(self) -> Self:
        return await self.open()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close(0 if error else GRACE_SECONDS)
