"""Skills as tools of LangChain."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from langchain_core.runnables import ensure_config
from langchain_core.tools import BaseTool, ToolException

from ..._calls.payload import Value
from .._toolkit.results import Shown
from .._toolkit.served_run import RunPaused
from .._toolkit.tool_calls import ToolCaller
from .._toolkit.tool_jobs import Place, ToolCallError, current_jobs
from .contents import blocks_of

# These are keys of a run's `configurable`. The first is LangGraph's.
CHECKPOINTER = "__pregel_checkpointer"
RUN_ID = "posthouse_run"
# The id of the interrupt by which a tool waits for its skill's question. The run has that question and its answer.
JOB_INTERRUPT = "posthouse"
# A skill's tool has this key in its metadata.
SKILL_MARK = "posthouse_skill"


def as_tool(caller: ToolCaller) -> BaseTool:
    # A StructuredTool would replace a skill's arguments `config` and `run_manager` with its own.
    class Skill(BaseTool):  # type: ignore[misc]
        def _run(self, /, **arguments: object) -> Value:
            with _own_errors():
                return _content(caller.call_blocking(arguments, _place()))

        async def _arun(self, /, **arguments: object) -> Value:
            with _own_errors():
                return _content(await caller.call(arguments, _place()))

    tool = caller.tool
    return Skill(
        name=tool.name,
        description=tool.description,
        args_schema=tool.parameters,
        handle_tool_error=True,
        metadata={SKILL_MARK: tool.skill.name},
    )


def _place() -> Place | None:
    """Only a task of the served graph, or of a subgraph with its checkpoints, has the same id in each attempt."""
    jobs = current_jobs.get()
    config = ensure_config()
    settings = config["configurable"]
    if not jobs or settings.get(RUN_ID) != jobs.run.record.id or not settings.get(CHECKPOINTER):
        return None
    name = f"{settings['checkpoint_ns']} {config['metadata'].get('lc_tool_call_id', '')}"
    return Place(jobs, settings["checkpoint_map"][""], name)


def _content(shown: Shown) -> Value:
    return blocks_of([shown.text, *shown.files]) if shown.files else shown.text


@contextlib.contextmanager
def _own_errors() -> Iterator[None]:
    try:
        yield
    except ToolCallError as error:
        raise ToolException(str(error)) from error
    except RunPaused:
        # LangGraph need not be installed where no graph is served.
        from langgraph.errors import GraphInterrupt
        from langgraph.types import Interrupt

        raise GraphInterrupt([Interrupt("A skill waits for an answer.", JOB_INTERRUPT)]) from None
