"""The chat's web server. Each turn is a job at the relay, so this process stores nothing."""

import contextlib
import pathlib
import secrets
import uuid
from collections.abc import AsyncIterator
from typing import Annotated

import posthouse
import pydantic
from fastapi import Body, Cookie, Depends, FastAPI, Header, Request
from fastapi.responses import FileResponse, JSONResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent
from fastapi.staticfiles import StaticFiles

PAGE = pathlib.Path(__file__).with_name("page")
MESSAGE_BYTES = 16 << 20
HTTP_STATUS = {"not_found": 404, "question_closed": 409, "key_reused": 409, "invalid_request": 422, "timeout": 503}

agent = posthouse.Agent("chat-web")


@contextlib.asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with agent:
        yield


app = FastAPI(lifespan=lifespan, max_body_size=MESSAGE_BYTES)
app.mount("/page", StaticFiles(directory=PAGE))


class Message(pydantic.BaseModel):
    text: str = pydantic.Field(max_length=10_000)
    file: posthouse.File | None = None


async def job_of(turn: uuid.UUID, visitor: Annotated[str, Cookie(pattern="^[0-9a-f]{32}$")]) -> posthouse.CallHandle:
    """The key has the visitor in it, so that nobody reaches another's turn. Use your signed-in user here."""
    return agent.handle("chat", f"{visitor}/{turn}")


Job = Annotated[posthouse.CallHandle, Depends(job_of)]


@app.get("/")
async def index(visitor: Annotated[str, Cookie()] = "") -> FileResponse:
    policy = "default-src 'self'; frame-ancestors 'none'"
    response = FileResponse(PAGE / "index.html", headers={"content-security-policy": policy})
    response.set_cookie("visitor", visitor or secrets.token_hex(16), httponly=True, samesite="lax")
    return response


@app.put("/turns/{turn}")
async def send(job: Job, message: Message) -> None:
    await agent.submit(job.skill, message, key=job.key, strict_key=True, timeout=86_400)


@app.get("/turns/{turn}/events", response_class=EventSourceResponse)
async def events(
    job: Job, after: str = "", last_event_id: Annotated[str, Header()] = ""
) -> AsyncIterator[ServerSentEvent]:
    try:
        async for event in job.events(after=last_event_id or after):
            match event:
                case posthouse.Part():
                    yield ServerSentEvent(event="part", data=event.value, id=event.cursor)
                case posthouse.Restart():
                    yield ServerSentEvent(event="restart", data={})
                case posthouse.Question():
                    yield ServerSentEvent(event="question", data={"id": event.id, "text": event.text})
        yield ServerSentEvent(event="end", data="done")
    except posthouse.PosthouseError as error:
        # When this server shuts down, the turn goes on, and the browser reconnects.
        if error.code != "closed":
            yield ServerSentEvent(event="end", data=error.code)


@app.put("/turns/{turn}/answers/{question}")
async def answer(job: Job, question: str, approved: Annotated[bool, Body(embed=True)]) -> None:
    await job.answer(question, approved)


@app.post("/turns/{turn}/stop")
async def stop(job: Job) -> None:
    await job.cancel()


@app.exception_handler(posthouse.PosthouseError)
async def report(_: Request, error: posthouse.PosthouseError) -> JSONResponse:
    return JSONResponse({"detail": error.code}, HTTP_STATUS.get(error.code, 500))
