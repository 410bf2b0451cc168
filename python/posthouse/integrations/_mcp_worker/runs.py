"""The open ``tools/call`` requests of one server process, and which of them an elicitation belongs to.

The answer to a form is an object with its fields, or ``"decline"`` or ``"cancel"``. If the caller cannot answer, the
server's request gets an error at once. The wait uses no concurrency and does not count towards
``--attempt-timeout``, but the server may have a timeout of its own.

The answer goes to the process that asked. Outside a session, other workers return the call to the queue, and each
return counts towards ``--rate``. If that process is gone, the tool does not run again: a session's call fails with
``worker_gone``, and another call fails after about 15 s with the type ``StateLost``. A server of only revision
2026-07-28 holds no request while it waits, so with ``--stateless`` any worker continues its call.

In earlier revisions, an elicitation does not name its call. One caller must not get another's question, so a
question waits until only one of the calls that could have sent it is left. A call that waits for an answer is
assumed not to ask again meanwhile. The server's request gets an error if two calls ask at once, if one of the other
calls fails, or if a call was cancelled in the last 5 s. To make that rare, tools that have asked before run one at a
time.

A worker holds at most 1,000 tools that wait for answers, and then cancels the oldest. If a call is cancelled while
it waits for an answer, the server learns that only at the call's deadline."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass

from .process import METHOD_NOT_FOUND, Json, ServerProcess

# A worker does not learn that a parked call was cancelled. Beyond this number, the oldest run is cancelled.
MOST_HELD = 1_000
MOST_ELICITATIONS = 2 * MOST_HELD
# A server may go on with a cancelled call. For so many seconds, an elicitation could be that call's.
DOUBT_SECONDS = 5.0
NO_ANSWER = "the caller of this skill cannot answer questions"
AMBIGUOUS = "several calls ran at once, so the worker cannot tell whose question this is"


def is_form(params: object) -> bool:
    match params:
        case {"message": str(), "requestedSchema": dict(), **rest}:
            return bool(rest.get("mode", "form") == "form")
    return False


@dataclass(eq=False)
class Elicitation:
    id: object
    params: Json
    # The runs that may have sent it.
    candidates: set[Run]


class Run:
    def __init__(self, process: ServerProcess, params: Json, can_ask: bool) -> None:
        self.tool: str = params["name"]
        self.can_ask = can_ask
        self.on_progress: Callable[[Json], None] = lambda _: None
        self.request = asyncio.create_task(process.request("tools/call", params, lambda one: self.on_progress(one)))
        # The elicitation that the caller was last asked.
        self.asked: Elicitation | None = None
        self.changed = asyncio.Event()


class Runs:
    def __init__(self, process: ServerProcess) -> None:
        self._process = process
        self._open: set[Run] = set()
        self._elicitations: list[Elicitation] = []
        # The runs whose calls are parked, oldest first, and the timers of those calls' deadlines.
        self._held: dict[str, tuple[Run, asyncio.TimerHandle]] = {}
        self._asking_tools: set[str] = set()
        self._turn = asyncio.Lock()
        self._doubt_until = 0.0
        process.on_elicitation = self._receive
        process.on_withdrawal = self._withdraw

    @property
    def is_holding(self) -> bool:
        return bool(self._held)

    @contextlib.asynccontextmanager
    async def turn(self, tool: str) -> AsyncIterator[None]:
        """Tools that have asked before run one at a time, so that their questions can be told apart."""
        if tool not in self._asking_tools:
            yield
            return
        async with self._turn:
            await asyncio.sleep(max(self._doubt_until - time.monotonic(), 0))
            yield

    def start(self, params: Json, can_ask: bool) -> Run:
        run = Run(self._process, params, can_ask)
        self._open.add(run)
        run.request.add_done_callback(lambda _: self._end(run))
        return run

    async def wait(self, run: Run) -> Json | None:
        """The run's result, or None if it waits for the reply to ``run.asked``."""
        while not run.request.done():
            run.asked = next((one for one in self._elicitations if one.candidates == {run}), None)
            if run.asked:
                return None
            run.changed.clear()
            await run.changed.wait()
        return run.request.result()

    def hold(self, run: Run, deadline: float) -> str:
        """Keeps a run while its call is parked, and returns the token for ``take``."""
        if len(self._held) >= MOST_HELD:
            self._abandon(next(iter(self._held)))
        token = secrets.token_hex(16)
        timer = asyncio.get_running_loop().call_later(deadline - time.monotonic(), self._abandon, token)
        self._held[token] = (run, timer)
        return token

    def take(self, token: str) -> Run | None:
        if token not in self._held:
            return None
        run, timer = self._held.pop(token)
        timer.cancel()
        return run

    def _abandon(self, token: str) -> None:
        if run := self.take(token):
            run.request.cancel()

    def reply(self, elicitation: Elicitation | None, reply: Json) -> None:
        """Does nothing if the server has stopped waiting."""
        if elicitation and elicitation in self._elicitations:
            self._elicitations.remove(elicitation)
            self._process.send({"id": elicitation.id, **reply})

    def _refuse(self, elicitation: Elicitation, reason: str) -> None:
        self.reply(elicitation, {"error": {"code": METHOD_NOT_FOUND, "message": reason}})

    def _waiting(self) -> set[Run]:
        return {run for one in self._elicitations if len(one.candidates) == 1 for run in one.candidates}

    def _receive(self, number: object, params: Json) -> None:
        elicitation = Elicitation(number, params, self._open - self._waiting() or set(self._open))
        self._elicitations.append(elicitation)
        if not is_form(params):
            self._refuse(elicitation, "a skill's worker passes on only forms")
        elif len(self._elicitations) > MOST_ELICITATIONS:
            self._refuse(elicitation, f"more than {MOST_ELICITATIONS} questions are open")
        elif time.monotonic() < self._doubt_until:
            self._refuse(elicitation, AMBIGUOUS)
        self._assign()

    def _withdraw(self, number: object) -> None:
        self._elicitations = [one for one in self._elicitations if one.id != number]

    def _end(self, run: Run) -> None:
        self._open.discard(run)
        run.changed.set()
        if run.request.cancelled() and run not in self._waiting():
            self._doubt_until = time.monotonic() + DOUBT_SECONDS
        has_failed = run.request.cancelled() or run.request.exception() or run.request.result().get("isError")
        for one in [one for one in self._elicitations if run in one.candidates]:
            one.candidates.remove(run)
            # A run that has failed may have left its own question behind.
            if has_failed and one.candidates:
                self._refuse(one, AMBIGUOUS)
        self._assign()

    def _assign(self) -> None:
        for one in list(self._elicitations):
            if not any(run.can_ask for run in one.candidates):
                self._refuse(one, NO_ANSWER)
        for run in self._waiting():
            self._asking_tools.add(run.tool)
            run.changed.set()
        undecided = [one for one in self._elicitations if len(one.candidates) > 1]
        suspects = {run for one in undecided for run in one.candidates} - self._waiting()
        # With a question for each suspect, no suspect is going to end.
        if len(undecided) >= len(suspects):
            self._asking_tools |= {run.tool for run in suspects}
            for one in undecided:
                self._refuse(one, AMBIGUOUS)
