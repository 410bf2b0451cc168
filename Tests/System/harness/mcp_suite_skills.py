"""Ordinary skills that do what the MCP conformance suite requires of a server's tools, under the suite's names."""

import asyncio

from posthouse import Ask, Call, File, HandlerError

PICTURE = File(b"\x89PNG\r\n\x1a\n", "a.png")
ARCHIVE = File(b"PK\3\4\0", "a.zip")
RESULTS = {
    "test_simple_text": "Some text.",
    "test_image_content": PICTURE,
    "test_audio_content": File(b"RIFF\0\0\0\0WAVE", "a.wav", "audio/wav"),
    "test_embedded_resource": ARCHIVE,
    "test_multiple_content_types": ["Two files:", PICTURE, ARCHIVE],
    "test_logging_tool": "Nothing is logged.",
}
# The gateway makes a task of a call that takes more than 2 s.
TASK_SECONDS = 3
TEXT = {"type": "string"}
BOOLEAN = {"type": "boolean"}


def fields(**properties):
    return {"type": "object", "properties": properties}


# The schemas of the questions that each skill asks, one after the other.
QUESTIONS = {
    "test_elicitation": [fields(username=TEXT, email=TEXT)],
    "test_elicitation_sep1034_defaults": [
        fields(
            name=TEXT | {"default": "John Doe"},
            age={"type": "integer", "default": 30},
            score={"type": "number", "default": 95.5},
            status=TEXT | {"enum": ["active", "inactive", "pending"], "default": "active"},
            verified=BOOLEAN | {"default": True},
        )
    ],
    "test_elicitation_sep1330_enums": [
        fields(
            untitledSingle=TEXT | {"enum": ["option1", "option2"]},
            titledSingle=TEXT | {"oneOf": [{"const": f"value{n}", "title": f"Value {n}"} for n in (1, 2)]},
            legacyEnum=TEXT | {"enum": ["opt1", "opt2"], "enumNames": ["One", "Two"]},
            untitledMulti={"type": "array", "items": TEXT | {"enum": ["option1", "option2"]}},
            titledMulti={
                "type": "array",
                "items": {"anyOf": [{"const": f"value{n}", "title": f"Value {n}"} for n in (1, 2)]},
            },
        )
    ],
    "test_streaming_elicitation": [fields(name=TEXT)],
    "test_input_required_result_elicitation": [fields(name=TEXT)],
    "test_input_required_result_request_state": [fields(ok=BOOLEAN)],
    "test_input_required_result_tampered_state": [fields(ok=BOOLEAN)],
    "test_input_required_result_capabilities": [fields(ok=BOOLEAN)],
    "test_input_required_result_multi_round": [fields(name=TEXT), fields(color=TEXT)],
    "test_tool_with_task": [fields(name=TEXT)],
    "confirm_delete": [fields(confirm=BOOLEAN)],
    "multi_input": [fields(name=TEXT), fields(confirm=BOOLEAN)],
}
RICH_SCHEMA = fields(phone=TEXT, email=TEXT, address={"$ref": "#/$defs/address"}) | {
    "$schema": "https://json-schema.org/draft/2020-12/schema",
    "$defs": {"address": fields(city=TEXT) | {"$anchor": "addressDef"}},
    "allOf": [{"anyOf": [{"required": ["phone"]}, {"required": ["email"]}]}],
    "if": {"required": ["address"]},
    "then": {"required": ["phone"]},
    "else": {"required": ["email"]},
    "additionalProperties": False,
}


def asking(schemas):
    def ask(call):
        answers = [] if call.state is None else [*call.state, call.answer]
        if len(answers) < len(schemas):
            raise Ask("Please fill in this form.", schemas[len(answers)], answers)
        return f"state-ok: {answers}"

    return ask


async def test_tool_with_progress(call: Call):
    # The relay has only the newest report, so each one stays for a while.
    for percent in (0, 50, 100):
        call.report_progress({"progress": percent, "total": 100})
        await asyncio.sleep(2)
    return "Done."


def test_error_handling(call: Call):
    raise HandlerError("this skill always fails")


def greet(call: Call):
    return f"Hello, {call.input['name']}!"


async def slow_compute(call: Call):
    await asyncio.sleep(call.input["seconds"] and call.input["seconds"] + TASK_SECONDS)
    return "Done."


async def failing_job(call: Call):
    await asyncio.sleep(TASK_SECONDS)
    raise HandlerError("this job always fails")


async def test_reconnection(call: Call):
    return await asyncio.sleep(1, "Done.")


def serve(worker):
    def add(name, handler, schema=None):
        worker.skill(name, description=f"The suite's {name}.", input_schema=schema or {"type": "object"})(handler)

    for name, result in RESULTS.items():
        add(name, lambda call, result=result: result)
    for name, schemas in QUESTIONS.items():
        add(name, asking(schemas))
    for handler in (test_tool_with_progress, test_error_handling, greet, slow_compute, failing_job, test_reconnection):
        add(handler.__name__, handler)
    add("protocol_error_job", failing_job)
    add("json_schema_2020_12_tool", lambda call: "Done.", RICH_SCHEMA)
    add("test_header", lambda call: "Done.", fields(region=TEXT | {"x-mcp-header": "Region"}))
    worker.start()
