"""What ``Agent`` and ``BlockingAgent`` share: their settings, their skills and their health."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import logging
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TypeVar

from . import _arguments
from ._agent import credential as _credential
from ._agent import issuer, local_node, notebook
from ._agent import settings as _settings
from ._agent import skill_secret as _skill_secret
from ._agent.core import AgentCore
from ._agent.credential import CredentialInfo
from ._agent.issuer import IssuerToken
from ._agent.settings import KEY_UPDATE_SECONDS, Settings
from ._backend import async_wait, library
from ._calls.calls import Calls
from ._calls.listing import JsonSchema, Listing, example_texts, schema_text
from ._calls.sigterm import SigtermListener
from ._calls.skill_server import Hook, OfferedSkill, SkillServer
from ._calls.worker import SkillOptions
from ._channels.closing import FLUSH_SECONDS
from ._typing.signature import Signature
from .call import Handler, RetryPolicy
from .catalogue import FoundSkill
from .errors import PosthouseError, closed_error
from .health import Health

logger = logging.getLogger("posthouse")

HandlerType = TypeVar("HandlerType", bound=Handler)

# `Health.reason` names at most so many skills.
_NAMED_SKILLS = 10
# Seconds that `trust_skill` waits for the name of the agent's tenant.
_TENANT_SECONDS = 30.0

# The open agents that a notebook's cells have made.
_notebook_agents: dict[AgentBase, notebook.Origin] = {}


@dataclasses.dataclass(frozen=True)
class _Opened:
    core: AgentCore
    calls: Calls


class AgentBase:
    """The settings and skills of ``Agent`` and ``BlockingAgent``."""

    __module__ = "posthouse.agent"

    def __init__(
        self,
        name: str | None = None,
        url: str | None = None,
        api_key: str | IssuerToken | None = None,
        *,
        credential: _arguments.Path | None = None,
        trusted_roots: Mapping[str, str] | None = None,
        distrusted: Iterable[str] = (),
        replay_window: float | None = None,
        data_dir: _arguments.Path | None = None,
        skill_secret: _arguments.Path | None = None,
        authority: _arguments.Path | None = None,
        relay: str | None = None,
        registry: str | None = None,
        registration: str | None = None,
        requires_verified: bool = True,
        key_update_interval: float | None = KEY_UPDATE_SECONDS,
        nearest: bool | None = None,
        quic: bool | None = None,
        carrier: str | None = None,
    ) -> None:
        """The constructor only reads the settings. The agent connects when it is opened.

        Args:
            name: The agent's name, which all its worker processes share. Default: the credential's.
            url: The token API's address, or several with commas. Default: ``POSTHOUSE_URL``, else
                ``http://127.0.0.1:8080``.
            api_key: An API key or an issuer's token. Default: ``POSTHOUSE_API_KEY``, else ``POSTHOUSE_TOKEN_FILE`` with
                ``POSTHOUSE_TENANT``.
            credential: A credential's line, or a ``pathlib.Path`` of its file. It supplies the name, the URL, the CAs
                and the key, unless an argument or a variable does. Default: ``POSTHOUSE_CREDENTIAL`` or
                ``POSTHOUSE_CREDENTIAL_FILE``; without an address and a key, the credential of ``posthouse dev``.
                The agent watches a file, and adopts its renewals.
            trusted_roots: The fingerprints of other tenants' roots, by ``tenant`` or ``tenant@cluster``. They add to
                ``POSTHOUSE_TRUSTED_ROOTS`` and the credential's.
            distrusted: Fingerprints that verify nobody. They add to ``POSTHOUSE_DISTRUSTED`` and the credential's.
            replay_window: Seconds after its deadline in which a call of this agent may still start, as after
                ``posthouse queue retry``. Default: ``POSTHOUSE_CALL_REPLAY_WINDOW``, else the maximum of 7 days.
            data_dir: The directory for the agent's keys and channels. Default: ``POSTHOUSE_DATA_DIR``, else one under
                ``~/.local/state/posthouse/agents``. If that does not exist, an agent that is given a credential has
                its state in memory, and refuses channels.
            skill_secret: Without a credential, the secret that all workers of a skill share, or a ``pathlib.Path`` of
                its file. Default: ``POSTHOUSE_SKILL_SECRET`` or ``POSTHOUSE_SKILL_SECRET_FILE``, else the file
                ``skill-secret`` in the directory.
            authority: A file with the CA certificates to trust. Default: ``POSTHOUSE_AUTHORITY``, else the system's.
            relay: The relay's gRPC address, or several with commas. Default: ``POSTHOUSE_RELAY``, else the token API
                names it.
            registry: The registry's address, or several with commas. Default: ``POSTHOUSE_REGISTRY``, else it is found
                with the relay.
            registration: How the registry lists the agent: ``open``, ``tenant`` (the entry belongs to the tenant) or
                ``private`` (other tenants do not see it). The last two send a token to the registry, whose port has no
                TLS. Default: ``POSTHOUSE_REGISTRATION``.
            requires_verified: Whether the agent creates and joins only channels that require verified members.
            key_update_interval: Seconds between automatic key updates in a channel. None switches them off.
            nearest: Whether the agent moves to the nearest node that the relay lists. Default: ``POSTHOUSE_NEAREST``,
                else it does. With False, several addresses are an order of preference. If its node's region is cut
                off, the agent stays there for local calls, and sends all else through a node of another region. With
                False, that node must be among the addresses. Two regions of equal size do not count as cut off.
            quic: Whether the agent uses QUIC at the nearest node. Default: ``POSTHOUSE_AGENT_QUIC``, else True.
            carrier: ``http2``, ``websocket``, or ``auto``, which falls back to WebSocket where HTTP/2 does not pass.
                Default: ``POSTHOUSE_CARRIER``, else ``auto``.

        Raises:
            ValueError: The name is blank or missing, or a variable is invalid.
            PosthouseError: gevent or eventlet has replaced the threads.
        """
        self._server = SkillServer()
        # The fingerprints of the skills that are being served, by their full names.
        self.fingerprints = self._server.fingerprints
        library.check_threads()
        source = _credential.find(credential)
        if name is None and source is None:
            raise ValueError("an agent requires a name, or a credential that has one (POSTHOUSE_CREDENTIAL)")
        self._directories = _settings.Directories(data_dir, *_settings.DATA_DIR_VARIABLES)
        self._given = Settings(
            name=_arguments.optional_word(name, "an agent's name") or "",
            url=_arguments.setting(url, *_settings.URL_VARIABLES),
            sign_in=issuer.sign_in(api_key, *_settings.API_KEY_VARIABLES, has_credential=bool(source)),
            source=source,
            trust=_credential.trust_fields(trusted_roots, distrusted, replay_window),
            relay=_settings.address(relay, "RELAY", url),
            registry=_settings.address(registry, "REGISTRY", url),
            authority=_arguments.path(authority, "POSTHOUSE_AUTHORITY"),
            registration=_arguments.setting(registration, "POSTHOUSE_REGISTRATION"),
            requires_verified=requires_verified,
            key_update_interval=key_update_interval,
            skill_secret=_skill_secret.find(skill_secret),
            nearest=nearest,
            quic=quic,
            carrier=carrier,
        ).with_dev_credential()
        if isinstance(credential, _credential.PinnedCredential):
            self._given = self._given.with_only(url, api_key, relay, registry)
        # An agent that gets its relay as an argument opens without the network.
        self._given = dataclasses.replace(self._given, may_locate=not (relay and self._given.relay))
        self._opened: _Opened | None = None
        self._renewed: CredentialInfo | None = None
        self._is_closed = False
        self._origin = notebook.origin()

    @functools.cached_property
    def _settings(self) -> Settings:
        """The constructor does not read the credential, as a process cannot fork once it has loaded the library."""
        settings = self._given.completed(self._directories, may_use_memory=True)
        signs_in = settings.sign_in or (settings.credential and settings.credential.signs_in)
        # A tenant's entry sends a token to the registry, whose port has no TLS.
        registration = settings.registration or ("private" if signs_in and "https:" not in settings.url.lower() else "")
        return dataclasses.replace(
            settings, directory=os.path.expanduser(settings.directory), registration=registration
        )

    @functools.cached_property
    def name(self) -> str:
        """The agent's name: the one that it was given, else its credential's."""
        return self._given.name or self._settings.name

    @property
    def credential(self) -> CredentialInfo | None:
        """The public facts of the credential in use, or None. They change when the credential's file is renewed."""
        if not (first := self._settings.credential):
            return None
        if first.watched_file and self._opened:
            # A closed agent shows the last answer.
            with contextlib.suppress(PosthouseError):
                self._renewed = _credential.in_use(self._opened.core.requests.connection.agent)
        return self._renewed or first.info

    @property
    def skill_secret(self) -> str:
        """What a worker on another machine requires besides the API key. The relay never sees it.

        Raises:
            PosthouseError: The agent has a credential in its place.
        """
        if not (secret := self._find_skill_secret()):
            remedy = "give its workers the credential"
            text = f"runtime error: an agent with a credential has no skill secret ({remedy})"
            raise PosthouseError(text, "bad_request", remedy)
        return secret.read()

    def _find_skill_secret(self) -> _skill_secret.SkillSecret | None:
        settings = self._settings
        return settings.skill_secret or _skill_secret.stored(settings.directory, may_generate=not settings.credential)

    @property
    def fingerprint(self) -> str:
        """Identifies this process's key to other agents."""
        return self._core.fingerprint

    @property
    def health(self) -> Health:
        """The state of each skill. Any thread may read it, also while the event loop is blocked."""
        skills = self._server.health(self._opened.calls if self._opened else None)
        if self._is_closed or self._opened is None:
            reason = "the agent is not open"
        else:
            sick = [f"{name} is {one.state}: {one.reason}" for name, one in skills.items() if one.state != "serving"]
            if len(sick) > _NAMED_SKILLS:
                sick[_NAMED_SKILLS:] = [f"and {len(sick) - _NAMED_SKILLS} more"]
            reason = "; ".join(sick)
        backend = library.backend_name() if self._opened else ""
        return Health(is_healthy=not reason, reason=reason, skills=skills, backend=backend)

    @property
    def is_healthy(self) -> bool:
        """Whether all skills are being served. ``health`` says why not."""
        return self.health.is_healthy

    def skill(
        self,
        name: str,
        *,
        description: str | None = None,
        tags: Mapping[str, str] | None = None,
        version: str = "",
        examples: Sequence[object] = (),
        input_schema: JsonSchema | None = None,
        output_schema: JsonSchema | None = None,
        listed: bool = True,
        callers: str | Sequence[str] = (),
        requires_verified: bool | None = None,
        concurrency: int = SkillOptions.concurrency,
        control_slots: int = 0,
        rate: float | None = None,
        max_running: int | None = None,
        max_waiting: int | None = None,
        attempts: int = SkillOptions.attempts,
        lease: float | None = SkillOptions.lease,
        keep: float = SkillOptions.keep,
        idle_life: float | None = None,
        stream_input: bool = False,
        max_input: int = SkillOptions.max_input,
        retry: RetryPolicy | None = None,
        attempt_timeout: float | None = None,
        on_start: Hook | None = None,
        on_stop: Hook | None = None,
        on_abort: Handler | None = None,
    ) -> Callable[[HandlerType], HandlerType]:
        """Decorates the handler of a skill. It gets a ``Call``, and returns the result or yields its parts; a plain
        function runs in a thread. An exception fails the call, ``Retry`` has it attempted again, and ``Ask`` parks it.

        The catalogue gets the handler's docstring, and the schemas of annotations such as
        ``(call: Call[Order]) -> Receipt``. The relay and the skill's callers can read them.

        A schema has the names and docstrings of your classes, their fields, and simple defaults. ``field(repr=False)``
        or a ``default_factory`` keeps a default private. ``python -OO`` removes docstrings, so pass ``description``
        with that flag.

        The worker cuts a description at 8 KiB. It omits tags after the 32nd, tags of more than 256 bytes, and a derived
        schema of more than 128 KiB, and logs a warning each time. ``start`` raises ``too_large`` for a version of more
        than 128 bytes, for more than 32 examples or one of more than 2 KiB, and if these parts of the record exceed 32
        KiB together.

        A worker refuses a request that does not fit, or a caller that it does not trust. The queue then tries a worker
        of another release. Workers are of one release if they agree in ``version``, the input schema, ``max_input``,
        ``stream_input``, ``requires_verified`` and whom they trust. So change ``version`` with any check that the
        schema does not show, such as a validator's code. A call whose handler has begun before is never refused: it
        waits until its deadline for a release that accepts it.

        Defining a skill again replaces it, also while it is served. Running handlers then get 10 s to finish,
        and the stop and start hooks run. A session's call in between fails with ``worker_gone``. If the new definition
        cannot start, all skills stop, and ``serve`` raises the error. A skill with a new name requires another
        ``start``.

        Args:
            name: The skill's name, of up to 128 letters, digits and the characters ``. _ - :``.
            description: What the skill does. None takes the handler's docstring, and ``""`` publishes none.
            tags: Tags by which ``search`` and ``discover`` can find the skill.
            version: The skill's version, in any form.
            examples: Example requests. ``search`` finds the skill by their words. They are not checked against the
                schema.
            input_schema: A JSON Schema that requests must fit. It is published in place of the annotation's. A request
                must fit the annotation too. Text counts as a JSON string, and bytes fit no schema. Give each string
                with a ``pattern`` a ``maxLength``, which is checked first: a pattern that backtracks can occupy a core
                for seconds before the request is refused as too complex.
            output_schema: A JSON Schema of results, in place of the annotation's. Results are not checked against it.
            listed: Whether the skill can be found. An unlisted skill publishes nothing, and is called by its name. It
                still checks its requests.
            callers: Other tenants that may call, or ``"*"`` for all of this cluster. If this is set and a policy
                lists the skill's callers too, a caller must pass both. If a deployment leaves a tenant out, that
                tenant's calls fail with ``forbidden``. Its stored jobs wait, and fail only at their deadlines.
            requires_verified: Whether only callers that a trusted root or ``trust`` verifies are served. None means
                yes with a credential, unless that has imported a skill secret and is not yet verified-only.
            concurrency: How many handlers this worker runs at a time. A cancelled handler counts until it has ended. A
                thread that an async handler has started stops counting when that handler is cancelled. To bound such
                work, make the handler a plain function.
            control_slots: How many calls with ``control=True`` this worker runs at a time, beside those. Such calls
                interrupt or inspect other work. They are exempt from ``rate`` and ``max_running``, and any caller may
                make one, so do only cheap work if ``Call.is_control`` is true.
                Without control slots, such a call is an ordinary one. After a crash, an interrupted control call may
                have to wait for another interrupted call, if one of them is in its last attempt. In several regions it
                can run beside the crashing call in every attempt, so keep control calls short.
            rate: How many attempts start per second, over all workers and regions. None sets no limit. The range is
                0.00001 to 100,000.
            max_running: How many calls run at a time, over all workers and regions. None sets no limit.
            max_waiting: How many calls may wait before further ones fail with ``overloaded``. None sets no limit. Only
                your own tenant's calls count against your agents, so that others cannot lock them out, and up to twice
                as many calls can wait in all. A delayed job counts once it is due. Calls behind a delay or a question
                count only in their group.
            attempts: How many attempts may fail before a call becomes a dead letter.
            lease: Seconds without a renewal before a call is redelivered. Default: 10, or in a cluster of several
                regions long enough to outlast a region's failover.
            keep: Seconds for which the result of a call with a key is stored.
            idle_life: Seconds without workers, callers and stored calls after which the relay deletes the skill. None
                means never. A caller counts for up to a minute after its last call, and a stored call includes a dead
                letter and a result within ``keep``. The next worker creates the skill again.
            stream_input: Whether the handler reads the request from ``Call.parts``. Otherwise parts of bytes or of text
                are joined in ``Call.input``, and other parts form a list.
            max_input: The largest request in memory, in bytes. With ``stream_input`` it applies to each part. Without,
                the relay stops an upload that is 64 KiB over the limit: ``submit`` raises ``too_large``, and no
                operator can retry the job. The highest limit among the workers counts, or the last release's while none
                runs, so deploy a higher limit before you submit larger jobs.
            retry: Which exceptions are retried, and with what backoff. Without a policy only ``Retry`` is.
            attempt_timeout: Seconds after which an attempt is cancelled and retried. None sets no limit. Decoding and
                checking the request count towards this time.
            on_start: A function without arguments, plain or async, that runs before the skill gets calls. If it
                raises, the stop hooks of the earlier skills run, and ``start`` or ``serve`` raises the exception.
            on_stop: A function of the same kind that runs after the skill's handlers have ended, for up to 30 s.
            on_abort: A function of a ``Call``, plain or async, that undoes the saved state of a call that has not
                succeeded. It runs after the call's children are cancelled, is retried, and may run more than once.
                It runs only for a call that has saved a state, asked a question or started a child. A new call with the
                same key waits for it. Once it has undone a job's state, an operator's retry makes the job a dead
                letter, and the caller must submit it again.

        Returns:
            The decorator, which returns the handler unchanged.

        Raises:
            ValueError: The name is blank, a schema is not JSON, or a limit is out of range.
            TypeError: A hook is not a function, ``retry`` is not a ``RetryPolicy``, or an example has no JSON form.
        """
        name = _arguments.word(name, 'the name in @agent.skill("NAME")')
        if not all(hook is None or callable(hook) for hook in (on_start, on_stop, on_abort)):
            raise TypeError("on_start, on_stop and on_abort must be functions")
        listing = Listing(
            name=name,
            description=description,
            tags=tags or {},
            version=_arguments.text(version, "version"),
            examples=example_texts(examples),
            input_schema=schema_text(input_schema, "input_schema"),
            output_schema=schema_text(output_schema, "output_schema"),
            is_listed=bool(listed),
        )
        options = SkillOptions(
            concurrency=concurrency,
            control_slots=control_slots,
            rate=rate,
            max_running=max_running,
            max_waiting=max_waiting,
            callers=(callers,) if isinstance(callers, str) else tuple(callers),
            requires_verified=requires_verified,
            attempts=attempts,
            lease=lease,
            keep=keep,
            idle_life=idle_life,
            stream_input=stream_input,
            max_input=max_input,
            retry=retry,
            attempt_timeout=attempt_timeout,
            on_abort=on_abort,
        )

        def offer(handler: HandlerType) -> HandlerType:
            skill = OfferedSkill(
                handler=handler,
                options=options,
                listing=listing,
                signature=Signature(handler),
                on_start=on_start,
                on_stop=on_stop,
            )
            self._server.add(name, skill)
            return handler

        return offer

    @property
    def _parts(self) -> _Opened:
        if self._is_closed:
            raise closed_error()
        if self._opened is None:
            raise RuntimeError("the agent is not open: use it in a with statement, or call its open()")
        return self._opened

    @property
    def _core(self) -> AgentCore:
        return self._parts.core

    @property
    def _calls(self) -> Calls:
        return self._parts.calls

    async def _open(self) -> None:
        await async_wait.load()
        if self._opened and not self._is_closed:
            return await self._move_to_this_loop(self._opened)
        if self._given.is_unconfigured:
            await local_node.wait(self._given)
            self._given = self._given.with_dev_credential()
            vars(self).pop("_settings", None)
        await self._close_earlier_runs(lambda _, earlier, own: bool(own.line) and earlier.line == own.line)
        core = AgentCore.open_replica(dataclasses.replace(self._settings, skill_secret=self._find_skill_secret()))
        with core.closing_on_error():
            if core.settings.must_locate:
                await core.requests.await_relay().run_async()
            self._opened = _Opened(core, await Calls.open(core.requests, core.settings.certified_tenant))
        if self._is_closed:
            self._server = self._server.renewed()
            self._is_closed = False
        if self._origin:
            _notebook_agents[self] = self._origin

    async def _move_to_this_loop(self, opened: _Opened) -> None:
        """Leaves an event loop that no longer runs. The agent keeps its directory and its channels."""
        if not opened.calls.port.loop.is_running():
            opened.calls.port.close()
            self._server = self._server.renewed()
            self._opened = _Opened(opened.core, await Calls.open(opened.core.requests))

    async def _close_earlier_runs(
        self, is_replaced: Callable[[AgentBase, notebook.Origin, notebook.Origin], bool]
    ) -> None:
        """Closes the agents with this one's settings that a notebook has made earlier, and that this one replaces."""
        if not (own := self._origin):
            return
        for other, earlier in _notebook_agents.copy().items():
            if earlier.run < own.run and other._identity == self._identity and is_replaced(other, earlier, own):
                logger.warning("%s: the agent of an earlier cell is closed, as a new one replaces it", self.name)
                await other._close_replaced()

    @property
    def _identity(self) -> tuple[object, ...]:
        settings = self._settings
        tenant = settings.certified_tenant
        return settings.name, tenant, settings.sign_in, settings.url, settings.relay, settings.directory

    async def _close_replaced(self) -> None:
        if _notebook_agents.pop(self, None) is None:
            return
        opened = self._parts
        # Another event loop may be blocked by the cell that waits for this close.
        if opened.calls.port.loop is asyncio.get_running_loop():
            await self._end_calls(0)
        self._is_closed = True
        if closing := opened.core.begin_close(FLUSH_SECONDS, None):
            await closing.run_async()

    async def _start(self) -> None:
        await self._take_over_skills()
        await self._server.start(self._core, self._calls)

    async def _serve(self, grace: float, sigterm: SigtermListener) -> None:
        await self._take_over_skills()
        await self._server.serve(self._core, self._calls, _arguments.seconds(grace), sigterm)

    async def _take_over_skills(self) -> None:
        await self._close_earlier_runs(lambda other, *_: other._server.shares_a_skill(self._server))

    async def _trust_skill(self, skill: str | FoundSkill, fingerprint: str) -> None:
        name = await self._calls.full_name(skill, _TENANT_SECONDS)
        fingerprint = _arguments.word(fingerprint, "fingerprint")
        await self._core.requests.request("trust_skill", bool, skill=name, fingerprint=fingerprint).run_async()

    async def _end_calls(self, grace: float) -> AgentCore | None:
        """Returns the core that is left to close."""
        if self._is_closed or self._opened is None:
            return None
        if self._opened.calls.port.loop.is_closed():
            # The workers have ended with their event loop.
            self._server = self._server.renewed()
        await self._server.close(_arguments.seconds(grace, "grace"))
        self._is_closed = True
        _notebook_agents.pop(self, None)
        self._opened.calls.port.flush()
        return self._opened.core
