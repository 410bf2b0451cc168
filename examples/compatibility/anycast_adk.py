"""An agent of Google's ADK takes tasks from other agents, by agentanycast's adapter and agentanycastd.

pip install agentanycast google-adk
python anycast_adk.py                                   # with agentanycastd on the PATH
agentanycast send --skill capitals "Bring the map" --home ~/.agentanycast-client      # in another terminal

In agentanycast 0.7.3 the adapter's own call of the ADK fails for every task: it passes a text the wrong way, opens no
session, and asks for a method that events do not have. `Adapter` has that call as the ADK wants it."""

import asyncio
from collections.abc import AsyncIterator

from agentanycast import AgentCard, Skill
from agentanycast.adapters.adk import ADKAdapter
from google.adk.agents import Agent
from google.adk.models import BaseLlm, LlmRequest, LlmResponse
from google.genai.types import Content, Part


class StandIn(BaseLlm):
    """Stands in for a language model, so that this needs no service and no key. Yours: `Agent(model="gemini-...")`."""

    async def generate_content_async(self, request: LlmRequest, stream: bool = False) -> AsyncIterator[LlmResponse]:
        text = request.contents[-1].parts[0].text
        yield LlmResponse(content=Content(role="model", parts=[Part(text=text.upper())]))


class Adapter(ADKAdapter):
    async def _invoke_with_context(self, input_text: str, input_data: dict | None, context_id: str = "") -> str:
        runner = self._runner
        session = await runner.session_service.create_session(app_name=runner.app_name, user_id="peer")
        asked = Content(role="user", parts=[Part(text=input_text or str(input_data))])
        answer = ""
        async for event in runner.run_async(user_id="peer", session_id=session.id, new_message=asked):
            if event.is_final_response() and event.content:
                answer += "".join(part.text or "" for part in event.content.parts)
        return answer


agent = Agent(name="capitals", instruction="Answer with the same words in capitals.", model=StandIn(model="stand-in"))
card = AgentCard(name="Google ADK", skills=[Skill(id="capitals", description="Says it in capitals")])
asyncio.run(Adapter(agent, card=card).serve())
