"""A skill's progress reports as the notifications of MCP."""

from __future__ import annotations

import asyncio

from ...._calls.payload import Value
from ..._assistant.definitions import Json, shorten
from ..._assistant.jobs import PROGRESS_CHARACTERS
from ..._toolkit.results import result_text
from .stream import POLL_SECONDS, Stream


def _is_number(value: Value) -> bool:
    return type(value) in (int, float) and abs(value) < 2**53


def progress_fields(report: Value, last: float) -> Json:
    """MCP requires a number. A report without one is a message, whose number follows the last one."""
    if _is_number(report):
        return {"progress": report}
    if isinstance(report, dict) and _is_number(report.get("progress")):
        fields = {name: report[name] for name in ("progress", "total") if _is_number(report.get(name))}
        rest = {name: one for name, one in report.items() if name not in fields and one is not None}
        message = rest["message"] if rest.keys() == {"message"} else rest
    else:
        fields = {"progress": max(last, 0) + 1}
        message = report
    return fields | ({"message": shorten(result_text(message), PROGRESS_CHARACTERS)} if message else {})


async def send_progress(stream: Stream, token: int | str) -> None:
    """Runs until it is cancelled. The relay has only the newest report, so the client misses those in between."""
    job = await asyncio.shield(stream.jobs.awaited)
    last_report = None
    last = float("-inf")
    while True:
        await asyncio.sleep(POLL_SECONDS)
        report = await stream.jobs.progress(job)
        # Reports do not pile up for a client that does not read.
        if report is None or report == last_report or not stream.outgoing.empty():
            continue
        last_report = report
        fields = progress_fields(report, last)
        # The number must rise, also when a new attempt counts from the beginning.
        if fields["progress"] > last:
            last = fields["progress"]
            message = {"method": "notifications/progress", "params": {"progressToken": token, **fields}}
            stream.outgoing.put_nowait(stream.event(job, message))
