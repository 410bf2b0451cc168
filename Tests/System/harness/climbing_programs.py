"""The two workers and the MCP client of climbing_approval.py. No worker has a store of its own."""

import asyncio
import json
import logging
import os
import sys

import posthouse
from harness.framework_agents import LangChain, PydanticAi


def note(journal, effect):
    with open(journal, "a") as file:
        print(effect, file=file)
    return "done"


async def serve(agent):
    await agent.start()
    print("worker: serving now", file=sys.stderr, flush=True)
    await agent.serve()


async def desk(url, journal, description):
    from langchain.agents.middleware import HumanInTheLoopMiddleware
    from posthouse.integrations.langgraph import add_skill

    def reserve() -> str:
        """Reserves a room."""
        return note(journal, "reserve")

    def charge(card: str) -> str:
        """Charges a card."""
        note(journal, "charge")
        return f"charged {card}"

    graph = LangChain(url).agent([reserve, charge], middleware=[HumanInTheLoopMiddleware({"charge": True})])
    async with posthouse.Agent() as agent:
        add_skill(agent, "book", graph, description=description)
        await serve(agent)


async def planner(url, journal, description):
    from posthouse.integrations.pydantic_ai import add_skill, tools

    def compare() -> str:
        return note(journal, "compare")

    async with posthouse.Agent() as agent:
        while not (skills := await tools(agent, "acme/book@host")):
            await asyncio.sleep(0.5)
        add_skill(agent, "plan", PydanticAi(url).agent([compare, *skills]), description=description)
        await serve(agent)


async def person(prompt):
    import mcp
    from mcp.types import ElicitResult

    async def elicit(_, request):
        print(json.dumps({"question": request.message}), flush=True)
        return ElicitResult(action="accept", content={"answer": await asyncio.to_thread(input) == "yes"})

    words = ["-m", "posthouse.integrations.mcp", "--skill", "plan"]
    server = mcp.StdioServerParameters(command=sys.executable, args=words, env=dict(os.environ))
    async with asyncio.timeout(480), mcp.Client(mcp.stdio_client(server), elicitation_callback=elicit) as client:
        result = await client.call_tool("globex__plan", {"input": prompt})
        while handle := (result.structured_content or {}).get("handle"):
            result = await client.call_tool("posthouse_result", {"handle": handle})
        print(json.dumps({"result": result.content[0].text}), flush=True)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    asyncio.run({"desk": desk, "planner": planner, "person": person}[sys.argv[1]](*sys.argv[2:]))
