"""The HTTP worker's one reader of server-sent events, against the rules of the HTML standard."""

import httpx
import pytest
from posthouse.integrations._http_worker.reply import Reply

BOM = "\ufeff"
# `str.splitlines` ends a line at each of these too.
NO_LINE_ENDS = "\v\f\x1c\x1d\x1e\x85\u2028\u2029"


def reply_of(text, size):
    data = text.encode()

    async def chunks():
        for start in range(0, len(data), size):
            yield data[start : start + size]

    return Reply(httpx.Response(200, content=chunks()), 1 << 20)


@pytest.mark.parametrize("size", [1, 2, 3, 1_000])
@pytest.mark.parametrize(
    "text, wanted",
    [
        ("data: a\n\ndata: b\r\rdata: c\r\n\r\ndata: d\r\n\ndata: e\n\r", list("abcde")),
        ("data: a\r\ndata\rdata:  b\n\n", ["a\n\n b"]),
        (f"data: a{NO_LINE_ENDS}data: b{NO_LINE_ENDS}\n\n", [f"a{NO_LINE_ENDS}data: b{NO_LINE_ENDS}"]),
        (f"{BOM}data: a\n\n{BOM}data: b\n\ndata: {BOM}c\n\n", ["a", f"{BOM}c"]),
        (f"{BOM}{BOM}data: a\n\ndata: b\n\n", ["b"]),
        (":\n\n: data: a\n\ndata: b\n: c\ndata: :d\n\n: bye", ["b\n:d"]),
        ("Data: a\n\ndata : b\n\n data: c\n\nother: d\n\n", []),
        ("data\n\n", [""]),
        ("event: ping\n\ndata: a\n\nevent: ping\nevent:\ndata: b\n\n", ["a", "b"]),
    ],
)
async def test_a_stream_has_the_same_messages_however_it_is_split(text, wanted, size):
    assert [(name, data.decode()) async for name, data in reply_of(text, size).events()] == [
        ("message", one) for one in wanted
    ]


async def test_an_id_with_a_null_and_a_retry_that_is_no_number_are_ignored():
    reply = reply_of("id: 7\nretry: 1500\n\nid: 8\0\nretry: 2s\nretry: \u0663\n\n", 1)
    assert [event async for event in reply.events()] == []
    assert (reply.last_event_id, reply.reconnect_seconds) == ("7", 1.5)
