"""Skills as a model's tools, without a framework: names, schemas, results, and which skills are selected."""

import asyncio
import itertools
import re
import threading
import unittest.mock

import jsonschema
import pytest
from harness.node import poll
from harness.package import SOON, code_of, raised
from posthouse import BlockingAgent, FoundSkill
from posthouse.integrations._toolkit.skill_tools import SkillTool, result_text, tool_name
from posthouse.integrations._toolkit.tool_calls import make_tools
from posthouse.integrations._toolkit.tool_schemas import text_stream

TREE = {"type": "object", "properties": {"next": {"$ref": "#/$defs/Tree"}}}
# A schema, a request that fits, and one that does not.
SCHEMAS = [
    ({"type": "integer"}, 1, "1"),
    ({"type": "array", "items": {"$ref": "#"}}, [[[]]], [[1]]),
    ({"type": "array", "items": {"$ref": "#/$defs/Tree"}, "$defs": {"Tree": TREE}}, [{"next": {}}], [{"next": 1}]),
    ({"$ref": "#/$defs/Tree", "$defs": {"Tree": TREE}}, {"next": {}}, {"next": 1}),
    ({"type": "object", "oneOf": [{"required": ["a"]}, {"required": ["b"]}]}, {"a": 1}, {}),
    ({"const": {"$ref": "#"}}, {"$ref": "#"}, {}),
    ({"properties": {"input": {"type": "string"}}}, {"input": "a"}, {"input": 1}),
]


def test_tool_names_are_unique_and_legal():
    words = ["a", "A", "a_", "_a", "a__a", "a-a", "a.a", "a_a", "1", "ü", "a" * 70, "a" * 71]
    skills = [f"{one}/{other}{peer}" for one, other, peer in itertools.product(words, words, ["", "@a"])]
    found = set(map(tool_name, skills))
    assert len(found) == len(skills), "no two skills have one name"
    assert [one for one in found if not re.fullmatch(r"(?a)[A-Za-z][\w-]{0,63}", one)] == [], "each is legal"
    assert tool_name("acme/pdf-text@eu") == "acme__pdf-text__eu", "a plain name is readable"


def test_a_schema_keeps_its_meaning_as_a_tools_parameters():
    for schema, *requests in SCHEMAS:
        tool = SkillTool.of(FoundSkill(name="a/b", input_schema=schema))
        arguments = [{"input": one} if tool.is_wrapped else one for one in requests]
        fits = list(map(jsonschema.Draft202012Validator(tool.parameters).is_valid, arguments))
        stream = jsonschema.Draft202012Validator(text_stream(schema, "result"))
        fits += [stream.is_valid(["text", {"result": one}]) for one in requests]
        found = [tool.parameters["type"], fits, tool.request(arguments[0])]
        assert found == ["object", [True, False] * 2, requests[0]], f"{schema!s:.60} keeps its meaning"


def test_any_result_becomes_text():
    streaming = SkillTool.of(FoundSkill(name="a/b", tags={"stream": "text"}))
    streams = [["a", "b"], ["a", {"result": [1]}], [], [1]]
    assert list(map(streaming.collect, streams)) == ["ab", [1], "", [1]], "text streams"
    assert SkillTool.of(FoundSkill(name="a/b")).collect(["a", "b"]) == ["a", "b"], "another skill's list stays one"
    found = list(map(result_text, [b"a", b"\xff\xfe", "\ud800", None]))
    assert found == ["a", "(2 bytes of binary data)", "?", "null"], "any result becomes text"
    assert result_text("a" * 70_000).endswith("70000 characters)"), "a cut is named"


@pytest.mark.own_relay
def test_patterns_and_searches_select_skills(relay, sandbox, log):
    tenant, key = sandbox.new_tenant("other")
    own = sandbox.enter_context(BlockingAgent(**relay.settings("own")))
    other = sandbox.enter_context(BlockingAgent(**relay.settings("other") | {"api_key": key}))
    for agent, skill in [(own, "rain"), (own, "snow"), (other, "rain")]:
        agent.skill(skill, callers="*", description="Weather", tags={"of": skill})(lambda call: call.skill)
        agent.start()
    poll(SOON, lambda: len(own.search()) == 3)

    def select(*patterns, **options):
        return [caller.call_blocking({}).text for caller in make_tools(own, patterns, options, lambda one: one)]

    theirs = [f"{tenant}/rain"]
    assert select("rain", "*/rain") == ["acme/rain"], "a stranger's skill is left out"
    assert [select(f"{tenant}/*"), select(tenant=tenant)] == [theirs, theirs], "unless its tenant is named"
    assert select("rain", allows_unverified=True) == ["acme/rain", *theirs], "or all are allowed"
    assert select(search="snow weather", limit=1) == ["acme/snow"], "a search takes the best"
    assert code_of(select, allows_unverified="false") == "TypeError", "a text is no consent"
    assert select("rain", "snwo") and log.has("matches snwo"), "one mistyped pattern is logged"
    other.skill("fog", callers="*", description="Weather")(lambda call: "fog")
    other.start()
    poll(SOON, lambda: own.search("fog"))
    with unittest.mock.patch("posthouse.integrations._toolkit.skill_tools.PAGE_SKILLS", 1):
        best = select(search="fog weather", limit=1, allows_unverified=True)
    assert best == ["fog"], "poor matches of the own tenant do not bury another's good one"
    assert select(tags={"of": "snow"}) == ["acme/snow"], "tags"
    assert code_of(select, limit=1) == "ValueError", "too many are not cut silently"
    assert code_of(select, tag={}) == "TypeError", "a misspelled option"
    assert select("hail") == [] and log.has("no tools"), "no match is logged"
    (caller,) = make_tools(own, ["snow"], {}, lambda one: one)
    assert asyncio.run(caller.call({})).text == "acme/snow", "a tool works in another event loop"
    own.close()
    assert code_of(caller.call_blocking, {}) == "RuntimeError", "but not after its agent"


def test_schemas_and_results_are_bounded(relay, sandbox):
    agent = sandbox.enter_context(BlockingAgent(**relay.settings("limits")))
    doubling = {f"d{one}": {"properties": dict.fromkeys("ab", {"$ref": f"#/$defs/d{one + 1}"})} for one in range(30)}
    schema = {**doubling["d0"], "$defs": doubling | {"d30": {}}}
    agent.skill("l-huge", input_schema=schema)(lambda call: bytes(17 << 20))
    agent.skill("l-tree", input_schema={**TREE, "$defs": {"Tree": TREE}})(lambda call: None)
    agent.start()
    poll(SOON, lambda: len(agent.search(pattern="l-*")) == 2)
    huge, tree = make_tools(agent, ["l-*"], {}, lambda one: one)
    assert huge.tool.is_wrapped and "d30" in huge.tool.description, "a schema that expands without bound is quoted"
    assert not tree.tool.is_wrapped, "a recursive one stays"
    error = raised(huge.call_blocking, {"input": {}})
    assert "has run, but its result has more than 16 MiB" in str(error), f"a result's memory is bounded: {error}"


def test_a_blocking_close_waits_until_its_event_loop_has_closed_the_port(new_agent):
    agent = new_agent("closer")
    port = agent._calls.port
    close_port = port.close
    has_returned = threading.Event()

    def close_late(*arguments):
        has_returned.wait(0.3)
        close_port(*arguments)

    port.close = close_late
    agent.close()
    assert port.is_closed
    has_returned.set()
