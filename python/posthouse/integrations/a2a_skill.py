"""A2A over a skill, for ``a2a-sdk`` 1: a transport for its clients, and a handler for its request handlers.

docs/specification/a2a-binding.md describes the binding."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from typing import Any

from a2a import types
from a2a.client.transports.base import ClientTransport
from a2a.utils.errors import MethodNotFoundError

from .. import _arguments
from ..agent import Agent
from ..call import Handler
from ._a2a_bridge.backend import A2aBackend
from ._a2a_bridge.client import SkillClient
from ._a2a_bridge.isolation import IsolatingHandler
from ._a2a_bridge.plain_skill import PlainSkillClient, card_of
from ._a2a_bridge.push_origins import PushOrigins
from ._a2a_bridge.wire import METHODS, VERSION, Message
from ._bridge.server import bridge_handler

# The protocol binding in an agent's card, and its older name, which is the only one that version 0.2.0 knows.
BINDING_URI = "urn:posthouse:a2a:binding:v1"
BINDING = "POSTHOUSE"
# For `supported_protocol_bindings` of a client's config.
BINDINGS = [BINDING_URI, BINDING]
# The beginning of the binding's URLs.
SCHEME = "posthouse:"
# The URL of an ordinary skill ends in this, and the client then makes each task a job.
_PLAIN = "?plain"


def interfaces(skill: str) -> list[Message]:
    """The ``supported_interfaces`` of a card: the binding under its URI, and under its older name.

    Args:
        skill: The skill's full name, ``tenant/skill``.

    Returns:
        A list of ``AgentInterface``.
    """
    return [interface(skill, binding) for binding in BINDINGS]


def interface(skill: str, binding: str = BINDING) -> Message:
    """One entry of ``interfaces``.

    Args:
        skill: The skill's full name, ``tenant/skill``.
        binding: The binding's name. Clients of every version know the default.

    Returns:
        An ``AgentInterface``.
    """
    return types.AgentInterface(url=SCHEME + skill, protocol_binding=binding, protocol_version=VERSION)


def _tenant_of(card: Message) -> str:
    listed = getattr(card, "supported_interfaces", ())
    return next((one.tenant for one in listed if one.protocol_binding in BINDINGS), "")


async def fetch_card(agent: Agent, skill: str, timeout: float | None = 30.0) -> Message:
    """Fetches an agent's card through its skill.

    Args:
        agent: The open agent that makes the call.
        skill: The skill's name: ``tenant/skill``, or ``skill`` in the agent's own tenant.
        timeout: The call's deadline, in seconds.

    Returns:
        The ``AgentCard``. A signed card arrives unchanged. Any other has ``skill`` in its first interfaces, and
        advertises push notifications and an extended card only if the request handler supports them.

    Raises:
        A2AError: The call has failed, or the worker has no card.
        MethodNotFoundError: The worker runs Posthouse 0.2.0.
    """
    try:
        card = await SkillClient(agent, skill, timeout).ask("get_agent_card", types.GetExtendedAgentCardRequest(), None)
    except MethodNotFoundError:
        raise MethodNotFoundError(f"the worker of {skill} does not serve its card: upgrade its Posthouse") from None
    if not card.signatures:
        # Only the caller knows its name for the skill, which for a peer's skill ends in `@cluster`.
        listed = list(card.supported_interfaces)
        own = interfaces(await agent._calls.full_name(skill, timeout))
        for entry in own:
            entry.tenant = _tenant_of(card)
        del card.supported_interfaces[:]
        card.supported_interfaces.extend(own + [one for one in listed if one.protocol_binding not in BINDINGS])
    return card


async def skill_card(agent: Agent, skill: str, timeout: float | None = 30.0) -> Message:
    """Makes a card for an ordinary skill, so that an A2A client can call it and answer its questions.

    Each task is a job of up to seven days. A first message that is sent again, with the same ``messageId`` and
    content, returns the same task. There is no history and no push notification, and only the gateway has
    ``ListTasks``. A subscription ends at the next new question.

    A question's message has ``posthouse.schema`` and ``posthouse.question`` in its metadata. Copy the latter into
    the answer's metadata to make sure that it answers no later question. Text that does not fit the schema is read
    as JSON, so ``true`` approves.

    A message's stream fails if it has been silent for the client's ``timeout`` and the job is waiting to run. The
    job stays queued, so follow or cancel the task in the error's ``data["taskId"]``.

    Args:
        agent: The open agent that reads the catalogue.
        skill: The skill's name: ``tenant/skill``, or ``skill`` in the agent's own tenant.
        timeout: Seconds to wait for the relay.

    Returns:
        The ``AgentCard``, for a factory that was given to ``register``.

    Raises:
        PosthouseError: The catalogue does not show the skill to this agent (``not_found``).
    """
    found = await agent.describe(skill, timeout=timeout)
    card = card_of(found)
    card.supported_interfaces.extend(interfaces(found.name + _PLAIN))
    return card


def register(factory: Any, agent: Agent, timeout: float | None = 300.0) -> None:  # noqa: ANN401 - a ClientFactory
    """Lets a factory whose config has ``BINDINGS`` among its bindings make clients that call by this agent.

    A subscription that has started has no deadline. A message's stream can last seven days, but fails if its worker
    is silent for ``timeout`` or 90 s, whichever is longer.

    If a worker is lost, a read, a cancellation or a deletion runs again. A message, or a push configuration without
    an id, fails with an ``A2AClientError`` whose ``data`` has the ``outcome`` ``"unknown"``, the ``callId``, and the
    ``taskId`` if that is known. A restore of the relay can repeat a message at another worker.

    A client that does not know a context's worker asks all workers. Unless one of them has the context, the message
    waits for a stalled worker until that is gone or ``timeout`` has passed. When a worker stops, its subscriptions
    fail. Get the task or subscribe again: another worker answers from a shared store, after about 15 s if the first
    has crashed.

    Args:
        factory: A ``ClientFactory`` of ``a2a-sdk``.
        agent: The open agent that makes the calls.
        timeout: The deadline of each request, in seconds. For a stream it applies only to the start.

    Raises:
        TypeError: The timeout is not a number.
    """
    _arguments.seconds(timeout)
    for binding in BINDINGS:
        factory.register(binding, lambda _, url, *__: SkillTransport(agent, url.removeprefix(SCHEME), timeout))


def _unary(method: str) -> Any:  # noqa: ANN401
    async def ask(self: SkillTransport, request: Message, *, context: Message = None) -> Message:
        return await self._client.ask(method, request, context)

    return ask


def _streaming(method: str) -> Any:  # noqa: ANN401
    def ask(self: SkillTransport, request: Message, *, context: Message = None) -> AsyncIterator[Message]:
        return self._client.stream(method, request, context)

    return ask


class SkillTransport(ClientTransport):  # type: ignore[misc]
    """The A2A SDK's ``ClientTransport`` over a skill, with all methods of that interface.

    ``timeout`` applies to a request whose context has none.
    """

    def __init__(self, agent: Agent, skill: str, timeout: float | None = 300.0) -> None:
        """Wraps an open agent.

        Args:
            agent: The open agent that makes the calls.
            skill: The skill's name: ``tenant/skill``, or ``skill`` in the agent's own tenant. The name of an
                ordinary skill is followed by ``?plain``.
            timeout: The deadline of each request, in seconds. For a stream it applies only to the start.
        """
        is_plain = isinstance(skill, str) and skill.endswith(_PLAIN)
        self._client: SkillClient | PlainSkillClient = (
            PlainSkillClient(agent, skill.removesuffix(_PLAIN), timeout)
            if is_plain
            else SkillClient(agent, skill, timeout)
        )

    send_message = _unary("send_message")
    send_message_streaming = _streaming("send_message_streaming")
    get_task = _unary("get_task")
    list_tasks = _unary("list_tasks")
    cancel_task = _unary("cancel_task")
    subscribe = _streaming("subscribe")
    get_extended_agent_card = _unary("get_extended_agent_card")
    create_task_push_notification_config = _unary("create_task_push_notification_config")
    get_task_push_notification_config = _unary("get_task_push_notification_config")
    list_task_push_notification_configs = _unary("list_task_push_notification_configs")
    delete_task_push_notification_config = _unary("delete_task_push_notification_config")

    async def close(self) -> None:
        """The agent stays open."""


def handler(
    request_handler: Any,  # noqa: ANN401 - a RequestHandler
    card: Message = None,
    *,
    push_origins: Iterable[str] = (),
    isolates_callers: bool = False,
) -> Handler:
    """``agent.skill("planner")(handler(request_handler))``. The context's ``state["caller"]`` is the ``Caller``.

    ``state["headers"]`` holds the service parameters, with lower-case names. The caller can set any of them.
    ``user.user_name`` is the owner of a task: ``Caller.id`` for a verified caller or a gateway's user, and otherwise
    its tenant and key. So an unverified caller needs a ``data_dir`` to keep its tasks, and the worker must verify a
    gateway's credential, or each of its replicas has tasks of its own.

    The skill has the tag ``protocol`` with the value ``a2a``. Its record has the card's name, description, skills
    and examples, with the description cut to 8 KiB. With a ``description`` of your own, even an empty one, no word
    of the card is published. A function that wraps the handler needs ``functools.wraps``.

    Only messages and ``ListTasks`` count for ``concurrency``, ``rate`` and ``max_running``, until they are answered.
    A worker remembers 100,000 contexts and 10,000 open tasks, and its running tasks have the grace period to finish.
    Without a shared store, a new process cannot tell a lost context from a new one. The relay's statistics count a
    call as failed if its task fails before the answer ends, or if the server has an internal error.

    For an ordinary caller, text is a ``text`` part, a ``File`` or bytes a ``raw`` part, and other JSON a ``data``
    part, in which an integer beyond 2^53 becomes text. Several parts arrive as a list, and a ``url`` part as an
    object with ``url``, ``name`` and ``media_type``, which is never fetched. A task that fails, is rejected or
    requires authentication raises a ``CallError`` with ``data["state"]``. To have an answer checked, put a JSON
    Schema under ``posthouse.schema`` in the metadata of the ``input-required`` message. With an
    ``InMemoryTaskStore``, a task of up to 8 MiB travels with the call, so any worker can resume it. If the executor
    itself remembers the task, call the skill in a session. A call that ends while it waits for an answer leaves its
    task in ``input-required``.

    These rules apply to a gateway's users:

    - The worker gives each message a ``contextId``, which the agent must keep. A reply in a context that is not the
      user's becomes an ``InvalidAgentResponseError``.
    - If the client chooses the ``contextId``, the agent sees another id, which includes a hash of the user. That id
      fits the 36 characters of the SDK's SQL stores if the client's is a lower-case UUID or has at most 22.
    - Other users' tasks and unknown ones are removed from ``referenceTaskIds``, which can have 100 entries.
    - With a store that ignores owners, ``ListTasks`` searches only the newest 10,000 matching tasks of all users.
    - The worker sends push notifications directly, outside Posthouse. Do not let the sender follow redirects.

    Args:
        request_handler: A ``RequestHandler`` of ``a2a-sdk``.
        card: The card for ``fetch_card``. Default: the request handler's ``agent_card``.
        push_origins: The origins to which a gateway's users may have push notifications sent, such as
            ``https://hooks.example.com``. The port can be ``*``. Default: none.
        isolates_callers: Whether every caller is treated as a gateway's user, for a task store without owners.

    Returns:
        The handler for ``Agent.skill``.

    Raises:
        TypeError: An argument has the wrong type.
        ValueError: An origin is malformed.
    """
    if not any(hasattr(request_handler, method.handler) for method in METHODS.values()):
        raise TypeError(f"expected a RequestHandler, such as a DefaultRequestHandler, not {type(request_handler)}")
    if card is not None and not isinstance(card, types.AgentCard):
        raise TypeError(f"card must be an AgentCard, not {type(card)}")
    tenant = _tenant_of(card or getattr(request_handler, "agent_card", None))
    isolating = IsolatingHandler(request_handler, tenant, PushOrigins(push_origins), isolates_callers)
    return bridge_handler(lambda: A2aBackend(isolating, card))
