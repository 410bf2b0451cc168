"""A2A over a skill, for ``a2a-sdk`` 1: a transport for its clients, and a handler for its request handlers.

docs/reference/a2a-binding.md describes the binding."""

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
