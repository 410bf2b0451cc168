"""Puts a skill's questions to the user of an MCP client. No argument of a tool leads to an answer.

Up to revision 2025-11-25, the tool's request stays open while the user answers, so the client's timeout for tools
applies. In revision 2026-07-28, the tool returns an input request, which the client can answer even after the server
has restarted. The call's deadline keeps running. A question that comes after the tool has returned a handle appears
when the model calls ``posthouse_result``."""

from __future__ import annotations

from typing import Any

import mcp
from mcp import types
from mcp.shared.message import ServerMessageMetadata

from .definitions import Json
from .forms import Form
from .jobs import Jobs, Outcome

# From this revision on, a server sends no requests. It returns them, and the client repeats its own with the replies.
ROUND_TRIP_REVISION = "2026-07-28"
STATE_PREFIX = "posthouse:"

_ProtocolError: type[Exception] = getattr(mcp, "MCPError", None) or mcp.McpError


def declares_forms(capabilities: object) -> bool:
    modes = getattr(capabilities, "elicitation", None)
    # A capability that names no mode means forms.
    return modes is not None and (modes.form is not None or modes.url is None)


class Client:
    """The client of one request.

    Attributes:
        revision: The revision of MCP that the client speaks.
        has_forms: Whether the client can show its user a form.
    """

    def __init__(self, jobs: Jobs, context: Any) -> None:  # noqa: ANN401 - the request's context in either SDK, or None
        self._jobs = jobs
        self._context = context
        self.revision = ""
        declared = None
        can_ask = True
        if hasattr(context, "protocol_version"):
            self.revision = context.protocol_version
            declared = context.session.client_capabilities
            can_ask = self.has_round_trips or context.session.can_send_request
        elif context and (hello := context.session.client_params):
            self.revision = min(str(hello.protocolVersion), types.LATEST_PROTOCOL_VERSION)
            declared = hello.capabilities
        self.has_forms = can_ask and declares_forms(declared)

    @property
    def has_round_trips(self) -> bool:
        return self.revision >= ROUND_TRIP_REVISION

    def input_requests(self, outcome: Outcome) -> Json:
        """The request for the job's question by its key, or nothing."""
        if not (outcome.question and self.has_forms):
            return {}
        replies = self._jobs.replies(outcome.job)
        problem = "".join(replies.problems(outcome.question)[-1:])
        params = Form(outcome.question, self.revision).request(outcome.job.skill, problem)
        return {replies.key(outcome.question): {"method": "elicitation/create", "params": params}}

    async def ask(self, outcome: Outcome, meta: Json | None = None) -> None:
        """Sends the job's question as a request, and passes the reply on. Raises the client's error."""
        for key, request in self.input_requests(outcome).items():
            request["params"]["_meta"] = meta
            related = ServerMessageMetadata(related_request_id=self._context.request_id)
            reply = await self._context.session.send_request(
                types.ElicitRequest.model_validate(request), types.ElicitResult, metadata=related
            )
            await self._jobs.reply(outcome.job, {key: reply.model_dump()}, self.revision)

    async def result(self, outcome: Outcome, wait: float) -> Json:
        """The result of a tool's call, for which the user has answered each question that has come in time."""
        while requests := self.input_requests(outcome):
            if self.has_round_trips:
                state = STATE_PREFIX + outcome.job.handle
                return {"resultType": "input_required", "inputRequests": requests, "requestState": state}
            try:
                await self.ask(outcome)
            except (_ProtocolError, ValueError):
                # The question stays open, and the model gets the handle.
                break
            outcome = await self._jobs.follow(outcome.job, wait)
        return outcome.result
