"""Results, schemas and questions in the forms that models and MCP clients accept; the owner of an elicitation."""

import asyncio

import jsonschema
import pytest
from posthouse import File, FoundSkill, Question
from posthouse.integrations._assistant.forms import Form
from posthouse.integrations._mcp_worker.runs import AMBIGUOUS, Runs
from posthouse.integrations._toolkit.results import MOST_FILES, split
from posthouse.integrations._toolkit.skill_tools import SkillTool

PNG = File(b"\x89PNG\r\n" + bytes(3_000))
DATA = PNG.to_json()["data"]
INTEGER = {"type": "integer"}
PAIR = {"type": "array", "prefixItems": [INTEGER, INTEGER], "maxItems": 2}


def tool_of(schema):
    return SkillTool.of(FoundSkill(name="a/b", input_schema=schema))


@pytest.mark.parametrize(
    "picture",
    [
        PNG,
        pytest.param(PNG.data, id="bytes"),
        PNG.to_json(),
        {"type": "image", "data": DATA, "mimeType": "image/jpeg"},
        {"type": "resource", "resource": {"uri": "", "blob": DATA}},
    ],
)
def test_a_picture_leaves_the_text_once_and_with_its_true_type(picture):
    shown = split({"pages": [picture, picture], "caption": "Sales fell"})
    assert shown.files == [PNG] and "Sales fell" in shown.text and len(shown.text) < 200


def test_files_are_bounded():
    shown = split([File(PNG.data, str(one)) for one in range(MOST_FILES + 1)])
    assert len(shown.files) == MOST_FILES and "left out" in shown.text


@pytest.mark.parametrize(
    ("given", "wanted"),
    [
        ({"anyOf": [{"type": ["array", "null"]}]}, {"anyOf": [{"type": ["array", "null"], "items": {}}]}),
        (PAIR, PAIR | {"items": INTEGER}),
        ({"items": [INTEGER, INTEGER], "additionalItems": False}, PAIR | {"items": INTEGER}),
        ({"minimum": 1, "exclusiveMinimum": True}, {"exclusiveMinimum": 1}),
        (
            {"enum": ["a"], "default": {"type": "array"}},
            {"type": "string", "enum": ["a"], "default": {"type": "array"}},
        ),
        (
            {"properties": {"a": True}, "required": ["b"]},
            {"type": "object", "properties": {"a": {}, "b": {}}, "required": ["b"]},
        ),
    ],
)
def test_parameters_follow_the_rules_of_providers(given, wanted):
    parameters = tool_of({"properties": {"x": given}}).parameters
    jsonschema.Draft202012Validator.check_schema(parameters)
    assert parameters["properties"]["x"] == wanted


def test_an_argument_with_an_illegal_name_is_wrapped_and_still_accepted_alone():
    tool = tool_of({"properties": {"filter[id]": INTEGER}})
    request = {"filter[id]": 1}
    assert list(tool.parameters["properties"]) == ["input"]
    assert tool.request({"input": request}) == tool.request(request) == request


@pytest.mark.parametrize(
    ("schema", "revision", "content", "answer"),
    [
        (None, "2025-06-18", {"answer": "42"}, "42"),
        (None, "2025-06-18", {"answer": "false"}, False),
        ({"type": "string"}, "2025-06-18", {"answer": "false"}, "false"),
        ({"enum": [1, 2]}, "2025-06-18", {"answer": "2"}, 2),
        ({"$ref": "#"}, "2025-06-18", {"answer": "[]"}, []),
        ({"type": "array", "items": {"enum": ["a"]}}, "2025-06-18", {"answer": '["a"]'}, ["a"]),
        ({"type": "array", "items": {"enum": ["a"]}}, "2025-11-25", {"answer": ["a"]}, ["a"]),
        ({"properties": {"a": PAIR}}, "2025-11-25", {"answer": '{"a": [1, 2]}'}, {"a": [1, 2]}),
        (
            {
                "properties": {"size": {"$ref": "#/$defs/Size"}, "count": {"anyOf": [INTEGER, {"type": "null"}]}},
                "required": ["size", "count"],
                "$defs": {"Size": {"enum": ["S", "L"]}},
            },
            "2025-06-18",
            {"size": "S"},
            {"size": "S", "count": None},
        ),
    ],
)
def test_any_schema_becomes_a_form(schema, revision, content, answer):
    form = Form(Question("1", "Which?", schema, ""), revision)
    jsonschema.validate(content, form.request("a/b", "")["requestedSchema"])
    assert form.answer({"action": "accept", "content": content}) == answer


TITLED = [{"const": "a", "title": "First"}, {"const": "b", "title": "Second"}]
NAMED = {"type": "string", "enum": ["a", "b"], "enumNames": ["First", "Second"]}


@pytest.mark.parametrize(
    ("schema", "revision", "field"),
    [
        ({"oneOf": TITLED}, "2025-06-18", NAMED),
        ({"oneOf": TITLED}, "2025-11-25", {"type": "string", "oneOf": TITLED}),
        (NAMED, "2025-11-25", NAMED),
        (NAMED | {"enumNames": ["First"]}, "2025-11-25", {"type": "string", "enum": ["a", "b"]}),
        (
            {"type": "array", "items": {"anyOf": TITLED}, "default": ["b"]},
            "2025-11-25",
            {"type": "array", "items": {"anyOf": TITLED}, "default": ["b"]},
        ),
    ],
)
def test_a_form_has_the_titles_of_its_choices(schema, revision, field):
    form = Form(Question("1", "Which?", schema, ""), revision)
    assert form.request("a/b", "")["requestedSchema"]["properties"] == {"answer": field}


class Server:
    """Stands for a process that runs the tools `a` and `b`, one of which has asked."""

    def __init__(self):
        self.results = {name: asyncio.Future() for name in "ab"}
        self.refusals = []
        self.runs = Runs(self)
        self.a, self.b = (self.runs.start({"name": name}, True) for name in "ab")
        self.ask(1)

    def ask(self, number):
        self.on_elicitation(number, {"message": "Sure?", "requestedSchema": {}})

    async def request(self, method, params, on_progress):
        return await self.results[params["name"]]

    def send(self, message):
        self.refusals.append(message["error"]["message"])


def test_an_elicitation_goes_only_to_the_one_call_that_can_have_sent_it():
    async def main():
        server = Server()
        waits = asyncio.gather(server.runs.wait(server.a), server.runs.wait(server.b))
        asyncio.get_running_loop().call_soon(server.results["a"].set_result, {})
        assert await waits == [{}, None] and server.b.asked.id == 1, "the call that has not ended"
        server = Server()
        server.ask(2)
        assert server.refusals == [AMBIGUOUS] * 2, "two at once"
        server = Server()
        server.a.request.cancel()
        await asyncio.wait([server.a.request])
        server.ask(2)
        assert server.refusals == [AMBIGUOUS] * 2, "a cancelled call's questions"

    asyncio.run(asyncio.wait_for(main(), 10))
