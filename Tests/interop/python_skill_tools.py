#!/usr/bin/env python3
"""Skills as a model's tools, without a framework: names, schemas, results, and which skills are selected."""

import asyncio
import itertools
import re
import sys
import unittest.mock

import jsonschema
from kit.node import poll
from kit.package import SOON, code_of, raised, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from posthouse import BlockingAgent, FoundSkill  # noqa: E402
from posthouse.integrations._skill_tools import SkillTool, result_text, tool_name  # noqa: E402
from posthouse.integrations._tool_calls import make_tools  # noqa: E402
from posthouse.integrations._tool_schemas import text_stream  # noqa: E402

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


def names(case):
    words = ["a", "A", "a_", "_a", "a__a", "a-a", "a.a", "a_a", "1", "ü", "a" * 70, "a" * 71]
    skills = [f"{one}/{other}{peer}" for one, other, peer in itertools.product(words, words, ["", "@a"])]
    found = set(map(tool_name, skills))
    case.same("no two skills have one name", len(found), len(skills))
    case.same("each is legal", [one for one in found if not re.fullmatch(r"(?a)[A-Za-z][\w-]{0,63}", one)], [])
    case.same("a plain name is readable", tool_name("acme/pdf-text@eu"), "acme__pdf-text__eu")


def schemas(case):
    for schema, *requests in SCHEMAS:
        tool = SkillTool.of(FoundSkill(name="a/b", input_schema=schema))
        arguments = [{"input": one} if tool.is_wrapped else one for one in requests]
        fits = list(map(jsonschema.Draft202012Validator(tool.parameters).is_valid, arguments))
        stream = jsonschema.Draft202012Validator(text_stream(schema, "result"))
        fits += [stream.is_valid(["text", {"result": one}]) for one in requests]
        found = [tool.parameters["type"], fits, tool.request(arguments[0])]
        case.same(f"{schema!s:.60} keeps its meaning", found, ["object", [True, False] * 2, requests[0]])


def results(case):
    streaming = SkillTool.of(FoundSkill(name="a/b", tags={"stream": "text"}))
    streams = [["a", "b"], ["a", {"result": [1]}], [], [1]]
    case.same("text streams", list(map(streaming.collect, streams)), ["ab", [1], "", [1]])
    case.same("another skill's list stays one", SkillTool.of(FoundSkill(name="a/b")).collect(["a", "b"]), ["a", "b"])
    found = list(map(result_text, [b"a", b"\xff\xfe", "\ud800", None]))
    case.same("any result becomes text", found, ["a", "(2 bytes of binary data)", "?", "null"])
    case.check("a cut is named", result_text("a" * 70_000).endswith("70000 characters)"))


def selection(case):
    tenant, key = case.new_tenant("other")
    own = case.enter_context(BlockingAgent(**case.relay.settings("own")))
    other = case.enter_context(BlockingAgent(**case.relay.settings("other") | {"api_key": key}))
    for agent, skill in [(own, "rain"), (own, "snow"), (other, "rain")]:
        agent.skill(skill, callers="*", description="Weather", tags={"of": skill})(lambda call: call.skill)
        agent.start()
    poll(SOON, lambda: len(own.search()) == 3)

    def select(*patterns, **options):
        return [caller.call_blocking({}) for caller in make_tools(own, patterns, options, lambda one: one)]

    theirs = [f"{tenant}/rain"]
    case.same("a stranger's skill is left out", select("rain", "*/rain"), ["acme/rain"])
    case.same("unless its tenant is named", [select(f"{tenant}/*"), select(tenant=tenant)], [theirs, theirs])
    case.same("or all are allowed", select("rain", allows_unverified=True), ["acme/rain", *theirs])
    case.same("a search takes the best", select(search="snow weather", limit=1), ["acme/snow"])
    case.same("a text is no consent", code_of(select, allows_unverified="false"), "TypeError")
    case.check("one mistyped pattern is logged", select("rain", "snwo") and case.log.has("matches snwo"))
    other.skill("fog", callers="*", description="Weather")(lambda call: "fog")
    other.start()
    poll(SOON, lambda: own.search("fog"))
    with unittest.mock.patch("posthouse.integrations._skill_tools.PAGE_SKILLS", 1):
        best = select(search="fog weather", limit=1, allows_unverified=True)
    case.same("poor matches of the own tenant do not bury another's good one", best, ["fog"])
    case.same("tags", select(tags={"of": "snow"}), ["acme/snow"])
    case.same("too many are not cut silently", code_of(select, limit=1), "ValueError")
    case.same("a misspelled option", code_of(select, tag={}), "TypeError")
    case.check("no match is logged", select("hail") == [] and case.log.has("no tools"))
    (caller,) = make_tools(own, ["snow"], {}, lambda one: one)
    case.same("a tool works in another event loop", asyncio.run(caller.call({})), "acme/snow")
    own.close()
    case.same("but not after its agent", code_of(caller.call_blocking, {}), "RuntimeError")


def limits(case):
    agent = case.enter_context(BlockingAgent(**case.relay.settings("limits")))
    doubling = {f"d{one}": {"properties": dict.fromkeys("ab", {"$ref": f"#/$defs/d{one + 1}"})} for one in range(30)}
    schema = {**doubling["d0"], "$defs": doubling | {"d30": {}}}
    agent.skill("l-huge", input_schema=schema)(lambda call: bytes(17 << 20))
    agent.skill("l-tree", input_schema={**TREE, "$defs": {"Tree": TREE}})(lambda call: None)
    agent.start()
    poll(SOON, lambda: len(agent.search(pattern="l-*")) == 2)
    huge, tree = make_tools(agent, ["l-*"], {}, lambda one: one)
    case.check("a schema that expands without bound is quoted", huge.tool.is_wrapped and "d30" in huge.tool.description)
    case.check("a recursive one stays", not tree.tool.is_wrapped)
    error = raised(huge.call_blocking, {"input": {}})
    case.check("a result's memory is bounded", "has run, but its result has more than 16 MiB" in str(error), error)


if __name__ == "__main__":
    sys.exit(run_cases("python-skill-tools", ARGUMENTS, [names, schemas, results, selection, limits]))
