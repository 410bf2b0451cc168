"""Builds a scenario's agent in each framework, and runs it without Posthouse.

At each pause the run is stored in the framework's own form, and a new agent resumes it as the framework's manual shows.
Where the framework does not store the context, the program passes the same object again.
"""

import dataclasses
import json

from harness.framework_scenarios import ALWAYS_APPROVED, TOOLS


class Native:
    def __init__(self, framework, world, model):
        self.framework = framework
        self.world = world
        self.model = model
        self.shape = world.scenario.shape

    def opening(self):
        """The model's calls before those of the scenario."""
        return []

    def local_skill(self, name):
        """Does what the skill `book` does, whose question the person answers at once."""

        async def book(number: int, euros: int | str) -> str:
            """Books."""
            return self.world.book(number, f"seat {number}")

        book.__name__ = name
        return self.framework.tool(book)


class LangGraph(Native):
    OPTION = "context"
    SHAPES = {
        **dict.fromkeys(("batched", "per_call", "a checkpointer", "a subgraph"), TOOLS),
        # After an interrupt in a tool, LangGraph alone repeats the ToolNode's finished calls. Posthouse does not.
        "a ToolNode after a review": tuple(one for one in TOOLS if one != "spend"),
    }

    def __init__(self, *given):
        from langgraph.checkpoint.memory import InMemorySaver

        super().__init__(*given)
        self.saver = InMemorySaver()

    def tool(self, name):
        from langchain_core.tools import StructuredTool, ToolException
        from langgraph.runtime import get_runtime
        from langgraph.types import interrupt

        async def run(number, euros):
            if name == "spend" and self.world.exceeds_allowance(euros):
                if not interrupt({"tool": name, "arguments": {"number": number, "euros": euros}}):
                    return "declined"
            result = self.world.act(name, get_runtime().context, number, euros)
            if name == "fail":
                raise ToolException("no funds")
            return result

        schema = {"type": "object", "properties": {"number": {"type": "integer"}, "euros": {"type": "integer"}}}
        return StructuredTool(name=name, description="Acts.", args_schema=schema, coroutine=run, handle_tool_error=True)

    def build(self, skills, is_alone=False):
        from langchain.agents.middleware import HumanInTheLoopMiddleware
        from langgraph.graph import MessagesState, StateGraph

        tools = [*(self.tool(one) for one in self.SHAPES[self.shape] if one != "book"), *skills]
        saver = self.saver if is_alone or self.shape == "a checkpointer" else None
        if self.shape == "a ToolNode after a review":
            return self.reviewed(tools).compile(saver)
        mode = "per_call" if self.shape == "per_call" else "batched"
        guard = HumanInTheLoopMiddleware(dict.fromkeys(ALWAYS_APPROVED, True), interrupt_mode=mode)
        if self.shape == "a subgraph":
            inner = self.framework.agent(tools, middleware=[guard])
            return StateGraph(MessagesState).add_node("inner", inner).set_entry_point("inner").compile(saver)
        return self.framework.agent(tools, middleware=[guard], checkpointer=saver)

    def reviewed(self, tools):
        from langgraph.graph import MessagesState, StateGraph
        from langgraph.prebuilt import ToolNode, tools_condition
        from langgraph.types import Command, interrupt

        async def model(state):
            return {"messages": [await self.framework.model.bind_tools(tools).ainvoke(state["messages"])]}

        async def review(state):
            calls = state["messages"][-1].tool_calls
            guarded = [one for one in calls if one["name"] in ALWAYS_APPROVED]
            if all(interrupt({"tool": one["name"], "arguments": one["args"]}) for one in guarded):
                return Command(goto="tools")
            refusals = [{"role": "tool", "content": "declined", "tool_call_id": one["id"]} for one in calls]
            return Command(goto="model", update={"messages": refusals})

        graph = StateGraph(MessagesState).add_node(model).add_node(review).add_node(ToolNode(tools))
        graph.add_conditional_edges("model", tools_condition, {"tools": "review", "__end__": "__end__"})
        return graph.set_entry_point("model").add_edge("tools", "model")

    def decide(self, value):
        def decision(action):
            return {"type": "approve" if self.world.answer(action["name"], action["args"]) else "reject"}

        if "action_requests" in value:
            return {"decisions": [decision(one) for one in value["action_requests"]]}
        return decision(value) if "name" in value else self.world.answer(value["tool"], value["arguments"])

    async def run(self, prompt, skills):
        from langgraph.types import Command

        request = {"messages": prompt}
        context = self.world.new_context()
        while True:
            graph = self.build(skills, is_alone=True)
            state = await graph.ainvoke(request, {"configurable": {"thread_id": "1"}}, context=context)
            if "__interrupt__" not in state:
                return state["messages"][-1].text
            request = Command(resume={one.id: self.decide(one.value) for one in state["__interrupt__"]})


class OpenAiAgents(Native):
    OPTION = "context"
    SHAPES = dict.fromkeys(("an agent", "a handoff", "an inner agent"), TOOLS)

    def opening(self):
        return [("transfer", {})] if self.shape == "a handoff" else []

    def tool(self, name):
        sdk = self.framework.sdk

        async def run(run: sdk.RunContextWrapper, number: int, euros: int) -> str:
            result = self.world.act(name, run.context, number, euros)
            if name == "fail":
                raise ValueError("no funds")
            return result

        async def is_large(run, arguments, call_id):
            return self.world.exceeds_allowance(arguments["euros"])

        rule = is_large if name == "spend" else name in ALWAYS_APPROVED
        return sdk.function_tool(run, name_override=name, needs_approval=rule, use_docstring_info=False)

    def clerk(self):
        """The tool `pay` as an agent, whose own tool needs the approval."""

        @dataclasses.dataclass
        class Order:
            number: int
            euros: int

        def request(options):
            order = options["params"]
            return self.model.script(calls=[("pay", order)], id_prefix=f"clerk{order['number']}").prompt

        inner = self.framework.agent([self.tool("pay")]).clone(name="Clerk")
        return inner.as_tool("pay", "Pays.", parameters=Order, input_builder=request)

    def build(self, skills):
        has_clerk = self.shape == "an inner agent"
        tools = [self.clerk() if has_clerk and one == "pay" else self.tool(one) for one in TOOLS if one != "book"]
        agent = self.framework.agent([*tools, *skills])
        return agent.clone(name="Triage", tools=[], handoffs=[agent]) if self.shape == "a handoff" else agent

    async def run(self, prompt, skills):
        sdk = self.framework.sdk
        context = self.world.new_context()
        result = await sdk.Runner.run(self.build(skills), prompt, context=context)
        while result.interruptions:
            stored = result.to_state().to_json(context_serializer=lambda _: {})
            if self.world.scenario.context == "a dict":
                context = None
            text = json.dumps(stored, default=lambda _: None)
            agent = self.build(skills)
            state = await sdk.RunState.from_string(agent, text, context_override=context)
            for item in state.get_interruptions():
                is_approved = self.world.answer(item.name, json.loads(item.arguments))
                (state.approve if is_approved else state.reject)(item)
            result = await sdk.Runner.run(agent, state)
        return result.final_output


class PydanticAi(Native):
    OPTION = "deps"
    # `ask` needs an approval and then an answer. A validator checks the arguments of `verify`.
    SHAPES = dict.fromkeys(
        ("an agent", "no output for requests", "a handler of its own"), (*TOOLS, "ask", "verify", "retry")
    )

    def tool(self, name):
        sdk = self.framework.sdk

        async def run(run: sdk.RunContext, number: int, euros: int) -> str:
            if name == "spend" and self.world.exceeds_allowance(euros) and not run.tool_call_approved:
                self.world.act("quote", run.deps, number, euros)
                raise sdk.ApprovalRequired
            result = self.world.act(name, run.deps, number, euros)
            if name == "ask":
                raise sdk.CallDeferred(kind="question")
            if name in ("fail", "retry"):
                raise (sdk.ToolFailed if name == "fail" else sdk.ModelRetry)("no funds")
            return result

        async def validate(run, number, euros):
            if (self.world.count_items(run.deps) + number) % 2:
                raise sdk.ModelRetry("not with this basket")

        return sdk.Tool(
            run,
            name=name,
            requires_approval=name in (*ALWAYS_APPROVED, "ask"),
            args_validator=validate if name == "verify" else None,
            max_retries=20,
        )

    def build(self, skills, is_alone=False):
        from pydantic_ai.capabilities import HandleDeferredToolCalls

        sdk = self.framework.sdk

        async def decide_payments(_, requests):
            payments = [one for one in requests.approvals if one.tool_name == "pay"]
            is_allowed = not self.world.exceeds_allowance(30)
            return requests.build_results(approvals={one.tool_call_id: is_allowed for one in payments})

        has_output = is_alone or self.shape != "no output for requests"
        return sdk.Agent(
            self.framework.model,
            tools=[*(self.tool(one) for one in self.SHAPES[self.shape] if one != "book"), *skills],
            output_type=[str, sdk.DeferredToolRequests] if has_output else str,
            capabilities=[HandleDeferredToolCalls(decide_payments)] if self.shape == "a handler of its own" else [],
        )

    async def run(self, prompt, skills):
        sdk = self.framework.sdk
        deps = self.world.new_context()
        result = await self.build(skills, is_alone=True).run(prompt, deps=deps)
        while isinstance(requests := result.output, sdk.DeferredToolRequests):
            approvals, calls = (
                {one.tool_call_id: self.world.answer(one.tool_name, one.args_as_dict()) for one in pending}
                for pending in (requests.approvals, requests.calls)
            )
            result = await self.build(skills, is_alone=True).run(
                message_history=sdk.ModelMessagesTypeAdapter.validate_json(result.all_messages_json()),
                deferred_tool_results=requests.build_results(approvals=approvals, calls=calls),
                deps=deps,
            )
        return result.output


NATIVES = {"langchain": LangGraph, "openai_agents": OpenAiAgents, "pydantic_ai": PydanticAi}
