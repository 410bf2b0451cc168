"""The gateway's offer as an assistant's catalogue. All users have the same one, and it holds nothing of theirs.

Each skill is a tool, beside ``posthouse_result`` and ``posthouse_cancel``. Beyond 126 skills, ``posthouse_search``,
``posthouse_describe`` and ``posthouse_start`` replace the skills' tools, and reach only offered skills. Changes of
the list are not announced. A bridged MCP server is no tool. A bridged A2A agent is a tool, which refuses an object
with the member ``method``."""

from __future__ import annotations

import fnmatch

from ...._agent import search as _search
from ....catalogue import FoundSkill
from ....errors import PosthouseError
from ..._assistant.access import RELAY_SECONDS, AgentAccess
from ..._assistant.catalogue import SEARCH_PAGES, Catalogue, search_lines
from ..._assistant.definitions import NAME_LENGTH, OfferedTool
from ..._assistant.options import Options
from ..._assistant.tools import HANDLE_TOOLS
from ..._bridge.tables import Recent
from ..._commands import PROTOCOL_TAG
from ..._toolkit.skill_tools import MOST_TOOLS, PAGE_SKILLS, by_relevance, tool_name
from ..context import Gateway
from ..patterns import SkillPattern

MOST_LISTED = MOST_TOOLS - len(HANDLE_TOOLS)
PATTERN_CHARACTERS = 256


def _is_tool(skill: FoundSkill) -> bool:
    return skill.tags.get(PROTOCOL_TAG) != "mcp"


class OfferedCatalogue(Catalogue):
    def __init__(self, gateway: Gateway) -> None:
        self._requests = gateway.agent._core.requests
        super().__init__(AgentAccess(self._requests), Options())
        self._offer = gateway.offer
        self._patterns = gateway.options.skills
        self._tools: Recent[OfferedTool] = Recent(2 * MOST_TOOLS)
        # The offer's last list, and its skills by the names of their tools.
        self._offered: list[FoundSkill] = []
        self._by_tool: dict[str, FoundSkill] = {}

    async def listed(self) -> list[FoundSkill] | None:
        """The skills that are listed as tools, or None if they are too many."""
        try:
            offered = await self._offer.skills()
        except PosthouseError as error:
            # The offer lists only some thousand skills, and a search finds any number.
            if error.code != "bad_setting":
                raise
            return None
        if offered is not self._offered:
            self._offered = offered
            self._by_tool = {tool_name(one.name, NAME_LENGTH): one for one in offered if _is_tool(one)}
        return list(self._by_tool.values()) if len(self._by_tool) <= MOST_LISTED else None

    def tool(self, skill: FoundSkill) -> OfferedTool:
        tool = self._tools.get(skill.name)
        if tool is None or tool.skill != skill:
            tool = OfferedTool(skill)
            self._tools.put(skill.name, tool)
        return tool

    async def look_up(self, name: str) -> FoundSkill:
        name = name.strip()
        skill = await self._offer.find(name if "/" in name else f"{await self._offer.own_tenant()}/{name}")
        if not _is_tool(skill):
            raise PosthouseError(f"{skill.name} is no tool but an MCP server, at /mcp/{skill.name}", "not_found")
        return skill

    async def chosen_tool(self, name: str) -> OfferedTool | None:
        if name not in self._by_tool:
            await self.listed()
        skill = self._by_tool.get(name)
        return self.tool(await self.look_up(skill.name)) if skill else None

    async def tool_of(self, skill: str) -> OfferedTool:
        try:
            return self.tool(await self.look_up(skill))
        except PosthouseError:
            return OfferedTool(FoundSkill(name=skill))

    async def search(self, words: str, pattern: str | None, limit: int) -> str:
        own = await self._offer.own_tenant()
        wanted = (pattern or "*").strip()
        found: dict[str, FoundSkill] = {}
        has_more = False
        for offered in self._patterns:
            matches, is_cut = await self._search_in(offered, words, wanted if "/" in wanted else f"*/{wanted}", limit)
            found |= {one.name: one for one in matches}
            has_more |= is_cut
        return "\n".join(search_lines(by_relevance(list(found.values()), own), limit, has_more))

    async def _search_in(
        self, offered: SkillPattern, words: str, wanted: str, limit: int
    ) -> tuple[list[FoundSkill], bool]:
        """The best matches among the skills of one ``--skill``, and whether further pages exist."""
        if len(wanted) > PATTERN_CHARACTERS:
            raise ValueError(f"the pattern has more than {PATTERN_CHARACTERS} characters")
        own = await self._offer.own_tenant()
        tenant = (offered.tenant or own) + offered.suffix
        found: list[FoundSkill] = []
        token = None
        for _ in range(SEARCH_PAGES):
            request = _search.search(self._requests, words, offered.text(own), None, tenant, PAGE_SKILLS, token, False)
            page = await request.run_async(RELAY_SECONDS)
            tools = [one for one in page if offered.matches(one.name, own) and _is_tool(one)]
            found += [one for one in tools if fnmatch.fnmatchcase(one.name, wanted)]
            if not (token := page.next_page_token) or len(found) > limit:
                break
        return found, bool(token)
