"""Selects skills from the catalogue and describes them as a model's tools. It imports no framework."""

from __future__ import annotations

import asyncio
import hashlib
import logging
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from ... import _arguments
from ..._agent import search as _search
from ..._agent.requests import AgentRequests
from ..._calls.payload import Value
from ...catalogue import FoundSkill
from ...errors import PosthouseError
from .._commands import TOOL_TAG
from .file_arguments import FILE_HELP, offer_text_files, with_files
from .provider_rules import conform, has_legal_names
from .results import Shown, split, split_blocks
from .results import result_text as result_text
from .tool_schemas import WRAPPER, as_parameters, wrap

logger = logging.getLogger("posthouse")

# The longest tool name that all major model providers accept.
NAME_LENGTH = 64
# The default limits: OpenAI accepts 128 tools, and a search by words also finds poor matches.
MOST_TOOLS = 128
BEST_MATCHES = 10
PAGE_SKILLS = 100
PARALLEL_DESCRIPTIONS = 8
CATALOGUE_SECONDS = 30.0
# A skill with this tag yields the fragments of one text. A last part `{"result": ...}` replaces them.
TEXT_STREAM_TAG = {"stream": "text"}
RESULT = "result"

_WORD = r"[A-Za-z0-9]+(?:[_-][A-Za-z0-9]+)*"
_PLAIN_NAME = re.compile(rf"(?=[A-Za-z]){_WORD}/{_WORD}(?:@{_WORD})?")
# After these errors, a handler may have run in part or in whole.
_UNKNOWN_OUTCOMES = frozenset(
    {"timeout", "call_lost", "dead_letter", "stream_diverged", "cancelled", "closed", "worker_gone"}
)


def tool_name(skill: str, length: int = NAME_LENGTH) -> str:
    """``acme__translate`` for ``acme/translate``. It depends on that full name alone, and no other skill has it."""
    name = re.sub("[/@]", "__", skill)
    return name if _PLAIN_NAME.fullmatch(skill) and len(name) <= length else hashed_name(skill, length)


def hashed_name(skill: str, length: int = NAME_LENGTH) -> str:
    """A name in lower case. It has no double underscore, so it is never the plain name of another skill."""
    digest = hashlib.sha256(skill.encode()).hexdigest()[:12]
    stem = "_".join(re.findall("[a-z0-9]+", skill.lower()))
    if not stem[:1].isalpha():
        stem = f"skill_{stem}"
    return f"{stem[: length - len(digest) - 1].rstrip('_')}_{digest}"


@dataclass(frozen=True)
class SkillTool:
    """A skill as a model sees it.

    Attributes:
        skill: The skill's record, with its schemas.
        name: The tool's name.
        description: The tool's description, which is never empty.
        parameters: The JSON Schema of the arguments, which is always that of an object.
        is_wrapped: Whether the request is the argument ``input``. Otherwise it is the object of all arguments.
        is_object: Whether the request is an object. It is wrapped only if providers refuse its fields' names.
    """

    skill: FoundSkill
    name: str
    description: str
    parameters: dict[str, Any]
    is_wrapped: bool
    is_object: bool

    @classmethod
    def of(cls, skill: FoundSkill) -> SkillTool:
        """The tool for a result of ``describe``."""
        parameters, is_wrapped = as_parameters(skill.input_schema)
        is_object = not is_wrapped
        offer_text_files(parameters)
        conform(parameters)
        if not has_legal_names(parameters):
            parameters = wrap(parameters, WRAPPER)
            is_wrapped = True
        description = skill.description.strip() or f"Calls the skill {skill.name}."
        if skill.examples and skill.input_schema is None:
            description += f"\nAn example of `{WRAPPER}`: {skill.examples[0]}"
        if FILE_HELP in str(parameters.get("description")):
            # Frameworks drop the description of the parameters as a whole.
            description += f"\nThe arguments: {FILE_HELP}"
        return cls(skill, tool_name(skill.name), description, parameters, is_wrapped, is_object)

    def request(self, arguments: object) -> Value:
        """The request for a model's arguments. Raises ``ValueError`` if they have none. The worker checks the rest."""
        arguments = {} if arguments is None else arguments
        if not isinstance(arguments, Mapping):
            raise ValueError("the arguments must be a JSON object")
        if not self.is_wrapped or (self.is_object and arguments.keys() != {WRAPPER}):
            return with_files(dict(arguments))
        if arguments.keys() - {WRAPPER} or (WRAPPER not in arguments and self.parameters.get("required")):
            raise ValueError(f"this tool has one argument, `{WRAPPER}`, which holds the whole request")
        return with_files(arguments.get(WRAPPER))

    def collect(self, result: Value) -> Value:
        """Makes one value of the parts of a text stream. Any other result is unchanged, so its parts stay apart."""
        if not (isinstance(result, list) and TEXT_STREAM_TAG.items() <= self.skill.tags.items()):
            return result
        if all(isinstance(part, str) for part in result):
            return "".join(result)
        last = result[-1]
        return last[RESULT] if isinstance(last, dict) and last.keys() == {RESULT} else result

    def has_blocks(self, result: Value) -> bool:
        """Whether the result is an MCP tool's content blocks, with or without its structured content."""
        match result:
            case {"content": list(blocks), **rest} if TOOL_TAG in self.skill.tags and blocks:
                are_blocks = all(isinstance(one, dict) and "type" in one for one in blocks)
                return are_blocks and rest.keys() <= {"structuredContent"}
        return False

    def show(self, result: Value) -> Shown:
        """A call's result for a model."""
        if self.has_blocks(result):
            return split_blocks(result["content"], result.get("structuredContent"))
        return split(self.collect(result))


def error_text(error: Exception) -> str:
    """A failed call for a model: the code, the cause, the handler's data, and whether the outcome is unknown."""
    code = getattr(error, "code", "")
    cause = str(error).removeprefix("runtime error: ").removeprefix("transport error: ")
    if remedy := getattr(error, "remedy", ""):
        # A remedy is for operators, and names commands that the model should not try.
        cause = cause.removesuffix(f" ({remedy})")
    text = f"Error{f' ({code})' if code else ''}: {cause.rstrip('.')}."
    if code == "worker_gone":
        text += " The state of this tool's session is lost. The next call begins a new session."
    if code in _UNKNOWN_OUTCOMES and getattr(error, "reason", "") != "call_unstarted":
        text += " The outcome is unknown: the skill may have done its work."
    if (call_id := getattr(error, "call_id", None)) and code != "invalid_request":
        text += f" Call id, for the operator: {call_id}."
    if (data := getattr(error, "data", None)) is not None and code != "invalid_request":
        text += f" Details: {result_text(data)}"
    return result_text(text)


@dataclass(frozen=True, kw_only=True)
class Selection:
    """Which skills become tools.

    Any tenant can open a skill to everybody, and a model reads its description and sends it data. So another tenant's
    skill is selected only if it is verified, or if ``tenant`` or the pattern names its tenant without a ``*``.

    Attributes:
        patterns: Names in which ``*`` is any text. A skill must match one of them, if there are any.
        words: The words of a search.
        tags: Tags that a skill must have.
        tenant: The tenant that a skill must belong to.
        limit: The largest number of tools. With words the best are taken, and without words more are an error.
        allows_unverified: Whether every tenant's skills are selected.
    """

    patterns: Sequence[str] = ()
    words: str = ""
    tags: Mapping[str, str] | None = None
    tenant: str | None = None
    limit: int | None = None
    allows_unverified: bool = False

    def admits(self, skill: FoundSkill, pattern: str | None, own_tenant: str) -> bool:
        """Whether a skill that the search with this pattern has found may be shown to a model."""
        if self.allows_unverified or skill.is_verified or skill.tenant in (own_tenant, self.tenant):
            return True
        tenant, slash, rest = (pattern or "").strip().partition("/")
        _, at, cluster = rest.partition("@")
        return bool(slash) and skill.tenant == tenant + at + cluster

    @property
    def admits_strangers(self) -> bool:
        """Whether one search can select both verified and unverified skills of other tenants."""
        return self.allows_unverified

    def count_final(self, found: Sequence[FoundSkill], own_tenant: str) -> int:
        """The number of selected results that no result of a later page can outrank.

        Unverified skills come last whatever their scores. At a node of 0.3.0, so do all skills of other tenants.
        """
        return sum(
            not one.score or (one.tenant != own_tenant and not (one.is_verified and self.admits_strangers))
            for one in found
        )


def by_relevance(selected: Sequence[FoundSkill], own_tenant: str) -> list[FoundSkill]:
    """Orders skills as a node orders trusted ones: by score, with an own skill before its namesakes."""
    best: dict[str, float] = {}
    for one in selected:
        best[one.skill] = max(best.get(one.skill, 0.0), one.score)

    def rank(one: FoundSkill) -> tuple[float, bool, bool, str]:
        is_own = one.tenant == own_tenant
        return -(best[one.skill] if is_own else one.score), not is_own, not one.is_verified, one.name

    return sorted(selected, key=rank)


async def find_skills(requests: AgentRequests, selection: Selection) -> list[FoundSkill]:
    """The selected skills, without their schemas. Raises ``ValueError`` if there are too many."""
    is_ranked = bool(_arguments.text(selection.words, "search").strip())
    default = BEST_MATCHES if is_ranked else MOST_TOOLS
    limit = default if selection.limit is None else _arguments.count(selection.limit, "limit")
    if limit < 1:
        raise ValueError("limit must be at least 1")
    own = await requests.tenant().run_async(CATALOGUE_SECONDS)
    found: dict[str, FoundSkill] = {}
    for pattern in selection.patterns or (None,):
        matches = await _find(requests, selection, pattern, own, limit + 1)
        if not matches and len(selection.patterns) > 1 and not is_ranked:
            logger.warning("no skill of this, a named or a verified tenant matches %s", pattern)
        found |= {one.name: one for one in matches}
    if len(found) > limit and not is_ranked:
        raise ValueError(f"more than {limit} skills match: narrow the pattern, search by words, or raise the limit")
    return by_relevance(list(found.values()), own)[:limit]


async def _find(
    requests: AgentRequests, selection: Selection, pattern: str | None, own_tenant: str, wanted: int
) -> list[FoundSkill]:
    found: list[FoundSkill] = []
    token = None
    end = _arguments.deadline(CATALOGUE_SECONDS)
    while selection.count_final(found, own_tenant) < wanted:
        search = _search.search(
            requests, selection.words, pattern, selection.tags, selection.tenant, PAGE_SKILLS, token, False
        )
        page = await search.run_async(_arguments.remaining(end))
        found += [one for one in page if selection.admits(one, pattern, own_tenant)]
        if not (token := page.next_page_token):
            break
    return found


async def select_tools(requests: AgentRequests, selection: Selection) -> list[SkillTool]:
    """The tools of the selected skills, which may be none."""
    turns = asyncio.Semaphore(PARALLEL_DESCRIPTIONS)

    async def describe(skill: FoundSkill) -> FoundSkill | None:
        if not skill.has_schema:
            return skill
        try:
            async with turns:
                described = await _search.describe(requests, skill).run_async(CATALOGUE_SECONDS)
        except PosthouseError as error:
            if error.code != "not_found":
                raise
        else:
            if described.is_verified or not skill.is_verified:
                return described
        logger.warning("the skill %s is not offered as a tool: its record has changed since the search", skill.name)
        return None

    skills = await asyncio.gather(*map(describe, await find_skills(requests, selection)))
    return [SkillTool.of(one) for one in skills if one]
