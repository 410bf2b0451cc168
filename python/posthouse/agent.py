"""The package's front door: an agent that calls skills, serves them, and talks in channels."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from types import TracebackType
from typing import Self, TypeVar

from . import _arguments
from ._agent import search as _search
from ._agent.connection import ConnectionState
from ._agent.requests import ANSWER_SECONDS, FoundAgent
from ._calls.methods import CALL_SECONDS as CALL_SECONDS
from ._calls.methods import SUBMIT_SECONDS as SUBMIT_SECONDS
from ._calls.methods import CallMethods
from ._calls.sigterm import SigtermListener
from ._calls.skill_server import QUEUE_TAG as QUEUE_TAG
from ._calls.skill_server import REGISTRY_SECONDS as REGISTRY_SECONDS
from ._channels.closing import FLUSH_SECONDS
from ._channels.members import Invitation
from .agent_base import AgentBase as AgentBase
from .async_channel import Channel
from .call import Handler
from .catalogue import FoundSkill, SkillPage
from .handle import CallHandle
from .job import PAGE_JOBS, JobPage, list_jobs
from .session import Session

# The type of a handler, for decorators that wrap `Agent.skill`.
H = TypeVar("H", bound=Handler)

GRACE_SECONDS = 10.0


class Agent(AgentBase, CallMethods):
    """An agent for asyncio: ``async with Agent("translator") as agent``.

    A skill's name is ``tenant/skill``, or ``skill`` in the agent's own tenant. A request or a result is bytes, text,
    or any value of JSON. ``timeout`` is the call's deadline in seconds: it waits so long for a worker, and for the
    relay. Cancelling a task cancels its call, unless that has an idempotency ``key``.

    The skills, channels and tenants of a peer cluster end in ``@cluster``.

    In Jupyter and IPython, a new agent closes the one that the same line has made in an earlier run, and takes over its
    directory. It also closes an earlier cell's agent when it starts one of that agent's skills. Both rules require the
    same name, relay and directory. Within one cell, and outside of notebooks, such agents share the skill's calls.

    Attributes:
        fingerprints: The fingerprints of the skills that are being served, by their full names.
    """

    async def open(self) -> Self:
        """Opens the agent's directory, and looks for the relay. A ``with`` statement does this itself.

        If the relay is down, the agent opens within 5 s and keeps trying. Only an agent without any address or
        credential waits, up to 30 s, for ``posthouse dev``.

        A closed agent can be opened again, and keeps its skills. So can one whose event loop has ended without a
        ``close``, and no stop hook runs then. A closed agent's handles and channels stay closed.

        Returns:
            This agent.

        Raises:
            AuthError: The credential is invalid (``bad_credential``) or has expired (``credential_expired``).
            PosthouseError: The key, the CA or the URL's scheme is wrong, or the directory cannot be opened.
        """
        await self._open()
        return self

    def session(self, worker: str | None = None) -> Session:
        """Begins a session, whose calls all go to one worker. It sends nothing.

        Args:
            worker: The ``worker`` of an earlier session, to continue it. With None, the first call chooses.

        Returns:
            The session.

        Raises:
            ValueError: The address is blank.
        """
        return Session(self, worker)

    def handle(self, skill: str | FoundSkill, key: str, *, user: str | None = None) -> CallHandle:
        """Finds a call again, also in another process with this agent's name and skill secret. It sends nothing.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            key: The call's idempotency key.
            user: The user for whom the call was made.

        Returns:
            The handle, whether or not there is such a call.

        Raises:
            ValueError: The name or the key is empty.
        """
        return CallHandle(self._calls, _search.name_to_call(skill), key, user=user)

    async def jobs(
        self,
        skill: str | FoundSkill,
        *,
        state: str | Sequence[str] = (),
        user: str | None = None,
        limit: int = PAGE_JOBS,
        page_token: str | None = None,
        timeout: float | None = 30.0,
    ) -> JobPage[CallHandle]:
        """Lists the calls with a key that this agent has made to a skill, from any process, while they are stored.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            state: One or more states of ``CallStatus``, such as ``asking`` for the open questions. Default: all.
            user: The user whose jobs are meant. Default: all jobs.
            limit: The largest number of jobs on the page, up to 200.
            page_token: The ``next_page_token`` of the previous page of the same list.
            timeout: Seconds to wait for the relay. None waits without a limit.

        Returns:
            A list of jobs, the newest first. It lacks those that an SDK before 0.5.0 has submitted, and those whose key
            has more than about 1,900 bytes.

        Raises:
            TransportError: The relay has not answered in time.
            PosthouseError: An argument is invalid, or the relay is older than 0.5.0 (``unimplemented``).
        """
        return await list_jobs(self._calls, _search.name_to_call(skill), state, user, limit, page_token, timeout)

    async def cancel(
        self, skill: str | FoundSkill, key: str, timeout: float | None = 30.0, *, user: str | None = None
    ) -> bool:
        """Cancels the call with this key, unless it has ended.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            key: The call's idempotency key.
            timeout: Seconds to wait for the relay. None waits without a limit.
            user: The user for whom the call was made.

        Returns:
            Whether the relay had a call with this key.

        Raises:
            TransportError: The relay has not answered in time.
        """
        return await self.handle(skill, key, user=user).cancel(timeout)

    async def start(self) -> None:
        """Runs the start hooks, begins to serve the skills, and returns once calls can come.

        It waits for a relay that is down, and ``health`` says why meanwhile. If the relay refuses a skill later, as for
        a quota, the worker logs the reason, has the health ``refused``, and tries again after pauses of up to 16 s.

        Raises:
            PosthouseError: The relay refuses a skill, or the skill secret is wrong. No skill is served then.
            RuntimeError: The agent has no skill.
            TypeError: A handler's request type cannot be used.
            ValueError: An ``input_schema`` cannot be used.
        """
        await self._start()

    async def serve(self, grace: float = GRACE_SECONDS) -> None:
        """Serves the skills until the agent is closed, the task is cancelled, or SIGTERM comes.

        On SIGTERM it accepts no more calls, lets the running ones finish, and returns. The program then has 10 s
        to exit. All this requires the main thread, and a program that neither handles nor ignores the signal.

        The process is terminated with the status 143 if it runs on after those 10 s, if a blocked event loop keeps the
        drain from beginning within ``grace`` plus 5 s, or if the drain outlasts ``grace`` plus 35 s. For more time,
        handle the signal yourself and call ``close``.

        On Windows, Ctrl-Break takes the place of SIGTERM, and the status is 149. Start the worker with
        ``CREATE_NEW_PROCESS_GROUP``, and send it ``CTRL_BREAK_EVENT``. ``taskkill /F`` and ``Popen.terminate`` do not
        drain it.

        Args:
            grace: Seconds for running handlers after SIGTERM. Then they are cancelled.

        Raises:
            PosthouseError: A skill cannot start, or has stopped for good, as with a revoked API key.
            RuntimeError: The agent has no skill.
            TypeError: A handler's request type cannot be used.
            ValueError: An ``input_schema`` cannot be used.
        """
        with SigtermListener(grace) as sigterm:
            await self._serve(grace, sigterm)

    async def search(
        self,
        words: str = "",
        *,
        pattern: str | None = None,
        tags: Mapping[str, str] | None = None,
        tenant: str | None = None,
        limit: int = 20,
        page_token: str | None = None,
        include_registry: bool = False,
        timeout: float | None = 30.0,
    ) -> SkillPage:
        """Finds skills that this agent may call. Without arguments it lists them.

        If this agent's tenant and another have matching skills of the same name, the own skill comes first. The SDK
        drops a result, with a warning, if its signature is wrong or a call would refuse its signer, as for an expired
        or distrusted credential. It also drops results that do not match the pattern, the tags or the tenant. A peer's
        skill is verified only by a root that is trusted for ``tenant@cluster``.

        A change of a record or a policy shows within 5 s. A result's ``workers`` drops within 3 s if a worker stops or
        is killed, and within its ``lease`` if it freezes. An outdated result grants no access, because the queue checks
        every call.

        Patterns and tags are case-sensitive. Common English words such as "the" match only if the query has no others.
        Chinese, Japanese, Korean and Thai match by pairs of characters. Only the first 128 distinct words of a query
        count, and the first 2,048 of a skill. A skill that changes between two pages can be missed or repeated.

        Args:
            words: Words of which a skill's name, description or examples have at least one, in any case and ending.
            pattern: A name in which ``*`` is any text. Without a slash it matches the name within the tenant.
            tags: Tags that the skill must have, with these values.
            tenant: The tenant that the skill must belong to, as ``tenant`` or ``tenant@cluster``.
            limit: The largest number of skills on the page, up to 100.
            page_token: The ``next_page_token`` of the previous page of the same search.
            include_registry: Whether the first page ends with up to ``limit`` agents of the AgentAnycast registry,
                which matches only exact skill ids. They are never verified, and ``call`` does not accept them.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            A list of skills without their schemas: own and verified ones by relevance, and then the others.

        Raises:
            TransportError: The relay has not answered in time.
            PosthouseError: The query is invalid, or the node has no catalogue (``unimplemented``).
        """
        request = _search.search(self._core.requests, words, pattern, tags, tenant, limit, page_token, include_registry)
        return await request.run_async(timeout)

    async def describe(self, skill: str | FoundSkill, *, timeout: float | None = 30.0) -> FoundSkill:
        """Fetches a skill's record with its schemas.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The skill.

        Raises:
            TransportError: The relay has not answered in time.
            PosthouseError: The skill is unknown, unlisted or closed to this agent (``not_found``), or its record
                fails verification.
        """
        return await _search.describe(self._core.requests, skill).run_async(timeout)

    async def discover(
        self, skill: str, tags: Mapping[str, str] | None = None, limit: int = 100, timeout: float | None = 30.0
    ) -> list[FoundAgent]:
        """Finds agents with this skill. Its tag ``posthouse.queue`` is the name to call. See also ``search``.

        The results do not say whether they are verified, so use ``search`` for text that a model will read. The own
        tenant's skills come first. A skill appears once for each registered worker, or once without a ``peer_id``.

        Args:
            skill: The skill's id in the registry.
            tags: Tags that the skill must have, with these values.
            limit: The largest number of agents to return.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The agents, each with all its skills. The skill that has matched is the first.

        Raises:
            TransportError: The registry has not answered in time.
        """
        return await self._core.requests.discover(skill, tags, limit).run_async(timeout)

    async def trust(self, name: str, tenant: str, fingerprint: str) -> None:
        """Pins the key of another agent as verified.

        This works in one direction. To verify a channel's admin by its fingerprint, trust the admin before you join.

        A name has one trusted fingerprint, and a second one replaces it with a warning. A trusted worker of the same
        skill that has no configured skill secret receives this worker's secret, unless the queue is paused.

        Args:
            name: The other agent's name.
            tenant: The other agent's tenant.
            fingerprint: The fingerprint of that agent's key. It must not come by way of the relay.

        Raises:
            ValueError: The fingerprint is blank.
            PosthouseError: The fingerprint is malformed.
        """
        await self._core.requests.trust(name, tenant, fingerprint).run_async()

    async def trust_tenant(self, tenant: str, fingerprint: str) -> None:
        """Trusts another tenant's root, which then verifies its skills, callers and members.

        An agent without a directory forgets this when it is closed.

        Args:
            tenant: The other tenant, as ``tenant`` or ``tenant@cluster``.
            fingerprint: The fingerprint of its root. It must not come by way of the relay.

        Raises:
            ValueError: An argument is blank.
            PosthouseError: The fingerprint is malformed, or the agent's settings contradict it (``conflict``).
        """
        await self._core.requests.trust_tenant(tenant, fingerprint).run_async()

    async def distrust(self, fingerprint: str) -> None:
        """Withdraws trust from a fingerprint, until that is trusted again.

        An agent without a directory forgets this when it is closed.

        The agent no longer admits the affected agents to channels, or accepts their Welcomes, whatever secret or pin
        they have. An affected member counts as unverified, with the event ``protection_changed``, but can read until an
        admin removes it. Each agent has its own list, so configure all admins alike.

        Args:
            fingerprint: The fingerprint of a root, a credential, a skill or an agent's key.

        Raises:
            ValueError: The fingerprint is blank.
            PosthouseError: The fingerprint is malformed.
        """
        await self._core.requests.distrust(fingerprint).run_async()

    async def trust_skill(self, skill: str | FoundSkill, fingerprint: str) -> None:
        """Pins one of a worker's ``fingerprints``. Without this, the first one that the relay shows is pinned.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            fingerprint: An entry of the worker's ``fingerprints``. It must not come by way of the relay.

        Raises:
            ValueError: The fingerprint is blank.
            PosthouseError: The fingerprint is malformed.
        """
        await self._trust_skill(skill, fingerprint)

    async def create_channel(self, name: str, timeout: float | None = None, *, replace: bool = False) -> Channel:
        """Opens a channel of this agent's own, or goes on with it. ``invite_verified`` lets others in.

        Channels' names are compared byte by byte, so normalise a name that people type, for example to Unicode NFC.

        Args:
            name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.
            replace: Whether to start the group over, which closes the channel for its members.

        Returns:
            The open channel.

        Raises:
            ChannelError: The name is invalid, or another agent has created the channel (``channel_taken``).
            AuthError: The relay refuses the agent's key.
            TransportError: The relay has not answered in time.
        """
        return Channel(await self._core.channels.create(name, replace).run_async(timeout))

    async def join_channel(self, name: str, invitation: Invitation | str, timeout: float = 60.0) -> Channel:
        """Joins a channel by invitation, or opens it if this agent is still a member.

        If the directory has the channel already, the agent reads it for up to 3 s to learn whether it was removed.

        The agent replaces a member of the same tenant and name, except that an ordinary member never replaces an admin.
        Two Unicode spellings of a name count as one member. The other members get the event ``key_changed``, or
        ``joined`` if a trusted credential certifies the new key.

        Args:
            name: The channel's name, ``tenant/namespace/service``.
            invitation: An ``Invitation``, or the token of a plain invitation.
            timeout: Seconds to wait.

        Returns:
            The open channel.

        Raises:
            TransportError: No admin has let this agent in before the timeout.
            PosthouseError: The invitation is refused.
        """
        seconds = _arguments.seconds(timeout)
        joining = self._core.channels.join_invited(name, invitation, None, seconds)
        return Channel(await joining.run_async(seconds + ANSWER_SECONDS))

    async def open_channel(self, name: str, timeout: float | None = None) -> Channel:
        """Opens a channel that this agent is a member of.

        Args:
            name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The open channel.

        Raises:
            ChannelError: The agent is not a member (``not_found``).
        """
        return Channel(await self._core.channels.open(name).run_async(timeout))

    async def offer_key_packages(self, public: bool = False, timeout: float | None = 30.0) -> None:
        """Lets others add this agent to their channels while it is offline.

        The call withdraws the packages that an earlier process of the same agent has offered.

        Args:
            public: Whether agents of other tenants may add this one, too.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time.
        """
        await self._core.requests.offer_packages(public).run_async(timeout)

    async def join_added(self, name: str, timeout: float = 30.0) -> Channel:
        """Joins a channel that another agent has added this one to by ``add_agent``.

        Args:
            name: The channel's name, ``tenant/namespace/service``.
            timeout: Seconds to wait.

        Returns:
            The open channel.

        Raises:
            AuthError: This agent requires verified members, and cannot verify the admin. Give both a credential.
            PosthouseError: No Welcome has come in time.
        """
        seconds = _arguments.seconds(timeout)
        joining = self._core.channels.join("join_added", name, timeout=seconds)
        return Channel(await joining.run_async(seconds + ANSWER_SECONDS))

    async def connection_state(self) -> ConnectionState:
        """Tells whether the agent is connected to its relay.

        Returns:
            The state, the relay's address, the carrier and the cause of the last failure.

        Raises:
            PosthouseError: The agent was closed.
        """
        return await self._core.requests.connection_state().run_async()

    async def close(self, grace: float = GRACE_SECONDS) -> None:
        """Stops the skills, runs their stop hooks, and closes the channels. Calls without a key are cancelled.

        Args:
            grace: Seconds for running handlers. Then they are cancelled, and get 5 s more to clean up.

        Raises:
            PosthouseError: A channel's message is not confirmed. The agent is closed even then.
        """
        if core := await self._end_calls(grace):
            assert self._opened
            port = self._opened.calls.port
            try:
                if closing := core.begin_close(FLUSH_SECONDS, sys.exception()):
                    await closing.run_async()
            finally:
                port.close()

    async def __aenter__(self) -> Self:
        return await self.open()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close(0 if error else GRACE_SECONDS)
