"""An agent of the OpenAI Agents SDK takes tasks from other agents, by agentanycast's adapter and agentanycastd.

pip install agentanycast openai-agents
python anycast_openai.py                                # with agentanycastd on the PATH
agentanycast send --skill capitals "Bring the map" --home ~/.agentanycast-client      # in another terminal
"""

import asyncio
from collections.abc import AsyncIterator

from agentanycast import AgentCard, Skill
from agentanycast.adapters.openai_agents import serve_openai_agent
from agents import Agent, Model, ModelResponse, Usage, set_tracing_disabled
from agents.testing import assistant_message


class StandIn(Model):
    """Stands in for a language model, so that this needs no service and no key. Yours: `Agent(model="gpt-...")`."""

    async def get_response(
        self, system_instructions: str | None, input: object, *_: object, **__: object
    ) -> ModelResponse:
        text = input if isinstance(input, str) else input[-1]["content"]
        return ModelResponse(output=[assistant_message(text.upper())], usage=Usage(), response_id=None)

    def stream_response(self, *_: object, **__: object) -> AsyncIterator[object]:
        raise NotImplementedError


set_tracing_disabled(True)  # else the SDK sends what it does to OpenAI
agent = Agent(name="capitals", instructions="Answer with the same words in capitals.", model=StandIn())
card = AgentCard(name="OpenAI Agents", skills=[Skill(id="capitals", description="Says it in capitals")])
asyncio.run(serve_openai_agent(agent, card=card))
