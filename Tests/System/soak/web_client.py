"""The gateway's user. It repeats a request only where the gateway's manual says so: web_client.py URL CA"""

import asyncio
import contextlib
import json
import os
import ssl
import sys
import time
from collections.abc import AsyncIterator
from typing import Any

import httpx
from history import record
from plan import KINDS, SKILLS, TIMEOUT_SECONDS
from workload import Request, Workload, termination

WAIT = {"Prefer": f"wait={TIMEOUT_SECONDS}"}


class Problem(Exception):
    def __init__(self, details: dict[str, Any]) -> None:
        super().__init__(details)
        self.code = details["code"]
        self.type = details.get("error_type")


class WebClient:
    """A job is its URL."""

    def __init__(self, http: httpx.AsyncClient) -> None:
        self._http = http

    @contextlib.asynccontextmanager
    async def _open(self, method: str, url: str, **options: Any) -> AsyncIterator[httpx.Response]:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            async with self._http.stream(method, url, **options) as response:
                if response.is_success:
                    yield response
                    return
                problem = Problem(json.loads(await response.aread()))
            may_repeat = "Retry-After" in response.headers or problem.code == "unconfirmed"
            if not may_repeat or time.monotonic() > deadline:
                raise problem
            record("repeat", url=url, code=problem.code)
            await asyncio.sleep(float(response.headers.get("Retry-After", 1)))

    async def _request(self, method: str, url: str, **options: Any) -> Any:
        async with self._open(method, url, **options) as response:
            return json.loads(await response.aread() or "null")

    async def _read_until(self, last: str, method: str, url: str, key: str = "", **options: Any) -> list[Any]:
        """Returns the parts of an event stream, followed by the data of the event `last`."""
        headers = {"Accept": "text/event-stream"} | ({"Idempotency-Key": key} if key else {})
        parts: list[Any] = []
        fields: dict[str, str] = {}
        async with self._open(method, url, headers=headers, **options) as response:
            async for line in response.aiter_lines():
                if line:
                    name, _, value = line.partition(":")
                    fields[name] = value.strip()
                    continue
                match fields.pop("event", None):
                    case "part":
                        parts.append(json.loads(fields["data"]))
                    case "restart":
                        parts.clear()
                    case "failed":
                        raise Problem(json.loads(fields["data"]))
                    case event if event == last:
                        return [*parts, json.loads(fields["data"])]
        raise EOFError(f"the stream has ended without the event {last}")

    async def call(self, skill: str, request: Request) -> Any:
        return await self._request("POST", f"/skills/acme/{skill}", json=request, headers=WAIT)

    async def stream(self, skill: str, request: Request) -> list[Any]:
        return (await self._read_until("done", "POST", f"/skills/acme/{skill}", request["op"], json=request))[:-1]

    async def submit(self, skill: str, request: Request, delay: float = 0) -> Any:
        headers = {"Idempotency-Key": request["op"], "Prefer": "respond-async"}
        times = {"timeout": TIMEOUT_SECONDS, "delay": delay}
        async with self._open("POST", f"/skills/acme/{skill}", json=request, headers=headers, params=times) as response:
            await response.aread()
            return response.headers["Location"]

    async def result(self, job: Any) -> Any:
        return await self._request("GET", f"{job}/result", headers=WAIT)

    async def parts(self, job: Any) -> list[Any]:
        return (await self._read_until("done", "GET", f"{job}/events"))[:-1]

    async def question(self, job: Any) -> tuple[Any, Any]:
        (question,) = await self._read_until("question", "GET", f"{job}/events")
        return question["id"], question["value"]

    async def answer(self, job: Any, question: Any, value: bool) -> None:
        try:
            await self._request("POST", f"{job}/answer", json={"question": question, "value": value})
        except Problem as problem:
            # A repeated request finds the question closed if the first one was stored. The result shows whether it was.
            if problem.code != "question_closed":
                raise

    async def cancel(self, job: Any) -> str:
        return str((await self._request("POST", f"{job}/cancel"))["state"])


async def offers(http: httpx.AsyncClient, skill: str) -> bool:
    try:
        return bool((await http.get(f"/skills/acme/{skill}")).is_success)
    except httpx.ConnectError:
        return False


async def main(url: str, ca: str) -> None:
    stop = termination()
    async with httpx.AsyncClient(
        base_url=url,
        verify=ssl.create_default_context(cafile=ca),
        # The pool of httpx can close an idle connection that it has given to a request, so no connection is reused.
        headers={"Authorization": f"Bearer {os.environ['SOAK_TOKEN']}", "Connection": "close"},
        timeout=TIMEOUT_SECONDS + 30,
        limits=httpx.Limits(max_connections=None),
    ) as http:
        for skill in set(SKILLS) - {"payroll"}:
            while not await offers(http, skill):
                await asyncio.sleep(1)
        record("ready")
        await Workload(WebClient(http)).run(KINDS, stop)
        await stop.wait()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
