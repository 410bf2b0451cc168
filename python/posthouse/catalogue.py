"""The results of ``Agent.search`` and ``Agent.describe``."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal


@dataclass(frozen=True, kw_only=True)
class FoundSkill:
    """A skill that this agent may call. ``call``, ``stream`` and ``submit`` accept it in place of a name.

    Attributes:
        name: The name to call: ``tenant/skill``, or ``tenant/skill@cluster`` for a peer's skill.
        tenant: The skill's tenant, with ``@cluster`` for a peer's.
        skill: The skill's name within its tenant.
        description: What the skill does.
        tags: The skill's tags.
        version: The skill's version, in any form, or empty.
        examples: Example requests, each as text or as the text of JSON.
        has_schema: Whether ``describe`` returns a schema.
        input_schema: The JSON Schema of requests, or None. Only ``describe`` fills it in.
        output_schema: The same for results.
        workers: The number of healthy workers, as the relay reports it. With none, calls wait.
        regions: The number of those workers in each region. At most 16 regions are named, with up to 32 ASCII letters,
            digits, ``-``, ``_`` and ``.`` each. Other workers count under the empty name.
        callers: The other tenants that may call. Only the skill's own tenant is shown them.
        fingerprint: The fingerprint of the skill's identity, or empty if its record is not signed.
        is_verified: Whether a trusted root or ``trust_skill`` verifies the signer of the record.
        score: How well the skill matches the words of the search. It is 0 without words.
        kind: ``skill``, or ``agent`` for an entry of the registry, which cannot be called.
        peer_id: The peer id of an entry of the registry, or empty.
    """

    name: str
    tenant: str = ""
    skill: str = ""
    description: str = ""
    tags: Mapping[str, str] = field(default_factory=dict)
    version: str = ""
    examples: Sequence[str] = ()
    has_schema: bool = False
    input_schema: Any = None
    output_schema: Any = None
    workers: int = 0
    regions: Mapping[str, int] = field(default_factory=dict)
    callers: Sequence[str] = ()
    fingerprint: str = ""
    is_verified: bool = False
    score: float = 0.0
    kind: Literal["skill", "agent"] = "skill"
    peer_id: str = ""

    @property
    def verified(self) -> bool:
        """``is_verified``, under the name that it has in the JSON of the command line and the C interface."""
        return self.is_verified

    def __hash__(self) -> int:
        return hash(self.name)


class SkillPage(list[FoundSkill]):
    """One page of a search. Own and verified skills come first, by relevance.

    Attributes:
        next_page_token: The ``page_token`` of the next page, or None if this is the last.
        incomplete: Why results may be missing or outdated, as at a node that is cut off, or else None.
    """

    def __init__(
        self, skills: Iterable[FoundSkill] = (), next_page_token: str | None = None, incomplete: str | None = None
    ) -> None:
        super().__init__(skills)
        self.incomplete = incomplete
        self.next_page_token = next_page_token
