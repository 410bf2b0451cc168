"""Gives each parallel call of a ``ToolNode`` a task of its own, whose result LangGraph saves.

Otherwise one call's interrupt would repeat the whole node, with the calls that have finished.
"""

from __future__ import annotations

import asyncio
import copy
import dataclasses
from typing import Any

from langchain_core.runnables import Runnable, RunnableBinding, RunnableConfig, RunnableLambda, RunnableWithFallbacks
from langchain_core.runnables.retry import RunnableRetry
from langgraph.config import get_config
from langgraph.errors import GraphInterrupt
from langgraph.func import task
from langgraph.prebuilt import ToolNode
from langgraph.pregel import Pregel

from ..._calls.payload import Value


def with_tool_tasks(served: Runnable[Any, Any]) -> Runnable[Any, Any]:
    """A copy of a graph or a node if it has a ``ToolNode``, and else the same object."""
    # The method is private, and has had this form since ToolNode has wrappers.
    if isinstance(served, ToolNode) and hasattr(served, "_arun_one") and hasattr(served, "_awrap_tool_call"):
        return _split(served)
    if isinstance(served, RunnableBinding):
        bound = with_tool_tasks(served.bound)
        return served if bound is served.bound else served.model_copy(update={"bound": bound})
    if isinstance(served, RunnableRetry) and (bound := with_tool_tasks(served.bound)) is not served.bound:
        return served.model_copy(update={"bound": _returning_interrupt(bound)}) | _raise_interrupt
    if isinstance(served, RunnableWithFallbacks) and any(with_tool_tasks(one) is not one for one in served.runnables):
        first, *others = (_returning_interrupt(with_tool_tasks(one)) for one in served.runnables)
        return served.model_copy(update={"runnable": first, "fallbacks": others}) | _raise_interrupt
    if not isinstance(served, Pregel):
        return served
    changed = {
        name: node.copy({"bound": bound})
        for name, node in served.nodes.items()
        if (bound := with_tool_tasks(node.bound)) is not node.bound
    }
    return served.copy({"nodes": served.nodes | changed}) if changed else served


def _returning_interrupt(inner: Runnable[Any, Any]) -> Runnable[Any, Any]:
    """Fallbacks and retries take an interrupt for a failure, so it passes them as a result."""

    async def attempt(request: Value, config: RunnableConfig, **arguments: Value) -> Value:
        try:
            return await inner.ainvoke(request, config, **arguments)
        except GraphInterrupt as interrupt:
            return interrupt

    return RunnableLambda(attempt)


async def _raise_interrupt(result: Value) -> Value:
    if isinstance(result, GraphInterrupt):
        raise result
    return result


def _split(node: ToolNode) -> ToolNode:
    async def run_all(request: Value, config: RunnableConfig, runtime: Value) -> Value:
        if len(node._parse_input(request)[0]) < 2:
            return await node.afunc(request, config=config, runtime=runtime)
        tasks: list[asyncio.Future[Value]] = []

        def start(call: Value, form: str, tool_runtime: Value) -> asyncio.Future[Value]:
            async def run_one() -> Value:
                own = {**tool_runtime.config, "configurable": get_config()["configurable"]}
                return await node._arun_one(call, form, dataclasses.replace(tool_runtime, config=own))

            tasks.append(task(name="tool_call")(run_one)())
            return tasks[-1]

        starter = copy.copy(node)
        starter._arun_one = start
        try:
            return await starter._afunc(request, config, runtime)
        except GraphInterrupt:
            await asyncio.gather(*tasks, return_exceptions=True)
            raise

    split = copy.copy(node)
    split.afunc = run_all
    return split
