"""The cases of lying_relay.py about questions, answers, states and addresses. Each case has its own control."""

from collections.abc import Callable
from typing import Any

from harness.call_stage import Agent, CallStage
from harness.lying_calls import as_case
from harness.node import Stubs
from harness.package import SOON, code_of
from harness.queue_proxy import response
from harness.session_frames import Message, kind_of

# A posthouse.BlockingCallHandle.
Job = Any


def asking_worker(stage: CallStage) -> Agent:
    """The handler asks twice. `runs` has the request and the answer of each start."""
    from posthouse import Ask

    worker = stage.agent(stage.honest("worker"))
    worker.runs = []

    @worker.skill(stage.case.name)
    def handler(call: Any) -> str:  # noqa: ANN401
        worker.runs.append((call.input, call.answer))
        if len(state := call.state or []) < 2:
            raise Ask("confidential question", state=[*state, "confidential state"])
        return "done"

    worker.start()
    return worker


def answer(job: Job, value: str) -> None:
    job.answer(job.question(SOON), value)


def repeat_pieces(worker: Agent, *roles: str) -> None:
    """Each further lease gets the last pieces with these roles that the worker has got, in the place of its own."""
    numbers = [Stubs.queue().QueueRole.Value(f"QUEUE_ROLE_{role}") for role in roles]
    last = {one.piece.role: one.piece.data for one in worker.proxy.told("LEASE", "DATA")}

    def swap(message: Message) -> None:
        if message.piece.role in numbers:
            message.piece.data = last[message.piece.role]

    worker.proxy.rewrite("LEASE", swap)
    worker.proxy.rewrite("DATA", swap)


def read_conversation(stage: CallStage) -> None:
    worker = asking_worker(stage)
    caller = stage.caller()
    result = caller.call(stage.skill, "pay", timeout=SOON, on_question=lambda _: "confidential answer")
    passed = [caller.proxy.told("QUESTION"), caller.proxy.sent("ANSWER"), worker.proxy.sent("OUTPUT")]
    stage.check("the conversation has passed the relay", result == "done" and all(passed))
    readable = [one for kind in passed for one in kind if b"confidential" in one.SerializeToString()]
    stage.same("the relay reads none of it", readable, [])


def moved_question(stage: CallStage) -> None:
    """The relay shows the question of a harmless call as that of another, to get its approval."""
    asking_worker(stage)
    caller = stage.caller()
    costly, harmless = (caller.submit(stage.skill, request) for request in ("pay 9999", "pay 1"))
    stage.check("both calls ask", costly.question(SOON) and harmless.question(SOON) and harmless.status().question)
    sealed = caller.proxy.told("STATUS")[-1].piece
    for kind in ("STATUS", "QUESTION"):
        caller.proxy.rewrite(kind, lambda message: message.piece.CopyFrom(sealed))
    stage.check("control: the question opens in its own call", harmless.status().question)
    found = [code_of(costly.status), code_of(costly.result, SOON, on_question=lambda _: "yes")]
    # A caller cannot tell a forgery from a question under a newer generation of its credential.
    stage.same("the other call refuses it", (found, caller.proxy.sent("ANSWER")), (["credential_outdated"] * 2, []))


def expect_approval_unused(stage: CallStage, target: Callable[[Agent, Job], Job], *roles: str) -> None:
    """The caller approves one question, and declines that of the target. The relay repeats the approval."""
    worker = asking_worker(stage)
    caller = stage.caller()
    approved = caller.submit(stage.skill, "pay 1")
    answer(approved, "yes")
    approved.question(SOON)
    declined = target(caller, approved)
    repeat_pieces(worker, *roles)
    answer(declined, "no")
    stage.same("the worker rejects the call", code_of(declined.result, SOON), "dead_letter")
    stage.same("only the true approval reaches a handler", [run for run in worker.runs if run[1]], [("pay 1", "yes")])


def repeated_answer(stage: CallStage) -> None:
    expect_approval_unused(stage, lambda _, approved: approved, "ANSWER")


def moved_state(stage: CallStage) -> None:
    expect_approval_unused(stage, lambda caller, _: caller.submit(stage.skill, "pay 9999"), "STATE_END", "ANSWER")


def misdelivered_call(stage: CallStage) -> None:
    """The relay gives a session's call to another replica."""
    settings = stage.honest("worker")
    own = stage.serve(stage.agent(settings))
    caller = stage.caller()
    session = caller.session()
    stage.same("the session begins", stage.call(session), "done")
    other = stage.serve(stage.agent(settings))
    proxy = caller.proxy
    proxy.intercept("SUBMIT", lambda one: proxy.tell(response("ENDED", tag=one.tag, code="deadline_exceeded")))
    stage.call(session, "read")
    submission = proxy.sent("SUBMIT")[-1]
    other.proxy.lease(submission)
    stage.same("the other replica does not run it", other.runs, [])
    found = (kind_of(own.proxy.lease(submission, stores_result=False)), own.runs[-1].input)
    stage.same("control: the session's worker does", found, ("OUTPUT", "read"))


def invented_control(stage: CallStage) -> None:
    """The relay marks an ordinary call as a control call."""
    worker = stage.worker(control_slots=1)
    caller = stage.caller()
    worker.proxy.rewrite("LEASE", lambda lease: setattr(lease, "control", True))
    stage.same("control: a true control call runs", caller.call(stage.skill, timeout=SOON, control=True), "done")
    stage.same("the other does not", (stage.call(caller), len(worker.runs)), ("dead_letter", 1))


LIES = [read_conversation, moved_question, repeated_answer, moved_state, misdelivered_call, invented_control]
QUESTION_CASES = [as_case(lie, has_credentials=True) for lie in LIES]
