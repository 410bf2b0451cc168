"""Makes and runs agents of each framework in one way. A class imports its framework, which others may conflict with."""

import functools

import pydantic


class Forecast(pydantic.BaseModel):
    city: str
    degrees: int


class Framework:
    sends_tool_pictures = True

    def guards(self):
        """By title: functions that make an agent of tools, of which the first needs approval."""
        return {"an agent": self.guarded}

    def shapes(self):
        """By title: functions that make an agent of tools."""
        return {"an agent": self.agent}

    def opening(self, shape):
        """The model's calls before it has those tools."""
        return [("transfer", {})] if shape == "a handoff" else []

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

    def tool(self, function):
        from langchain_core.tools import tool

        return tool(function)

    def instructed(self, text):
        return self.agent(system_prompt=text)

    def guarded(self, tools, mode="batched", **options):
        from langchain.agents.middleware import HumanInTheLoopMiddleware

        guard = HumanInTheLoopMiddleware({tools[0].name: True}, interrupt_mode=mode)
        return self.agent(tools, middleware=[guard], **options)

    def guards(self):
        return {"batched": self.guarded, "per call": lambda tools: self.guarded(tools, "per_call")}

    def shapes(self):
        from langgraph.checkpoint.memory import InMemorySaver
        from langgraph.graph import MessagesState, StateGraph
        from langgraph.prebuilt import ToolNode, tools_condition

        saver = InMemorySaver()

        def graph(tools):
            async def model(state):
                return {"messages": [await self.model.bind_tools(tools).ainvoke(state["messages"])]}

            builder = StateGraph(MessagesState).add_node(model).add_node(ToolNode(tools)).add_edge("tools", "model")
            return builder.set_entry_point("model").add_conditional_edges("model", tools_condition).compile(saver)

        def outer(tools):
            return StateGraph(MessagesState).add_node("inner", graph(tools)).set_entry_point("inner").compile()

        return {"an agent": self.agent, "a ToolNode": graph, "a subgraph": outer}

    def remembering(self, tools):
        from langgraph.checkpoint.memory import InMemorySaver

        return self.guarded(tools, checkpointer=InMemorySaver()), True

    def painter(self, tools, picture):
        tools[0].return_direct = True
        return self.agent(tools)

    async def run(self, agent, prompt):
        await agent.ainvoke({"messages": prompt})

    def run_blocking(self, agent, prompt):
        agent.invoke({"messages": prompt})


class OpenAiAgents(Framework):
    # The SDK sends them only to the Responses API.
    sends_tool_pictures = False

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

    def tool(self, function):
        return self.sdk.function_tool(function)

    def instructed(self, text):
        return self.agent().clone(instructions=text)

    def guarded(self, tools):
        tools[0].needs_approval = True
        return self.agent(tools)

    def shapes(self):
        def triage(tools):
            first = self.agent().clone(name="Triage")
            first.handoffs = [self.sdk.handoff(self.agent(tools).clone(handoffs=[first]))]
            return first

        return {"an agent": self.agent, "a handoff": triage}

    def remembering(self, tools):
        return self.guarded(tools), functools.cache(self.sdk.SQLiteSession)

    def painter(self, tools, picture):
        return self.agent(tools).clone(tool_use_behavior="stop_on_first_tool", output_type=list[str])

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

    def tool(self, function):
        return self.sdk.Tool(function)

    def instructed(self, text):
        return self.sdk.Agent(self.model, system_prompt=text)

    def guarded(self, tools):
        tools[0].requires_approval = True
        return self.agent(tools)

    def remembering(self, tools):
        from pydantic_ai.conversation_store import InMemoryConversationStore

        return self.guarded(tools), InMemoryConversationStore()

    def painter(self, tools, picture):
        def paint(text: str) -> list:
            return [text, self.sdk.BinaryImage(picture, media_type="image/png")]

        return self.agent(tools, self.sdk.TextOutput(paint))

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

    def instructed(self, text):
        return self.sdk.Agent(role="Tester", goal=text, backstory="None", llm=self.model)

    def request(self, prompt):
        return {"topic": prompt}

    async def run(self, agent, prompt):
        await agent.akickoff(self.request(prompt))

    def run_blocking(self, agent, prompt):
        agent.kickoff(self.request(prompt))


FRAMEWORKS = {"langchain": LangChain, "openai_agents": OpenAiAgents, "pydantic_ai": PydanticAi, "crewai": CrewAi}
