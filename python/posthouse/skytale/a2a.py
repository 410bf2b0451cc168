"""A2A's contexts as encrypted channels: each context is the channel ``TENANT/a2a/CONTEXT``."""

from __future__ import annotations

import contextlib
import json
import logging
import threading
import time
import uuid
from collections.abc import Callable, Sequence
from typing import Any

from .. import _arguments
from .._agent.requests import FoundAgent, Skill
from .._calls.threads import run_blocking
from .._channels.message import as_json
from ..envelope import Envelope, Protocol
from ..errors import AuthError, ChannelError, PosthouseError
from ._task_queues import TaskQueues, as_parts
from .client import Offer
from .manager import SkytaleChannelManager

logger = logging.getLogger("posthouse.integrations.a2a")

Parts = list[dict[str, Any]]

# Contexts in which an agent works at a time. It declines one more, and whoever asks turns to another agent.
CONTEXTS = 64
# Registries know an agent that was killed for a while: after as many seconds without an answer the next one is asked.
PATIENCE = 10.0
# A context without a message for as many seconds is left.
IDLE = 600.0
# Seconds for the last word in a context: without it the other agent leaves after IDLE.
FAREWELL = 5.0
# Seconds for the sign-in that tells the key's tenant, where a method has no timeout for the relay.
TENANT_SECONDS = 30.0


def _parts(message: dict[str, Any]) -> Parts:
    return as_parts(message.get("parts"))


def _nobody(reason: str) -> ChannelError:
    return ChannelError(f"runtime error: {reason}", "not_found", "agents take tasks with serve_tasks()")


class SkytaleA2AAdapter:
    """Sends A2A messages in contexts, and tasks to agents that it finds by their skills.

    A context is the channel ``TENANT/a2a/CONTEXT``. Tasks go through a queue for each worker, ``TENANT/tasks.PEERID``,
    which the relay deletes an hour after its last use. A worker with a credential has that queue only if it may serve
    ``tasks.*``. Without queues, or with ``requires_verified``, each task gets a channel that remains at the relay. If
    the worker is killed during such a task, the task does not run again, and its sender gets a timeout.
    """

    __module__ = "posthouse.integrations.a2a"

    def __init__(self, manager: SkytaleChannelManager, agent_id: str, tenant: str | None = None) -> None:
        """Wraps an open agent.

        Args:
            manager: The agent whose channels are used.
            agent_id: The ``agentId`` in this agent's messages.
            tenant: The tenant of the contexts' channels. Default: that of the agent's key, or ``org`` without a key.
        """
        self._manager = manager
        self._agent_id = agent_id
        self._tenant = tenant

    def _find_tenant(self, timeout: float | None) -> str:
        if self._tenant is None:
            request = self._manager._core.requests.tenant()
            self._tenant = request.run(timeout) or "org"
        return self._tenant

    def _channel_name(self, context_id: str, timeout: float | None = TENANT_SECONDS) -> str:
        return f"{self._find_tenant(timeout)}/a2a/{context_id}"

    def create_context(self, context_id: str, timeout: float | None = None) -> None:
        """Creates the channel of a context, or opens it again.

        Args:
            context_id: The id of the A2A context.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            ChannelError: The name is invalid, or another agent has created the channel (``channel_taken``).
            AuthError: The relay refuses the agent's key.
            TransportError: The relay has not answered in time.
        """
        self._manager.create(self._channel_name(context_id, timeout), timeout)

    def join_context(self, context_id: str, welcome: bytes) -> None:
        """Joins a context with a Welcome.

        Args:
            context_id: The id of the A2A context.
            welcome: The Welcome that ``add_member`` has returned.

        Raises:
            MlsError: The Welcome is not for this agent.
            TransportError: The relay has not answered in time.
        """
        self._manager.join(self._channel_name(context_id), welcome)

    def join_context_with_token(self, context_id: str, token: str, timeout: float = 60.0) -> None:
        """Joins a context by invitation.

        Args:
            context_id: The id of the A2A context.
            token: The token of an invitation.
            timeout: Seconds to wait.

        Raises:
            TransportError: No admin has let this agent in before the timeout.
            PosthouseError: The invitation is refused.
        """
        self._manager.join_with_token(self._channel_name(context_id, timeout), token, timeout)

    def invite(self, context_id: str, max_uses: int = 1, ttl: int = 3600) -> str:
        """Makes a token that lets others ask to join. They are unverified, unless a trusted credential proves them.

        Args:
            context_id: The id of the A2A context.
            max_uses: How many agents may join with the invitation.
            ttl: Seconds until the invitation expires.

        Returns:
            The token.

        Raises:
            AuthError: This agent is not an admin of the channel.
            TransportError: The relay has not answered in time.
        """
        return self._manager.invite(self._channel_name(context_id), max_uses, ttl)

    def send_message(self, context_id: str, parts: Parts, timeout: float | None = None) -> None:
        """Sends an A2A message with these parts, as ``{"type": "text", "text": "..."}``.

        Args:
            context_id: The id of the A2A context.
            parts: The parts of the A2A message.
            timeout: Seconds to wait. None waits without a limit.

        Raises:
            TransportError: The relay has not answered in time. The message may still arrive.
            PosthouseError: The relay refuses the message, or the channel has ended.
        """
        self._send(context_id, parts, "agent", timeout)

    def _send(self, context_id: str, parts: Parts, role: str, timeout: float | None, **more: object) -> None:
        message = {
            "messageId": str(uuid.uuid4()),
            "role": role,
            "agentId": self._agent_id,
            "contextId": context_id,
            "parts": parts,
            **more,
        }
        envelope = Envelope(Protocol.A2A, "application/json", json.dumps(message).encode())
        self._manager.send_envelope(self._channel_name(context_id, timeout), envelope, timeout)

    def receive_messages(self, context_id: str, timeout: float | None = 5.0) -> list[dict[str, Any]]:
        """A2A messages that wait; waits for the first one when there is none.

        Each is a ``JsonMessage``, whose ``sender`` comes from the channel, unlike its ``agentId``. Messages of other
        protocols stay unread, within the bounds that ``ProtocolBridge.bridge`` names.

        Args:
            context_id: The id of the A2A context.
            timeout: Seconds to wait. None waits without a limit.

        Returns:
            The messages in order. The list is empty if none comes in time.

        Raises:
            ChannelError: Messages were lost (``messages_lost``), or the channel has ended.
            MlsError: This agent is no longer a member.
        """
        name = self._channel_name(context_id)
        end = _arguments.deadline(timeout)
        while taken := self._manager._take(name, _arguments.remaining(end), protocol=Protocol.A2A):
            found: list[dict[str, Any]] = [one for message in taken if (one := as_json(message, name)) is not None]
            if found:
                return found
        return []

    def agent_card_extension(self) -> dict[str, Any]:
        """For ``extensions.skytale`` of this agent's card: its id, and the contexts in which it is.

        Returns:
            The extension as a JSON object.
        """
        prefix = self._channel_name("")
        contexts = [name.removeprefix(prefix) for name in self._manager.list_channels() if name.startswith(prefix)]
        return {"agent_id": self._agent_id, "channel_prefix": prefix, "active_contexts": contexts}

    # --- tasks by skill

    def send_task(self, skill: str, parts: Parts, timeout: float = 60.0) -> Parts:
        """Asks an agent with this skill.

        The task waits in the agent's queue at the relay, and runs again when the agent dies in it. Where either side
        has no queues, or requires verified members, the two meet in a context of their own.

        Args:
            skill: The skill's id in the registry.
            parts: The parts of the A2A message.
            timeout: Seconds to wait.

        Returns:
            The parts of the answer.

        Raises:
            ChannelError: No agent with the skill accepts tasks (``not_found``).
            PosthouseError: The task has failed at the other agent (``task_failed``).
        """
        end = time.monotonic() + _arguments.seconds(timeout)
        found = self._manager.discover(skill, timeout=timeout)
        agents = [agent for agent in found if agent.contact and agent.peer_id != self._manager.peer_id]
        if not agents:
            error = _nobody(f"no agent with the skill {skill!r} accepts tasks in channels")
            raise error
        queues = TaskQueues(self._manager._core, self._find_tenant(_arguments.remaining(end)))
        queued, older = run_blocking(queues.survey(agents, end))
        if older:
            try:
                return self._send_in_context(older, parts, end)
            except ChannelError as failure:
                if failure.code != "not_found" or not queued:
                    raise
        return run_blocking(queues.send(queued[0], agents, parts, end))

    def _send_in_context(self, agents: list[FoundAgent], parts: Parts, end: float) -> Parts:
        context = uuid.uuid4().hex
        self.create_context(context, _arguments.remaining(end))
        try:
            self._invite_one(context, agents, end)
            self._send(context, parts, "user", _arguments.remaining(end))
            return self._wait_for_answer(context, end)
        finally:
            # Its end tells the other agent that nobody waits.
            with contextlib.suppress(PosthouseError):
                self._manager.close_for_all(self._channel_name(context), FAREWELL)
            self._leave(context)

    def _invite_one(self, context: str, agents: list[FoundAgent], end: float) -> None:
        """Asks one agent after the other until one comes."""
        reason = "no time was left"
        for agent in agents:
            left = end - time.monotonic()
            if left <= 0:
                break
            try:
                self._manager.invite_agent(self._channel_name(context), agent, min(left, PATIENCE))
                return
            except AuthError:
                raise
            except PosthouseError as error:
                reason = str(error)
        raise _nobody(f"none of {len(agents)} agents comes; the last: {reason}")

    def _wait_for_answer(self, context: str, end: float) -> Parts:
        while (left := end - time.monotonic()) > 0:
            for message in self.receive_messages(context, left):
                if message.get("role") != "agent":
                    continue
                if failure := message.get("failed"):
                    raise PosthouseError(f"runtime error: the task failed: {failure}", "task_failed")
                return _parts(message)
        raise self._manager._core.requests.connection.timed_out("a task that an agent has accepted")

    def _leave(self, context: str) -> None:
        with contextlib.suppress(PosthouseError):
            self._manager.leave(self._channel_name(context), FAREWELL)

    def serve_tasks(self, skills: Sequence[Skill | str], work: Callable[[Parts], Parts], description: str = "") -> None:
        """Makes the skills known, and answers each task with what ``work`` makes of it, until the manager is closed.

        Each task has a thread of its own; 64 are worked on at a time. When ``work`` raises, or its answer cannot leave,
        the task fails, and the agent that asked hears the exception's text.

        Args:
            skills: The skills, or their ids.
            work: Gets the parts of a task, and returns those of the answer.
            description: What the registry shows about the agent.

        Raises:
            ChannelError: The manager has no ``contact`` (``no_contact``).
            AuthError: The relay refuses the agent's key.
        """
        self._manager._check_open()
        worker = run_blocking(TaskQueues(self._manager._core, self._find_tenant(None)).serve(work, CONTEXTS))
        try:
            self._manager.register(skills, description)
            self._serve_contexts(work)
        finally:
            if worker:
                run_blocking(worker.stop(0))

    def _serve_contexts(self, work: Callable[[Parts], Parts]) -> None:
        free = threading.Semaphore(CONTEXTS)
        while not self._manager.is_closed:
            try:
                offer = self._manager.receive_offer()
                if offer is None:
                    break
                self._begin(offer, work, free)
            except AuthError:
                raise
            except PosthouseError as error:
                if not self._manager.is_closed:
                    logger.warning("a request was lost: %s", error)
                    time.sleep(0.5)
        if not self._manager.is_closed:
            why = "runtime error: no other agent can ask this one"
            raise ChannelError(why, "no_contact", "give the manager a contact=ORG/NAMESPACE")

    def _begin(self, offer: Offer, work: Callable[[Parts], Parts], free: threading.Semaphore) -> None:
        if offer.channel.startswith(self._channel_name("")) and free.acquire(blocking=False):
            threading.Thread(target=self._take, args=(offer, work, free), name=offer.channel, daemon=True).start()
        else:
            offer.decline()

    def _take(self, offer: Offer, work: Callable[[Parts], Parts], free: threading.Semaphore) -> None:
        context = offer.channel.removeprefix(self._channel_name(""))
        try:
            self._manager.accept(offer)
            while messages := self.receive_messages(context, IDLE):
                for message in messages:
                    if message.get("role") == "user":
                        self._answer(context, _parts(message), work)
        except PosthouseError as error:
            if error.code != "channel_closed" and not self._manager.is_closed:
                logger.warning("a task of %s was given up: %s", offer.sender, error)
        finally:
            self._leave(context)
            free.release()

    def _answer(self, context: str, parts: Parts, work: Callable[[Parts], Parts]) -> None:
        try:
            # An answer that cannot be sent is a failure, too: no JSON, say, or too large.
            self._send(context, work(parts), "agent", IDLE)
        except Exception as error:  # whatever it is, the agent that asked must hear of it
            logger.exception("a task failed")
            self._send(context, [], "agent", IDLE, failed=str(error) or type(error).__name__)
