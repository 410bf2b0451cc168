"""One run of a crew: the text that its caller may read, and its result."""

from __future__ import annotations

from typing import Any

import crewai

from ..._calls.payload import Value
from .._toolkit.agent_skill import Emit, RunIncomplete, check_finish_reason, check_not_blank

# An event of CrewAI's bus.
Event = Any

# In the ReAct format, a model writes its thoughts and its tools' arguments as text before the answer.
_FINAL_ANSWER = "Final Answer:"
_REACT_LABELS = ("Thought:", "Action:", _FINAL_ANSWER)


class CrewRun:
    def __init__(self, crew: crewai.Crew, emit: Emit | None, inner_text: bool) -> None:
        self._crew = crew
        self._emit = emit
        self._inner_text = inner_text
        # By the id of each task that an agent has begun: why its last model has stopped.
        self._finish_reasons: dict[str, str | None] = {}
        # By the id of each model call that writes the answer: its text so far, or None once that is being streamed.
        self._openings: dict[str, str | None] = {}

    async def result(self, inputs: Value) -> Value:
        """Runs the crew. Raises ``RunIncomplete``."""
        # The tools for channels also work with versions of CrewAI that lack these modules.
        from crewai.crews.utils import enable_agent_streaming
        from crewai.events.stream_context import add_stream_sink, reset_stream_sinks

        # The chunks of a crew's own stream do not say which task they belong to.
        self._crew.stream = False
        if self._emit:
            enable_agent_streaming(self._crew.agents)
        token = add_stream_sink(self._receive)
        try:
            output = await self._crew.akickoff(inputs)
        finally:
            reset_stream_sinks(token)
        # If the last task that has run has no output, CrewAI returns that of an earlier task.
        if finished := [task for task in self._crew.tasks if task.output]:
            check_finish_reason(self._finish_reasons.get(str(finished[-1].id)))
            check_not_blank(finished[-1].output.raw)
        structured = output.json_dict if output.pydantic is None else output.pydantic
        last = self._crew.tasks[-1]
        if structured is None and (last.output_pydantic or last.output_json):
            raise RunIncomplete("the last task has not produced its structured output")
        return output.raw if structured is None else structured

    def _receive(self, _source: object, event: Event) -> None:
        if event.type == "agent_execution_started":
            self._finish_reasons[str(event.task.id)] = None
        elif event.type == "llm_call_completed" and event.task_id in self._finish_reasons:
            self._finish_reasons[event.task_id] = event.finish_reason
        elif event.type == "llm_call_started" and self._emit and self._writes_answer(event):
            self._openings[event.call_id] = ""
        elif event.type == "llm_stream_chunk" and self._emit and event.tool_call is None:
            self._emit(event.chunk if self._inner_text else self._answer_text(event))

    def _writes_answer(self, started: Event) -> bool:
        task = self._crew.tasks[-1]
        if started.task_id != str(task.id) or started.task_id not in self._finish_reasons:
            return False
        is_checked = task.guardrail or task.guardrails or task.human_input or self._crew.after_kickoff_callbacks
        has_drafts = getattr(task.agent, "planning_enabled", False) or getattr(task.agent, "guardrail", None)
        return not (is_checked or has_drafts or _FINAL_ANSWER in str(started.messages))

    def _answer_text(self, event: Event) -> str:
        """Some models use the ReAct format unasked, so the first characters wait until they rule that out."""
        if event.call_id not in self._openings:
            return ""
        if (held := self._openings[event.call_id]) is None:
            return str(event.chunk)
        text = held + str(event.chunk)
        opening = text.lstrip("` \n")
        may_be_react = any(label.startswith(opening[: len(label)]) for label in _REACT_LABELS)
        self._openings[event.call_id] = text if may_be_react else None
        return "" if may_be_react else text
