"""The tools for skills: the chosen ones, three for the catalogue, and two for handles.

``--tools catalogue`` offers ``posthouse_search``, ``posthouse_describe`` and ``posthouse_start``. That option and
``--skill`` also add ``posthouse_result`` and ``posthouse_cancel``, which accept a handle. ``--tools calls`` offers
``posthouse_call``, which sends a text to any skill, even an unlisted one or a stranger's, and fails at a question.
It also offers ``posthouse_wait`` and ``posthouse_answer``, with which the assistant serves a skill.

Several servers can run with one configuration. Only the first holds the agent's channels, and each later one logs a
warning and omits the group ``channels``."""

from __future__ import annotations

import json

from ..._calls.request_check import InvalidRequest, RequestCheck
from .._toolkit.channel_tools import FAILURES
from .._toolkit.skill_tools import error_text
from .._toolkit.tool_schemas import WRAPPER, as_parameters
from .access import AgentAccess
from .catalogue import Catalogue
from .definitions import Json, OfferedTool, text_result
from .elicitation import Client
from .jobs import Job, Jobs, Outcome
from .options import LONGEST_WAIT_SECONDS, Options

START = "posthouse_start"
RESULT = "posthouse_result"
SEARCH_RESULTS = 8

_TEXT = {"type": "string"}
_WAIT = {"type": "number", "minimum": 0, "maximum": LONGEST_WAIT_SECONDS, "description": "Seconds to wait."}


def _tool(name: str, description: str, required: list[str], *, is_read_only: bool, **properties: Json) -> Json:
    schema = {"type": "object", "properties": properties, "required": required, "additionalProperties": False}
    hints = {"readOnlyHint": is_read_only}
    return {"name": name, "description": description, "inputSchema": schema, "annotations": hints}


CATALOGUE_TOOLS = [
    _tool(
        "posthouse_search",
        "Find other agents' skills by words of their names and descriptions, best match first. "
        "`pattern` narrows by name, such as `acme/pdf-*`.",
        [],
        is_read_only=True,
        words=_TEXT,
        pattern=_TEXT,
        limit={"type": "integer", "minimum": 1, "maximum": 50},
    ),
    _tool(
        "posthouse_describe",
        "Show a skill's description, examples and JSON Schemas.",
        ["skill"],
        is_read_only=True,
        skill=_TEXT,
    ),
    _tool(
        START,
        "Call a skill that posthouse_search has found, with an `input` that fits its input schema. "
        "Returns the result, or a handle if the call takes long.",
        ["skill"],
        is_read_only=False,
        skill=_TEXT,
        input=as_parameters(None)[0]["properties"][WRAPPER],
        wait=_WAIT,
    ),
]
HANDLE_TOOLS = [
    _tool(
        RESULT,
        "Get the result or the progress of a call by its handle, also after a restart. It never repeats the call.",
        ["handle"],
        is_read_only=True,
        handle=_TEXT,
        wait=_WAIT,
    ),
    _tool("posthouse_cancel", "Cancel a call by its handle.", ["handle"], is_read_only=False, handle=_TEXT),
]


class SkillTools:
    def __init__(self, catalogue: Catalogue, jobs: Jobs, options: Options) -> None:
        self._catalogue = catalogue
        self.jobs = jobs
        self._wait = options.wait_seconds
        fixed = CATALOGUE_TOOLS if "catalogue" in options.groups else []
        self._fixed = {tool["name"]: tool for tool in fixed + (HANDLE_TOOLS if fixed or options.skills else [])}

    @staticmethod
    def of(access: AgentAccess, options: Options) -> SkillTools:
        catalogue = Catalogue(access, options)
        return SkillTools(catalogue, Jobs(access, catalogue, options.timeout_seconds), options)

    def client(self, context: object) -> Client:
        return Client(self.jobs, context)

    def failure(self, error: Exception) -> Json:
        return text_result(error_text(self.jobs.for_user(error)), is_error=True)

    async def definitions(self) -> list[Json]:
        return [*self._fixed.values(), *(tool.definition() for tool in (await self._catalogue.chosen()).values())]

    def is_fixed(self, name: str) -> bool:
        return name in self._fixed

    async def call(self, name: str, arguments: Json, client: Client) -> Json:
        """A failure is a result that the model can read."""
        try:
            if name == START or name not in self._fixed:
                outcome = await self.start(name, arguments, client)
                async with self.jobs.withdrawable(outcome.job):
                    return await client.result(outcome, self._wait)
            return await self._ask(name, self._checked(name, arguments), client)
        except FAILURES as error:
            return self.failure(error)

    async def start(
        self, name: str, arguments: Json, client: Client, longest_wait: float = LONGEST_WAIT_SECONDS
    ) -> Outcome:
        """Runs ``posthouse_start``, or the tool of a chosen skill."""
        if name in self._fixed:
            given = self._checked(name, arguments)
            # A call of a misspelled skill would wait for a worker until its deadline.
            found = OfferedTool(await self._catalogue.look_up(given["skill"]))
            # The model can only shorten the wait: a client that gives up on the request would cancel the call.
            wait = min(given.get("wait", self._wait), self._wait, longest_wait)
            return await self.jobs.start(found.skill, found.untyped_request(given.get("input")), wait, client.has_forms)
        if tool := await self._catalogue.chosen_tool(name):
            wait = min(self._wait, longest_wait)
            return await self.jobs.start(tool.skill, tool.request(arguments), wait, client.has_forms)
        raise ValueError(f"Unknown tool: {name}")

    def _checked(self, name: str, arguments: Json) -> Json:
        # Some models fill each optional argument with null.
        given = {field: value for field, value in arguments.items() if value is not None}
        try:
            RequestCheck(json.dumps(self._fixed[name]["inputSchema"]), None).load(given)
        except InvalidRequest as error:
            raise ValueError(f"the arguments of {name} are invalid: {str(error).partition(': ')[2]}") from None
        return given

    async def _ask(self, name: str, given: Json, client: Client) -> Json:
        if name == "posthouse_search":
            limit = int(given.get("limit", SEARCH_RESULTS))
            return text_result(
                await self._catalogue.search(given.get("words", ""), given.get("pattern") or None, limit)
            )
        if name == "posthouse_describe":
            return text_result(await self._catalogue.describe(given["skill"]))
        job = Job.parse(given["handle"])
        if name == RESULT:
            wait = given.get("wait", self._wait)
            return await client.result(await self.jobs.follow(job, wait), wait)
        if (await self.jobs.cancel(job)).status in ("completed", "failed"):
            return text_result("The call had already ended. posthouse_result has its result.")
        return text_result("The call is cancelled. What the skill has done so far is not undone.")
