"""`on_abort` runs once more after a call with a saved state has ended without success."""

import asyncio

import pytest
from family import approve, await_status, only_job, serve
from harness.node import poll
from harness.package import SOON, code_of, raised
from harness.serving import echo
from posthouse import Ask, PosthouseError, Retry


def parked(agent, skill, request="reserved", **options):
    job = agent.submit(skill, request, **options)
    assert job.question(SOON)
    return job


def last_turns(show_queue):
    shown = show_queue()
    return shown["open_last_turns"], shown["failed_last_turns"]


@pytest.mark.quick
@pytest.mark.parametrize("code", ["cancelled", "timeout", "call_failed", "dead_letter"])
def test_the_hook_gets_the_state_and_the_code(skill, serving, new_agent, code):
    def reserve(call):
        if call.answer is None:
            raise Ask("Pay?", state={"reserved": call.input})
        raise Retry() if code == "dead_letter" else ValueError()

    aborted = []
    serving(reserve, on_abort=aborted.append, attempts=1)
    job = parked(new_agent("caller"), skill, 7, user="ann", timeout=2 if code == "timeout" else 60)
    assert job.status().last_turn == ""
    if code == "cancelled":
        job.cancel()
    elif code != "timeout":
        job.answer(job.question(), True)
    assert code_of(job.result, SOON) == code
    await_status(job, last_turn="done")
    [call] = aborted
    assert (call.abort_code, call.state, call.input, call.id) == (code, {"reserved": 7}, None, job.id)
    assert (call.caller.name, call.caller.user) == ("caller", "ann")
    assert code_of(job.result, SOON) == code, "the hook's result is not the call's"


def test_no_hook_runs_after_a_success_or_without_a_state(skill, serving, show_queue):
    aborted = []
    agent = serving(lambda call: approve(call) if call.input else 1 / 0, on_abort=aborted.append)
    succeeded = agent.submit(skill, "reserved")
    failed = agent.submit(skill)
    assert succeeded.result(SOON, on_question=lambda _: True) and code_of(failed.result, SOON) == "call_failed"
    assert [job.status().last_turn for job in (succeeded, failed)] == ["", ""]
    assert last_turns(show_queue) == (0, 0) and not aborted


def test_no_hook_runs_in_the_last_turn_of_a_success(skill, serving, new_agent):
    def parent(call):
        call.save_blocking("reserved")
        call.submit_blocking(f"{skill}-child", "Pay?", name="pay")

    aborted = []
    serve(new_agent("helper"), f"{skill}-child", approve)
    await_status(serving(parent, on_abort=aborted.append).submit(skill), state="succeeded", last_turn="done")
    assert not aborted


def test_the_hook_follows_the_end_of_the_children_and_starts_none(skill, serving, new_agent):
    child = f"{skill}-child"
    seen = []

    def undo(call):
        seen.append(only_job(agent, child).status().state)
        seen.extend([raised(call.submit_blocking, child, name="late"), raised(call.save_blocking, "late")])

    serve(new_agent("helper"), child, approve)
    agent = serving(lambda call: call.call_blocking(child, "Pay?", name="pay"), on_abort=undo)
    job = parked(agent, skill)
    job.cancel()
    await_status(job, last_turn="done")
    state, submitting, saving = seen
    assert state == "cancelled" and "a last turn has no children" in str(submitting)
    assert isinstance(saving, PosthouseError)


def test_a_refused_cancellation_is_logged_and_does_not_delay_the_hook(sandbox, skill, serving, new_agent, gate, log):
    def order(call):
        call.submit_blocking(f"acme/{skill}", name="pay")
        return approve(call)

    aborted = []
    serving(gate.handle, callers="*")
    guest = new_agent("guest", api_key=sandbox.new_tenant("guest")[1])
    serve(guest, "order", order, on_abort=aborted.append)
    job = parked(guest, "order")
    gate.wait_for()
    # The newest worker closes the skill to other tenants, while the child runs at the first one.
    serving(echo)
    assert poll(SOON, lambda: code_of(guest.jobs, f"acme/{skill}") == "forbidden", 0.2)
    job.cancel()
    await_status(job, last_turn="done")
    gate.open()
    assert len(aborted) == 1
    assert poll(SOON, lambda: log.has("cannot cancel a child"))


def test_a_hook_that_raises_is_retried(skill, serving):
    attempts = []

    async def undo(call):
        attempts.append(call.attempt)
        if call.attempt < 3:
            raise Retry(0.01) if call.attempt == 1 else ValueError()

    job = parked(serving(approve, on_abort=undo), skill)
    job.cancel()
    await_status(job, last_turn="done")
    assert attempts == [1, 2, 3]


def test_a_last_turn_is_pending_and_then_fails(skill, serving, new_agent, show_queue):
    attempts = []
    options = {"attempts": 2, "on_abort": lambda call: attempts.append(call.attempt) or 1 / 0}
    worker = serving(approve, **options)
    job = parked(new_agent("caller"), skill)
    worker.close()
    job.cancel()
    assert job.status().last_turn == "pending" and last_turns(show_queue) == (1, 0)
    serving(approve, **options)
    await_status(job, state="cancelled", last_turn="failed")
    assert attempts == [1, 2] and last_turns(show_queue) == (0, 1)


def test_a_worker_without_the_hook_does_not_report_it_as_done(skill, serving, new_agent):
    worker = serving(approve, attempts=1, on_abort=echo)
    job = parked(new_agent("caller"), skill)
    worker.close()
    serving(approve, attempts=1)
    job.cancel()
    await_status(job, last_turn="failed")


@pytest.mark.parametrize("second_request", ["first", "second"])
def test_a_call_under_the_same_key_waits_for_the_last_turn(skill, serving, gate, second_request):
    agent = serving(approve, on_abort=gate.handle)
    parked(agent, skill, "first", key="ticket").cancel()
    assert gate.wait_for().state == "first"
    job = agent.submit(skill, second_request, key="ticket")
    assert agent.call(skill, "other", on_question=lambda _: 1) == ["other", 1]
    assert job.status().state in ("waiting", "delayed") and job.status().attempt == 0
    gate.open()
    assert job.result(SOON, on_question=lambda _: 1) == [second_request, 1]
    assert job.status().last_turn == "" and len(gate.calls) == 1


def test_a_stopped_request_that_is_repeated_starts_its_child_again(skill, serving, new_agent):
    serve(new_agent("helper"), f"{skill}-child", approve)
    agent = serving(lambda call: call.call_blocking(f"{skill}-child", "Pay?", name="pay"))
    parked(agent, skill, key="ticket").cancel()
    assert parked(agent, skill, key="ticket").result(SOON, on_question=lambda _: True) == ["Pay?", True]


def test_an_erased_call_has_its_last_turn(skill, serving, new_agent, show_queue):
    async def parent(call):
        await call.save("reserved")
        await call.call(f"{skill}-child", "Pay?", name="pay")

    aborted = []
    serve(new_agent("helper"), f"{skill}-child", approve)
    worker = serving(parent, on_abort=aborted.append)
    job = parked(new_agent("caller"), skill)
    worker.close()
    assert job.erase() and job.status().state == "unknown"
    worker = serving(parent, on_abort=aborted.append)
    assert poll(SOON, lambda: aborted and last_turns(show_queue) == (0, 0))
    assert [(call.abort_code, call.state) for call in aborted] == [("cancelled", "reserved")]
    assert only_job(worker, f"{skill}-child").status().state == "cancelled"


def test_an_operators_retry_starts_only_the_stopped_child_again(skill, serving, new_agent, cli, gate):
    child = f"{skill}-child"
    finished = []

    async def work(call):
        return await gate.handle(call) if call.input == "slow" else finished.append(call.input)

    async def parent(call):
        await call.call(child, "quick", name="quick")
        slow = await call.submit(child, "slow", name="slow")
        await asyncio.to_thread(gate.wait_for)
        if not gate.calls[0].is_cancelled:
            raise ValueError
        return await slow.result()

    serve(new_agent("helper"), child, work)
    job = serving(parent).submit(skill)
    await_status(job, state="failed", last_turn="done")
    assert poll(SOON, lambda: gate.calls[0].is_cancelled)
    gate.open()
    assert cli("queue", "retry", f"acme/{skill}", "--failed")["calls"] == 1
    assert job.result(SOON) == "slow" and gate.inputs == ["slow", "slow"] and finished == ["quick"]


def test_an_operators_retry_does_not_resume_a_state_that_the_hook_has_undone(skill, serving, cli):
    runs = []
    aborted = []

    def reserve(call):
        runs.append(call.state)
        call.save_blocking("reserved")
        raise ValueError

    job = serving(reserve, on_abort=aborted.append).submit(skill)
    await_status(job, state="failed", last_turn="done")
    assert cli("queue", "retry", f"acme/{skill}", "--failed")["calls"] == 1
    error = raised(job.result, SOON)
    assert error.code == "dead_letter" and "abort hook has undone" in str(error)
    assert poll(SOON, lambda: job.status().last_turn != "pending")
    assert runs == [None] and len(aborted) == 1


def test_the_hook_must_be_a_function(skill, new_agent):
    with pytest.raises(TypeError, match="on_abort"):
        new_agent("worker").skill(skill, on_abort="undo")
