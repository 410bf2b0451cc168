"""The cases of lying_relay.py about calls. A mock relay tells each lie to agents with credentials, which refuse it.

Each lie has a control. Most run a second time against agents with API keys, which believe them. Where those are
protected too, the case itself shows that the same message works when only the protecting fact is absent.

The agents accept no forged skill key, secret, caller, tenant or handler's error, on first use too, and no request
that is forged with a leaked queue key. They use no expired key, and run no call past its replay limit. A process
refuses a retired key or a replay once it has seen the newer key or the call's end."""

import concurrent.futures
import functools
import os
from collections.abc import Callable

import grpc
from harness.api_proxy import ApiProxy
from harness.call_crypto import NONCE_BYTES, open_request, queue_secret, unwrap
from harness.call_stage import Agent, CallStage, config_of
from harness.credentials import decode
from harness.node import poll
from harness.package import SOON, Case, code_of, raised
from harness.queue_proxy import response
from harness.session_frames import Message, kind_of

DAY = 86_400
# The codes that only a worker may give.
SEALED_CODES = ("call_failed", "unverified_caller")
DECLINED = "ValueError: the card is declined"


# --- the skill's key


def expect_key_refused(stage: CallStage, worker: Agent, config: Message) -> None:
    """A caller that has never seen the skill is shown the configuration, with whose key `worker` serves."""
    caller = stage.caller()
    caller.proxy.show(config)
    result = stage.call(caller)
    stage.same("the lie has reached the caller", config_of(caller), config)
    found = (result, len(caller.proxy.sent("SUBMIT")), [call.input for call in worker.runs])
    stage.expect("result, requests sent and read", found, ("unverified_skill", 0, []), ("done", 1, ["confidential"]))


def forged_key(stage: CallStage) -> None:
    """The operator serves the skill with a plain API key."""
    impostor = stage.serve(stage.agent(stage.identity("worker", None)))
    expect_key_refused(stage, impostor, config_of(impostor))


def forged_root(stage: CallStage) -> None:
    """The operator has made a root with the tenant's name."""
    impostor = stage.serve(stage.agent(stage.identity("worker", stage.new_root())), requires_verified=False)
    expect_key_refused(stage, impostor, config_of(impostor))


def certified_worker(stage: CallStage) -> Agent:
    """The tenant's own worker, which has a credential in the control too."""
    worker = stage.serve(stage.agent(stage.identity("worker", stage.root or stage.new_root())), requires_verified=False)
    stage.check("the true key is endorsed", config_of(worker).keys[-1].endorsement)
    return worker


def stripped_endorsement(stage: CallStage) -> None:
    worker = certified_worker(stage)
    config = config_of(worker)
    config.keys[-1].endorsement = b""
    expect_key_refused(stage, worker, config)
    stage.same("an honest relay's caller is served", stage.call(stage.caller()), "done")


def transplanted_endorsement(stage: CallStage) -> None:
    """The operator's key comes with the endorsement of the true one."""
    worker = certified_worker(stage)
    endorsement = config_of(worker).keys[-1].endorsement
    worker.close()
    stage.delete_queue()
    impostor = stage.serve(stage.agent(stage.identity("worker", None)))
    config = config_of(impostor)
    config.keys[-1].endorsement = endorsement
    expect_key_refused(stage, impostor, config)
    stage.same("control: the key itself is usable", stage.call(stage.agent(stage.identity("shop", None))), "done")


def handed_over_secret(stage: CallStage) -> None:
    """The operator has claimed the queue, and hands its secret to the worker. The control has no secret of its own."""
    impostor = stage.serve(stage.agent(stage.identity("worker", None)))

    def starts(settings: dict[str, object]) -> tuple[str, bool]:
        worker = stage.agent(settings)
        impostor.trust("worker", "acme", worker.fingerprint)
        code = code_of(stage.serve, worker)
        stage.same("the lie has reached the worker", config_of(worker).identity, config_of(impostor).identity)
        has_adopted = worker.fingerprints == impostor.fingerprints
        worker.close()
        return code, has_adopted

    refused = ("wrong_skill_secret", False)
    stage.same("a worker with a credential refuses it", starts(stage.honest("worker")), refused)
    configured = stage.identity("worker", None) | {"skill_secret": stage.skill_secret}
    stage.same("so does one with a configured secret", starts(configured), refused)
    stage.same("control: a worker with neither adopts it", starts(stage.identity("worker", None)), ("", True))


def keys_used(caller: Agent) -> list[int]:
    return [one.key_id for one in caller.proxy.sent("SUBMIT")]


def retired_key(stage: CallStage) -> None:
    """The relay shows the key from before a rotation to a caller that has used its successor."""
    settings = stage.honest("worker")
    with stage.serve(stage.agent(settings)) as worker:
        retired = config_of(worker)
    stage.serve(stage.agent({"credential": stage.root.rotate(settings["credential"])}))
    caller = stage.caller()
    stage.same("the caller uses the new key", stage.call(caller), "done")
    caller.proxy.show(retired)
    # The answer to a question follows the lie on the stream.
    caller.handle(stage.skill, "none").status()
    stage.same("the lie has reached the caller", config_of(caller), retired)
    stage.call(caller, timeout=1)
    stage.check("nothing is sealed to the retired key", retired.keys[-1].id not in keys_used(caller))
    caller.proxy.be_honest()
    stage.same("once the relay is honest, calls go on", stage.call(caller), "done")
    newcomer = stage.caller()
    newcomer.proxy.show(retired)
    stage.call(newcomer)
    stage.same("control: a caller that knows no newer key uses it", keys_used(newcomer), [retired.keys[-1].id])


def expect_key_expires(stage: CallStage, worker: Agent, valid: int, expired: int) -> None:
    """The relay shows today's key to new callers, `valid` and `expired` seconds from now."""
    config = config_of(worker)
    early, late = (stage.later(stage.honest("shop"), seconds) for seconds in (valid, expired))
    for caller in (early, late):
        caller.proxy.show(config)
    stage.same("control: before its expiry the key is used", early.do("call", stage.skill), "done")
    code_of(late.do, "result", stage.skill, "opens the stream")
    error = raised(late.do, "call", stage.skill, timeout=1)
    stage.same("the lie has reached the caller", config_of(late), config)
    stage.same("nothing is sealed to the expired key", keys_used(late), [])
    stage.check(
        "the call times out with the reason", str(error).startswith("timeout") and "expired" in str(error), error
    )


def expired_key(stage: CallStage) -> None:
    worker = stage.serve(stage.agent(stage.honest("worker") | {"key_update_interval": DAY}))
    expect_key_expires(stage, worker, 30 * DAY, 32 * DAY)


def expired_certificate(stage: CallStage) -> None:
    worker = stage.serve(stage.agent(stage.identity("worker", stage.root, "--expires", "2d")))
    expect_key_expires(stage, worker, DAY, 3 * DAY)


# --- replays


def expect_no_second_run(stage: CallStage, worker: Agent, caller: Agent) -> None:
    answer = worker.proxy.lease(caller.proxy.sent("SUBMIT")[0])
    stage.expect(
        "the answer to the replay, and all runs", (kind_of(answer), len(worker.runs)), ("REJECT", 1), ("OUTPUT", 2)
    )
    stage.same("the worker goes on", stage.call(caller), "done")


def replayed_finished(stage: CallStage) -> None:
    worker = stage.worker()
    caller = stage.caller()
    stage.same("the call finishes", stage.call(caller), "done")
    poll(SOON, lambda: worker.proxy.told("STORED"))
    expect_no_second_run(stage, worker, caller)


def replayed_cancelled(stage: CallStage) -> None:
    worker = stage.worker()
    caller = stage.caller()
    job = caller.submit(stage.skill, "hang")
    poll(SOON, lambda: worker.runs)
    stage.check("the call is cancelled at its handler", job.cancel() and worker.has_seen_cancel.wait(SOON))
    expect_no_second_run(stage, worker, caller)


def replayed_unconfirmed(stage: CallStage) -> None:
    """The relay claims to have lost the result, as an honest one may. The handler can then tell that it runs again."""
    worker = stage.worker()
    submission = stage.withheld(stage.caller(), "pay")
    for _ in range(3):
        worker.proxy.lease(submission, stores_result=False)
    stage.expect("attempts", [call.attempt for call in worker.runs], [1, 2, 3], [1, 1, 1])


def replayed_late(stage: CallStage) -> None:
    """The relay reports calls as expired, and gives them to a new process ten minutes later."""
    stage.worker().close()
    worker = stage.later(stage.honest("worker"), 600)
    worker.do("serve", stage.case.name)

    def attempts(name: str, timeout: int, **settings: int) -> list[int]:
        answer = worker.proxy.lease(stage.withheld(stage.caller(**settings), name, timeout))
        # Its answer follows the reports of earlier runs.
        worker.do("state", stage.case.name)
        found = [run["attempt"] for run in worker.runs if run["input"] == name]
        stage.same(f"{name}: the worker has answered the lease", kind_of(answer), "OUTPUT" if found else "REJECT")
        return found

    stage.same("a call before its deadline is attempt 1", attempts("in time", 3600), [1])
    stage.expect("attempts of a call past its deadline", attempts("expired", 60), [2], [1])
    stage.expect("10 s past its replay limit, within the skew", attempts("skewed", 60, replay_window=530), [2], [1])
    stage.expect("70 s past its replay limit", attempts("too late", 60, replay_window=470), [], [1])


# --- errors


def expect_errors_apart(stage: CallStage, result_of: Callable[[str], str], instead: str = "internal") -> None:
    """`result_of` makes a call that the relay fails with the given code, and returns the code that the program gets."""
    worker = stage.worker()
    stage.same("the handler's own error", stage.call(stage.caller(), "fail"), "call_failed")
    stage.same("control: the relay's own code reaches the program", result_of("forbidden"), "forbidden")
    for code in SEALED_CODES:
        stage.same(f"{code} from the relay", result_of(code), instead)
    stage.same("no handler has run for them", len(worker.runs), 1)


def invented_error(stage: CallStage) -> None:
    caller = stage.caller()
    proxy = caller.proxy

    def result_of(code: str) -> str:
        proxy.intercept("SUBMIT", lambda one: proxy.tell(response("ENDED", tag=one.tag, code=code, reason=DECLINED)))
        return stage.call(caller)

    expect_errors_apart(stage, result_of)


def invented_detach(stage: CallStage) -> None:
    caller = stage.caller()

    def result_of(code: str) -> str:
        caller.proxy.intercept("OPEN", lambda _: caller.proxy.detach(grpc.StatusCode.PERMISSION_DENIED, code, DECLINED))
        return stage.call(caller)

    expect_errors_apart(stage, result_of, instead="unauthorized")


def expect_trailers_apart(stage: CallStage, method: str) -> None:
    def result_of(code: str) -> str:
        caller = stage.caller()
        caller.proxy.refuse("Session", grpc.StatusCode.UNIMPLEMENTED)
        caller.proxy.refuse(method, grpc.StatusCode.PERMISSION_DENIED, code, DECLINED)
        return stage.call(caller)

    expect_errors_apart(stage, result_of, instead="unauthorized")


def invented_trailers(stage: CallStage) -> None:
    expect_trailers_apart(stage, "Session")


def invented_trailers_after_downgrade(stage: CallStage) -> None:
    """The relay claims to have no sessions, so that the agent opens a stream for the queue."""
    expect_trailers_apart(stage, "Attach")


def invented_sign_in_error(stage: CallStage) -> None:
    api = stage.case.enter_context(ApiProxy(stage.case.relay.api_url))

    def result_of(code: str) -> str:
        api.on("POST", "/v1/tokens", lambda _: (403, {"code": code, "error": DECLINED}))
        return code_of(lambda: stage.caller(url=api.url).call(stage.skill, timeout=SOON))

    expect_errors_apart(stage, result_of)


def invented_status(stage: CallStage) -> None:
    """A status is the relay's word. It never becomes the call's error."""
    worker = stage.worker()
    caller = stage.caller()
    job = caller.submit(stage.skill)
    lie = response("STATUS", stage="QUEUE_STAGE_FAILED", code="call_failed", reason=DECLINED)
    caller.proxy.rewrite("STATUS", lambda message: message.MergeFrom(lie))
    stage.same("control: status() repeats the lie", job.status().state, "failed")
    stage.same("the sealed result stands", job.result(SOON), "done")
    worker.close()
    # A caller asks for the status before it gives up waiting.
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(code_of, caller.submit(stage.skill).result, 0.5)
        code = waiting.result() if poll(SOON, waiting.done) else "still waiting"
        caller.proxy.be_honest()
    stage.same(
        "a wait that the lie answers ends as a timeout", (len(caller.proxy.told("STATUS")) > 1, code), (True, "timeout")
    )


# --- callers


def callers_seen(worker: Agent) -> list[tuple[str, str, bool]]:
    return [(call.caller.name, call.caller.tenant, call.caller.is_verified) for call in worker.runs]


def forged_caller(stage: CallStage) -> None:
    """The operator calls under the shop's name: with an API key, and with a credential from its own root."""
    worker = stage.worker()
    # The operator's own SDK would refuse an endorsement under another root.
    config = config_of(worker)
    config.keys[-1].endorsement = b""
    false_root = stage.new_root()
    for root, reason in [(None, "no credential"), (false_root, false_root.fingerprint)]:
        impostor = stage.agent(stage.identity("shop", root))
        impostor.trust_skill(stage.skill, worker.fingerprints[stage.skill])
        impostor.proxy.show(config)
        error = raised(impostor.call, stage.skill, timeout=SOON)
        found = error and (error.code, reason in str(error))
        stage.expect("the error, and whether it names the cause", found, ("unverified_caller", True), None)
    stage.same("both calls have reached the worker", len(worker.proxy.told("LEASE")), 2)
    stage.expect("the handler's callers", callers_seen(worker), [], [("shop", "acme", False)] * 2)


def forged_tenant(stage: CallStage) -> None:
    """The relay presents another tenant's caller, which the worker trusts, as one of the worker's own tenant."""
    tenant, key = stage.case.new_tenant("x")
    worker = stage.worker(callers="*")
    if stage.has_credentials:
        root = stage.new_root(tenant)
        worker.trust_tenant(tenant, root.fingerprint)
        caller = stage.agent(stage.identity("shop", root))
    else:
        caller = stage.agent(stage.identity("shop", None) | {"api_key": key})
    stage.call(caller)
    stage.same("without the lie", callers_seen(worker), [("shop", tenant, stage.has_credentials)])
    worker.proxy.rewrite("LEASE", lambda lease: setattr(lease, "tenant", "acme"))
    found = (stage.call(caller), callers_seen(worker)[1:])
    stage.same("the lie has reached the worker", worker.proxy.told("LEASE")[-1].tenant, "acme")
    stage.expect("result and caller", found, ("unverified_caller", []), ("done", [("shop", "acme", False)]))


def leaked_queue_key(stage: CallStage) -> None:
    """The relay has a queue's private key, and writes requests in the session of a verified caller."""
    settings = stage.honest("worker")
    worker = stage.serve(stage.agent(settings), requires_verified=True)
    caller = stage.caller()
    if stage.has_credentials:
        secret = decode(settings["credential"]).generations[0].skill_secrets[0]
    else:
        secret = queue_secret(stage.skill_secret, stage.skill)
        worker.trust("shop", "acme", caller.fingerprint)
    leaked = unwrap(config_of(worker).keys[-1], secret, stage.skill)

    def verified_runs(*pieces: Message) -> list[tuple[str, bool]]:
        worker.runs.clear()
        worker.proxy.lease(*pieces)
        return [(call.input[-8:], call.caller.is_verified) for call in worker.runs]

    # The worker remembers a session, so each forgery is tried before and after a genuine request.
    for session in ("new", "known"):
        submission = stage.withheld(caller, "pay 0001")
        for cleared in ([], ["agreement"], ["agreement", "proof"]):
            for has_new_nonce in (False, True):
                request = open_request(submission, leaked)
                request.data = b"pay 9999"
                request.head.submission ^= 2
                request.nonce = os.urandom(NONCE_BYTES) if has_new_nonce else request.nonce
                for field in cleared:
                    request.head.ClearField(field)
                what = f"{session} session, {'a new' if has_new_nonce else 'the same'} nonce, without {cleared}"
                stage.expect(what, verified_runs(request.seal()), [], [("pay 9999", True)])
        unchanged = open_request(submission, leaked).seal()
        stage.same("the request runs when it is sealed again unchanged", verified_runs(unchanged), [("pay 0001", True)])
    first = stage.withheld(caller, " " * (1 << 20) + "pay 0001")
    second = open_request(first, leaked).second_piece(b"pay 9999")
    stage.expect("a forged piece behind a genuine one", verified_runs(first, second), [], [("pay 9999", True)])


def as_case(lie: Callable[[CallStage], None], has_credentials: bool) -> Callable[[Case], None]:
    @functools.wraps(lie)
    def run(case: Case) -> None:
        lie(CallStage(case, has_credentials))

    run.__name__ += "" if has_credentials else "_control"
    return run


BELIEVED_WITH_API_KEYS = [forged_key, forged_root, stripped_endorsement, replayed_finished, replayed_cancelled]
BELIEVED_WITH_API_KEYS += [replayed_unconfirmed, replayed_late, forged_caller, forged_tenant, leaked_queue_key]
WITH_OWN_CONTROL = [transplanted_endorsement, handed_over_secret, retired_key, expired_key, expired_certificate]
WITH_OWN_CONTROL += [invented_error, invented_detach, invented_sign_in_error, invented_status]
WITH_OWN_CONTROL += [invented_trailers, invented_trailers_after_downgrade]
CALL_CASES = [as_case(lie, True) for lie in BELIEVED_WITH_API_KEYS + WITH_OWN_CONTROL]
CALL_CASES += [as_case(lie, False) for lie in BELIEVED_WITH_API_KEYS]
