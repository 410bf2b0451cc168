"""The lines that the gateway writes: server-sent events and the access log."""

import io
import json
import sys
from unittest import mock

import httpx
from posthouse.integrations._gateway.events import EventStream, event
from posthouse.integrations._gateway.plain.results import dump
from posthouse.integrations._gateway.server.access_log import AccessLog
from starlette.responses import Response

LINE_ENDS = [chr(code) for code in range(sys.maxunicode + 1) if len(f"a{chr(code)}b".splitlines()) > 1]


async def get(app):
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as client:
        return await client.get("http://127.0.0.1/")


async def test_no_client_finds_a_line_end_in_the_data_of_an_event():
    # In UTF-8, the letters have the byte of U+0085.
    values = [{f"a{end}": f"\\{end}data: Å全"} for end in LINE_ENDS]

    async def events():
        for value in values:
            yield event(dump(value))

    response = await get(EventStream(events()))
    assert [json.loads(line.removeprefix("data: ")) for line in response.iter_lines() if line] == values
    # Without a charset, `requests` reads text as ISO-8859-1.
    assert response.charset_encoding == "utf-8" and "Å全" in response.text


async def test_the_access_log_writes_a_line_with_its_end_at_once(monkeypatch):
    output = mock.Mock(wraps=io.StringIO())
    monkeypatch.setattr(sys, "stdout", output)
    await get(AccessLog(Response()))
    (line,) = [call.args[0] for call in output.write.call_args_list if call.args[0]]
    assert line.endswith("}\n") and json.loads(line)["status"] == 200
