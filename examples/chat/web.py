"""The support desk's web server. Each turn and each open question is at the relay, so this process stores nothing.

Each turn is a job, whose key is a random id from the browser, so a repeated request makes no second job. Each part's
cursor is the id of a server-sent event, with which the browser resumes after a broken connection or a reload.

Start Uvicorn with --timeout-graceful-shutdown, or it waits for all open streams before it stops. Before you deploy:

- Put the inbox behind your staff's sign-in. Replace the visitor's cookie with your sign-in, and limit each user's
  requests.
- Give each program a credential for the agent `desk`. Only the worker's needs --serve.
- Raise the worker's `grace` from 1 second, so that most replies finish during a rollout.
- Serve HTTPS with HTTP/2. With HTTP/1.1 a browser opens six connections to a host, and each open turn uses one."""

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
NAME = r"^[\w .@-]{1,64}$"
HTTP_STATUS = {"not_found": 404, "question_closed": 409, "key_reused": 409, "invalid_request": 422, "timeout": 503}

# An agent lists only its own jobs, and the worker submits those of the inbox. So both programs have one name.
agent = posthouse.Agent("desk")


@contextlib.asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with agent:
        yield


app = FastAPI(lifespan=lifespan, max_body_size=MESSAGE_BYTES)
app.mount("/page", StaticFiles(directory=PAGE))


class Message(pydantic.BaseModel):
    text: str = pydantic.Field(max_length=10_000)
    file: posthouse.File | None = None


class StaffAnswer(pydantic.BaseModel):
    user: str | None = pydantic.Field(pattern=NAME)
    staff: str = pydantic.Field(pattern=NAME)
    approved: bool


async def job_of(turn: uuid.UUID, visitor: Annotated[str, Cookie(pattern="^[0-9a-f]{32}$")]) -> posthouse.CallHandle:
    """Each user has its own keys, so nobody reaches another's turn. Use your signed-in user here."""
    return agent.handle("chat", str(turn), user=visitor)


Job = Annotated[posthouse.CallHandle, Depends(job_of)]


@app.get("/")
async def index(visitor: Annotated[str, Cookie()] = "") -> FileResponse:
    policy = "default-src 'self'; frame-ancestors 'none'"
    response = FileResponse(PAGE / "index.html", headers={"content-security-policy": policy})
    response.set_cookie("visitor", visitor or secrets.token_hex(16), httponly=True, samesite="lax")
    return response


@app.put("/turns/{turn}")
async def send(job: Job, message: Message) -> None:
    await agent.submit(job.skill, message, key=job.key, user=job.user, strict_key=True, timeout=86_400)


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


# Every visitor may act as staff here. Put both routes behind your staff's sign-in, and take the name from there.
@app.get("/inbox")
async def inbox() -> list[dict[str, str | None]]:
    return [
        {"key": job.handle.key, "user": job.handle.user, "question": question.id, "text": question.text}
        for job in await agent.jobs("inbox", state="asking")
        if (question := job.status.question)
    ]


@app.put("/inbox/{key}/answers/{question}")
async def decide(key: str, question: str, given: StaffAnswer) -> None:
    await agent.handle("inbox", key, user=given.user).answer(question, given.approved, user=given.staff)


@app.exception_handler(posthouse.PosthouseError)
async def report(_: Request, error: posthouse.PosthouseError) -> JSONResponse:
    return JSONResponse({"detail": error.code}, HTTP_STATUS.get(error.code, 500))
