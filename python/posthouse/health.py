"""An agent's health, for liveness and readiness probes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True)
class SkillHealth:
    """Whether one skill is being served.

    Attributes:
        state: ``serving``, ``starting``, ``disconnected``, ``refused``, ``stalled``, ``draining`` or ``stopped``. The
            worker keeps trying while it cannot reach the relay (``disconnected``) or the relay refuses it
            (``refused``). ``stalled`` means a blocked event loop. ``stopped`` includes a worker that has not started,
            or has failed for good.
        reason: Why the skill is not being served. It is empty while the state is ``serving``.
    """

    state: str
    reason: str = ""


@dataclass(frozen=True)
class Health:
    """An agent's health at one moment. The object is true if the agent is healthy.

    Attributes:
        is_healthy: Whether all skills are being served. An open agent without skills is always healthy.
        reason: Why the agent is not healthy, or empty. It names ten skills at most.
        skills: The health of each skill, by the name that ``Agent.skill`` was given.
        backend: ``native`` for the library, or ``wasm`` for the WebAssembly module. It is empty until the agent opens.
    """

    is_healthy: bool
    reason: str
    skills: Mapping[str, SkillHealth]
    backend: str = field(default="", compare=False)

    def __bool__(self) -> bool:
        return self.is_healthy
