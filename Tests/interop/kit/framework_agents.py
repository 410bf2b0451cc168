"""Makes and runs agents of each framework in one way. A class imports its framework, which others may conflict with."""

import pydantic


class Forecast(pydantic.BaseModel):
    city: str
    degrees: int


class Framework:
    def request(self, prompt):
        """The request of the skill that serves a result of `agent`."""
        return prompt


class LangChain(Framework):
    def __init__(self, url):
        from langchain_openai import ChatOpenAI

        self.model = ChatOpenAI(model="scripted", base_url=url, api_key="none")

    def agent(self, tools=(), output=None, **options):
        from langchain.agents import create_agent

        return create_agent(self.model, tools, response_format=output, **options)

    def pausing(self, tool):
        from langchain.agents.middleware import HumanInTheLoopMiddleware
        from langgraph.checkpoint.memory import InMemorySaver

        return self.agent(
            [tool], middleware=[HumanInTheLoopMiddleware({tool.name: True})], checkpointer=InMemorySaver()
        )

    async def run(self, agent, prompt):
        await agent.ainvoke({"messages": prompt})

    def run_blocking(self, agent, prompt):
        agent.invoke({"messages": prompt})


class OpenAiAgents(Framework):
    def __init__(self, url):
        import agents
        import openai

        self.sdk = agents
        self.model = agents.OpenAIChatCompletionsModel("scripted", openai.AsyncOpenAI(base_url=url, api_key="none"))

    def agent(self, tools=(), output=None):
        return self.sdk.Agent("Tester", model=self.model, tools=list(tools), output_type=output)

    def pausing(self, tool):
        tool.needs_approval = True
        return self.agent([tool])

    def temperature(self, value):
        return {"run_config": self.sdk.RunConfig(model_settings=self.sdk.ModelSettings(temperature=value))}

    async def run(self, agent, prompt):
        await self.sdk.Runner.run(agent, prompt)

    def run_blocking(self, agent, prompt):
        self.sdk.Runner.run_sync(agent, prompt)


class PydanticAi(Framework):
    def __init__(self, url):
        import pydantic_ai
        from pydantic_ai.models.openai import OpenAIChatModel
        from pydantic_ai.providers.openai import OpenAIProvider

        self.sdk = pydantic_ai
        self.model = OpenAIChatModel("scripted", provider=OpenAIProvider(base_url=url, api_key="none"))

    def agent(self, tools=(), output=None):
        return self.sdk.Agent(self.model, tools=tools, output_type=output or str)

    def pausing(self, tool):
        tool.requires_approval = True
        return self.agent([tool], [str, self.sdk.DeferredToolRequests])

    def temperature(self, value):
        return {"model_settings": {"temperature": value}}

    async def run(self, agent, prompt):
        await agent.run(prompt)

    def run_blocking(self, agent, prompt):
        agent.run_sync(prompt)


class CrewAi(Framework):
    def __init__(self, url):
        import crewai

        self.sdk = crewai
        self.model = crewai.LLM(model="openai/gpt-4o", base_url=url, api_key="none")

    def agent(self, tools=(), output=None):
        member = self.sdk.Agent(role="Tester", goal="Test", backstory="None", llm=self.model, tools=list(tools))
        task = self.sdk.Task(description="{topic}", expected_output='As {"a": 1}', agent=member, output_pydantic=output)
        return self.sdk.Crew(agents=[member], tasks=[task], cache=True)

    def request(self, prompt):
        return {"topic": prompt}

    async def run(self, agent, prompt):
        await agent.akickoff(self.request(prompt))

    def run_blocking(self, agent, prompt):
        agent.kickoff(self.request(prompt))


FRAMEWORKS = {"langchain": LangChain, "openai_agents": OpenAiAgents, "pydantic_ai": PydanticAi, "crewai": CrewAi}
