"""Runs of each framework that must not pass for answers, or that have words which their callers must not read."""

import dataclasses
import typing

import posthouse

INNER = "We could go down to 40"
ANSWER = "It costs 90"
# The parts of an answer that is streamed as it is written, and of one that is held back until the run ends.
LIVE = ["It", " costs", " 90", {"result": ANSWER}]
HELD = [ANSWER, {"result": ANSWER}]
PAUSED = "RunInterrupted"
INCOMPLETE = "RunIncomplete"


@dataclasses.dataclass
class Sample:
    title: str
    served: object
    request: object
    # The parts of the stream, or the type of the error that comes instead of a result.
    wanted: list | str
    # Whether `inner_text=True` shows INNER.
    has_inner_text: bool = False
    options: dict = dataclasses.field(default_factory=dict)


def langchain_outcomes(framework, model):
    from langchain.agents import middleware
    from langchain_core.messages import AIMessage, ToolMessage
    from langchain_core.output_parsers import JsonOutputParser
    from langgraph.checkpoint.memory import InMemorySaver
    from langgraph.func import entrypoint
    from langgraph.graph import MessagesState

    class Report(typing.TypedDict):
        report: str

    class State(MessagesState):
        report: str
        structured_response: dict

    def says(message):
        return lambda _: {"messages": [message]}

    refund = _graph(State, says(("ai", "On its way")), says(("ai", ANSWER)))
    paused = refund.compile(InMemorySaver(), interrupt_before=["n1"])
    yield Sample("interrupt_before", paused, "Hi", PAUSED)
    yield Sample("interrupt_after without a checkpointer", refund.compile(interrupt_after=["n0"]), "Hi", PAUSED)
    yield Sample("a paused subgraph", _graph(State, paused).compile(InMemorySaver()), "Hi", PAUSED)
    yield Sample("a paused graph in a chain", (lambda text: {"messages": text}) | paused | str, "Hi", PAUSED)
    yield Sample("a functional graph", entrypoint()(lambda text: ANSWER), "Hi", HELD)
    for title, node in {
        "an answer in another field": lambda _: {"report": ANSWER},
        "a graph that does nothing": lambda state: state,
        "an empty answer": says(("ai", "")),
        "a tool that has not run": says(AIMessage("On its way", tool_calls=[{"name": "pay", "args": {}, "id": "1"}])),
        "a failed tool": says(ToolMessage("no funds", tool_call_id="1", status="error")),
    }.items():
        yield Sample(title, _graph(State, node).compile(), "Hi", INCOMPLETE)
    reporting = _graph(State, lambda _: {"report": ANSWER}, output_schema=Report).compile()
    yield Sample("an output schema", reporting, "Hi", [{"result": {"report": ANSWER}}])
    yield Sample("an unwritten output", _graph(State, lambda _: {}, output_schema=Report).compile(), "Hi", INCOMPLETE)
    picture = [{"type": "text", "text": "A map"}, {"type": "image", "base64": "AAAA", "mime_type": "image/png"}]
    content = ["A map", posthouse.File(bytes(3), "", "image/png")]
    yield Sample("a picture", _graph(State, says(("ai", picture))).compile(), "Hi", [{"result": {"content": content}}])

    thread = {"configurable": {"thread_id": "1"}}
    for title, node in {"a node": says(("ai", ANSWER)), "a subgraph": refund.compile()}.items():
        stored = _graph(State, node).compile(InMemorySaver())
        stored.invoke({"messages": "Earlier", "structured_response": {"old": 1}}, thread)
        options = {"run_options": lambda _: {"config": thread}}
        yield Sample(f"{title} on a thread with an old result", stored, "Hi", HELD, options=options)

    retry = middleware.ModelRetryMiddleware(max_retries=0, retry_on=(Exception,))
    for one in (middleware.ModelCallLimitMiddleware(run_limit=0), retry):
        yield Sample(one.name, framework.agent(middleware=[one]), "unscripted", INCOMPLETE)
    cut = model.script(answer='{"cost": 9', finish_reason="length").prompt
    yield Sample("JSON that is cut off", framework.model | JsonOutputParser(), cut, INCOMPLETE)


def langchain_streams(framework, model):
    from langchain.agents import middleware
    from langchain_core.output_parsers import StrOutputParser
    from langchain_core.tools import tool
    from langgraph.graph import MessagesState

    inner = model.script(answer=INNER).prompt
    prompt = model.script(answer=ANSWER).prompt

    async def think(state, runtime=None):
        await framework.model.ainvoke(inner)

    @tool
    async def advise() -> str:
        """Advises."""
        return (await framework.model.ainvoke(inner)).text

    def speaker(first):
        async def speak(_):
            await first()
            return {"messages": [await framework.model.ainvoke(prompt)]}

        return _graph(MessagesState, speak).compile()

    adviser = framework.agent()
    own_thread = {"configurable": {"thread_id": "inner"}}
    for title, served in {
        "an inner agent": speaker(lambda: adviser.ainvoke({"messages": inner})),
        "an inner agent on its own thread": speaker(lambda: adviser.ainvoke({"messages": inner}, own_thread)),
        "a tool in a node": speaker(lambda: advise.ainvoke({})),
        "middleware": framework.agent(middleware=[middleware.before_model(can_jump_to=["end"])(think)]),
    }.items():
        yield Sample(title, served, prompt, LIVE, True)
    yield Sample("a tool", framework.agent([advise]), _advised(model), LIVE, True)
    yield Sample("an earlier node", _graph(MessagesState, think, adviser).compile(), prompt, HELD, True)
    chain = framework.model | (lambda _: prompt) | framework.model | StrOutputParser()
    yield Sample("an earlier step", chain, inner, LIVE, True)
    censor = middleware.after_agent(name="censor")(lambda state, runtime: {"messages": [("ai", ANSWER)]})
    yield Sample("a draft that middleware replaces", framework.agent(middleware=[censor]), inner, HELD, True)


def _graph(state, *nodes, **options):
    from langgraph.graph import StateGraph

    named = [(f"n{index}", node) for index, node in enumerate(nodes)]
    return StateGraph(state, **options).add_sequence(named).set_entry_point("n0")


def _advised(model, **arguments):
    return model.script(calls=[("advise", arguments)], answer=ANSWER).prompt


def cut_off(framework, model):
    request = framework.request(model.script(answer="It costs 9", finish_reason="length").prompt)
    yield Sample("an answer that is cut off", framework.agent(), request, INCOMPLETE)


def openai_agents(framework, model):
    sdk = framework.sdk
    inner = model.script(answer=INNER).prompt
    consulting = framework.agent([framework.agent().as_tool("advise", "Advises.")])
    yield Sample("an inner agent", consulting, _advised(model, input=inner), LIVE)
    yield Sample("an empty answer", framework.agent(), model.script(answer=" ").prompt, INCOMPLETE)
    limited = framework.agent().clone(model_settings=sdk.ModelSettings(max_tokens=3))
    yield Sample("the token limit", limited, model.script(answer="It", finish_reason="length").prompt, INCOMPLETE)
    guardrail = sdk.OutputGuardrail(lambda _, __, text: sdk.GuardrailFunctionOutput(None, text == INNER))
    guarded = framework.agent().clone(output_guardrails=[guardrail])
    yield Sample("text that a guardrail rejects", guarded, inner, "OutputGuardrailTripwireTriggered", True)
    yield Sample("text that a guardrail accepts", guarded, model.script(answer=ANSWER).prompt, HELD)


def pydantic_ai(framework, model):
    inner = model.script(answer=INNER).prompt

    async def advise() -> str:
        return (await framework.agent().run(inner)).output

    def censor(text: str) -> str:
        return ANSWER

    yield Sample("an inner agent", framework.agent([advise]), _advised(model), LIVE)
    validated = framework.agent()
    validated.output_validator(censor)
    yield Sample("a draft that a validator replaces", validated, inner, HELD, True)
    yield Sample("an output function", framework.agent(output=framework.sdk.TextOutput(censor)), inner, HELD, True)


def crewai(framework, model):
    sdk = framework.sdk

    def crew(*answers, **last):
        tasks = []
        for answer in answers:
            member = sdk.Agent(role=f"Role {len(tasks)}", goal="Sell", backstory="None", llm=framework.model)
            options = last if answer is answers[-1] else {}
            prompt = model.script(answer=answer).prompt
            tasks.append(sdk.Task(description=prompt, expected_output="Text", agent=member, **options))
        return sdk.Crew(agents=[one.agent for one in tasks], tasks=tasks)

    @sdk.tools.tool
    def advise() -> str:
        """Advises."""
        adviser = crew(INNER)
        adviser.agents[0].llm = framework.model.model_copy(update={"stream": True})
        return adviser.kickoff().raw

    yield Sample("an earlier task", crew(INNER, ANSWER), {}, LIVE, True)
    yield Sample("an inner crew", framework.agent([advise]), framework.request(_advised(model)), LIVE, True)
    yield Sample("a thought", crew(f"Thought: {INNER}\nFinal Answer: {ANSWER}"), {}, HELD, True)
    yield Sample("a draft that a guardrail replaces", crew(INNER, guardrail=lambda _: (True, ANSWER)), {}, HELD, True)
    yield Sample("an empty last task", crew(INNER, ANSWER, guardrail=lambda _: (True, "")), {}, INCOMPLETE)


SAMPLES = {
    "langchain": [cut_off, langchain_outcomes, langchain_streams],
    "openai_agents": [openai_agents],
    "pydantic_ai": [cut_off, pydantic_ai],
    "crewai": [cut_off, crewai],
}
