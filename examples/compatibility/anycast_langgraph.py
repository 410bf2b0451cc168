"""A LangGraph graph takes tasks from other agents, by agentanycast's adapter and agentanycastd.

pip install agentanycast langgraph
python anycast_langgraph.py                             # with agentanycastd on the PATH
agentanycast send --skill capitals "Bring the map" --home ~/.agentanycast-client      # in another terminal
"""

import asyncio
from typing import TypedDict

from agentanycast import AgentCard, Skill
from agentanycast.adapters.langgraph import serve_graph
from langchain_core.language_models import SimpleChatModel
from langchain_core.messages import BaseMessage
from langgraph.graph import END, START, StateGraph


class StandIn(SimpleChatModel):
    """Stands in for a language model, so that this needs no service and no key. Yours: `ChatOpenAI(...)`."""

    def _call(self, messages: list[BaseMessage], *_: object, **__: object) -> str:
        return str(messages[-1].content).upper()

    @property
    def _llm_type(self) -> str:
        return "stand-in"


class State(TypedDict, total=False):
    input: str  # the task's text
    output: str  # the answer


async def say(state: State) -> State:
    return {"output": str((await StandIn().ainvoke(state["input"])).content)}


graph = StateGraph(State)
graph.add_node("say", say)
graph.add_edge(START, "say")
graph.add_edge("say", END)
card = AgentCard(name="LangGraph", skills=[Skill(id="capitals", description="Says it in capitals")])
asyncio.run(serve_graph(graph.compile(), card=card))
