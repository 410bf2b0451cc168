"""A job's URLs. The id is the job's key, which ``UserAgent`` ties to the user, so the gateway stores nothing."""

from __future__ import annotations

import json
import re

from ...._backend import frames
from ...._calls.payload import Value
from ....errors import PosthouseError
from ....handle import CallStatus
from ....question import Question
from ..offer import RELAY_SECONDS
from ..problems import Problem, from_relay
from .call_request import Preferences, bad_request, json_text
from .visit import Visit, skill_path

JOB_ID = "[0-9a-f]{32}"
OPEN_STATES = ("waiting", "delayed", "running", "asking")
FAILED_STATES = ("failed", "cancelled", "dead_letter")
STATES = (*OPEN_STATES, "succeeded", *FAILED_STATES)
LINKS = ("result", "events", "answer", "cancel")
# Seconds for reading a result that the relay has stored.
READ_SECONDS = 60.0

_POLL_AGAIN = {"Retry-After": "1"}


class _Asked(Exception):
    """The job waits for an answer, so its result does not come yet."""


async def _stop_waiting(_: Question) -> Value:
    raise _Asked


def _no_job() -> Problem:
    return Problem(404, "not_found", "you have no job with this id: it is mistyped, erased or expired")


def question_json(question: Question) -> dict[str, Value]:
    return {"id": question.id, "text": question.text, "value": question.value, "schema": question.schema}


class Job:
    def __init__(self, visit: Visit, job_id: str) -> None:
        if not re.fullmatch(JOB_ID, job_id) or not visit.skill.isprintable():
            raise _no_job()
        self.id = job_id
        self.visit = visit
        self.url = f"{visit.base_url}{skill_path(visit.skill)}/jobs/{job_id}"
        self._handle = visit.agent.handle(visit.skill, job_id)

    async def status(self) -> CallStatus:
        status = await from_relay(self._handle.status(RELAY_SECONDS))
        if status.state == "unknown":
            raise _no_job()
        return status

    def document(self, status: CallStatus) -> dict[str, Value]:
        return {
            "id": self.id,
            "call_id": status.id,
            "state": status.state,
            "attempt": status.attempt,
            "progress": status.progress,
            "question": question_json(status.question) if status.question else None,
            "code": status.code or None,
            "last_turn": status.last_turn or None,
            "url": self.url,
            **{f"{name}_url": f"{self.url}/{name}" for name in LINKS},
        }

    async def show(self) -> None:
        """``GET /skills/{tenant}/{skill}/jobs/{job}``: The status: ``state``, ``attempt``, ``progress``,
        ``question``, ``last_turn``, the error's ``code``, and the job's URLs."""
        status = await self.status()
        await self.visit.respond_json(self.document(status), headers=_POLL_AGAIN if status.state in OPEN_STATES else {})

    async def accept(self, status: CallStatus) -> None:
        headers = {"Location": self.url, "Preference-Applied": "respond-async", **_POLL_AGAIN}
        await self.visit.respond_json(self.document(status), 202, headers)

    async def result(self) -> None:
        """``GET /skills/{tenant}/{skill}/jobs/{job}/result``: Waits as a POST does, for the result or the job's error.

        A client gets 202 only if it has asked for that, as it would otherwise mistake the job for the result."""
        preferences = Preferences.read(self.visit.request, self.visit.options.wait_seconds)
        if preferences.wait and await self._try_result(preferences.wait):
            return
        status = await self.status()
        if status.state not in OPEN_STATES:
            if await self._try_result(READ_SECONDS, has_ended=True):
                return
            # The job was started again meanwhile.
            status = await self.status()
        if preferences.is_async:
            return await self.accept(status)
        if status.question:
            detail = "the job waits for an answer to its question: post that to the job's answer_url"
            raise Problem(409, "job_asking", detail, {"Location": self.url}, job=self.document(status))
        detail = "the job has not ended yet, and goes on: repeat this request to wait for it"
        raise Problem(409, "job_running", detail, {"Location": self.url, **_POLL_AGAIN}, job=self.document(status))

    async def _try_result(self, wait: float, has_ended: bool = False) -> bool:
        """Responds with the result, or raises the job's error. Returns False if the job may still be open."""
        visit = self.visit
        try:
            following = visit.agent._calls.follow(frames.MODE_COLLECT, visit.skill, self.id, wait, "", _stop_waiting)
            with await following as exchange:
                await visit.respond_result(exchange, {"Content-Location": f"{self.url}/result"})
        except _Asked:
            return False
        except PosthouseError as error:
            # Only the status tells the end of this wait from the job's deadline.
            if has_ended or error.code not in ("timeout", "not_found"):
                raise
            return False
        return True

    async def answer(self) -> None:
        """``POST /skills/{tenant}/{skill}/jobs/{job}/answer``: Accepts ``{"question": ID, "value": ANSWER}``, and
        answers 204 once the relay has stored the answer."""
        text, _ = json_text(await self.visit.request.body())
        try:
            match json.loads(text):
                case {"question": str(question), "value": value} if question.isprintable() and question.strip():
                    await from_relay(self._handle.answer(question, value, RELAY_SECONDS))
                case _:
                    raise bad_request('the body must be {"question": ID, "value": ANSWER}')
        except (ValueError, RecursionError) as error:
            raise Problem(422, "invalid_request", f"the answer cannot be sent: {error}") from None
        await self.visit.respond(204)

    async def cancel(self) -> None:
        """``POST /skills/{tenant}/{skill}/jobs/{job}/cancel``: Cancels the job unless it has ended, and answers with
        its status."""
        await from_relay(self._handle.cancel(RELAY_SECONDS))
        await self.show()

    async def erase(self) -> None:
        """``DELETE /skills/{tenant}/{skill}/jobs/{job}``: Erases the job, which frees its key, and answers 204."""
        # Only a status gives the access log the call's id.
        await self.status()
        if not await from_relay(self._handle.erase(RELAY_SECONDS)):
            raise _no_job()
        await self.visit.respond(204)
