"""A crew of CrewAI takes tasks from other agents, by agentanycast's adapter and agentanycastd.

pip install agentanycast crewai
python anycast_crewai.py                                # with agentanycastd on the PATH
agentanycast send --skill capitals "Bring the map" --home ~/.agentanycast-client      # in another terminal
"""

import asyncio
import os

# Else CrewAI sends figures about the crew to its makers.
os.environ.setdefault("CREWAI_DISABLE_TELEMETRY", "true")

from agentanycast import AgentCard, Skill  # noqa: E402
from agentanycast.adapters.crewai import serve_crew  # noqa: E402
from crewai import Agent, BaseLLM, Crew, Task  # noqa: E402


class StandIn(BaseLLM):
    """Stands in for a language model, so that this needs no service and no key. Yours: `Agent(llm="gpt-...")`."""

    def call(self, messages: str | list[dict[str, str]], *_: object, **__: object) -> str:
        prompt = messages if isinstance(messages, str) else messages[-1]["content"]
        text = prompt.partition("<<")[2].partition(">>")[0]
        return text.upper()


crier = Agent(role="Crier", goal="Say it in capitals", backstory="Loud since 1820", llm=StandIn(model="stand-in"))
# `input` is the text of the task that comes from outside.
say = Task(description="Say this in capitals: <<{input}>>", expected_output="The same words", agent=crier)
crew = Crew(agents=[crier], tasks=[say], tracing=False)
card = AgentCard(name="CrewAI", skills=[Skill(id="capitals", description="Says it in capitals")])
asyncio.run(serve_crew(crew, card=card))
