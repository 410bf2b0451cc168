"""The cases of lying_relay.py about policies.

In most cases the node has no policy, and so delivers every call. The mock relay shows policies that the test has signed
as docs/specification/policy.md describes. Each case ends or begins with a genuine policy, which is its control."""

import concurrent.futures
import functools
import hashlib
import os
import pathlib
import subprocess
import time
from collections.abc import Callable

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from harness.api_proxy import Answer, ApiProxy, Request
from harness.call_stage import Agent, CallStage, config_of
from harness.credentials import Root
from harness.node import Stubs, base64_text, poll
from harness.package import SOON, Case, code_of, raised
from harness.queue_proxy import response
from harness.session_frames import Message

POLICY = "/v1/policy"
REFUSED = "unverified_caller"


class PolicyStage(CallStage):
    """Has a node of its own, as a policy holds for a whole tenant. The token API is behind a mock too."""

    def __init__(self, case: Case) -> None:
        from posthouse.testing import Relay

        case.relay = case.enter_context(Relay())
        super().__init__(case, has_credentials=True)
        self.api = case.enter_context(ApiProxy(case.relay.api_url))
        self.offered: list[str] = []
        self.api.on("PUT", POLICY, self._swallow)

    def _swallow(self, request: Request) -> Answer:
        self.offered.append(request.body["policy"])
        return 200, {}

    def agent(self, settings: dict[str, object]) -> Agent:
        return super().agent({"url": self.api.url} | settings)

    def policy(self, serial: int, revoked: str = "", caller: str = "", root: Root | None = None) -> Message:
        messages = Stubs.credential()
        key = Ed25519PrivateKey.from_private_bytes((root or self.root).secrets()["root signing"])
        skills = [{"skill": self.case.name, "callers": [{"who": f"acme/{caller}"}]}] if caller else []
        rules = messages.PolicyRules(salt=os.urandom(16), skills=skills).SerializeToString()
        head = messages.PolicyHead(
            root_key=key.public_key().public_bytes_raw(),
            tenant="acme",
            serial=serial,
            signed_unix=int(time.time()),
            rules_digest=hashlib.sha256(rules).digest(),
            revoked=[{"agent": f"acme/{revoked}"}] if revoked else [],
        ).SerializeToString()
        return messages.Policy(head=head, signature=key.sign(b"posthouse policy\0" + head), rules=rules)

    def show(self, policy: Message, *agents: Agent) -> None:
        """The token API answers with the policy from now on, and these agents get it at once."""
        encoded = policy.SerializeToString()
        self.api.on("GET", POLICY, lambda _: (200, {"policy": base64_text(encoded), "serial": 99}))
        for agent in agents:
            agent.proxy.tell(response("POLICY", tenant="acme", policy=encoded))

    def command(self, *words: str, root: Root | None = None) -> None:
        """Changes the node's own policy."""
        line = [self._programs / "posthouse", "policy", *words, "--root", (root or self.root).file]
        subprocess.run([*line, "--admin-socket", self._admin], check=True, stdout=subprocess.DEVNULL, timeout=60)

    def expect_warning(self, words: str) -> None:
        self.check(f"the log says {words!r}", poll(SOON, lambda: self.case.log.has(words)))


def withhold(agent: Agent) -> Agent:
    agent.proxy.rewrite("POLICY", lambda message: message.ClearField("tenant"))
    return agent


def false_policies(stage: PolicyStage) -> None:
    """The relay delivers the calls of a revoked agent, and tries to lift the revocation."""
    worker = stage.worker(requires_verified=False)
    caller = stage.caller()
    stage.same("control: the caller is served", stage.call(caller), "done")
    stage.check("nobody asks for a policy that is not in use", not any(POLICY.encode() in x for x in stage.api.seen))
    older = stage.policy(1)
    genuine = stage.policy(2, revoked="shop")
    stage.show(genuine, worker)
    stage.same("a revoked caller's session is refused", stage.call(caller), REFUSED)
    forged, swapped, stripped = (stage.policy(3) for _ in range(3))
    forged.signature = genuine.signature
    swapped.rules = stage.policy(3).rules
    stripped.rules = b""
    lies = {
        "a forged policy": (forged, "malformed or forged"),
        "a policy with other rules": (swapped, "malformed or forged"),
        "a foreign root's policy": (stage.policy(3, root=stage.new_root()), "is not trusted"),
        "a policy without its rules": (stripped, "lacks its rules"),
        "an older policy": (older, "keeps the serial 2"),
    }
    for name, (policy, warning) in lies.items():
        stage.show(policy, worker)
        stage.expect_warning(warning)
        stage.same(f"{name} changes nothing", (stage.call(caller), len(worker.runs)), (REFUSED, 1))
    offered = poll(SOON, lambda: set(stage.offered))
    stage.same("the worker offers its own", offered, {base64_text(genuine.SerializeToString())})
    stage.show(stage.policy(3), worker)
    stage.same("control: a newer policy lifts the revocation", stage.call(caller), "done")


def unlisted_caller(stage: PolicyStage) -> None:
    worker = stage.worker(requires_verified=False)
    listed, other = stage.caller(), stage.agent(stage.honest("intern"))
    namesake = stage.agent(stage.identity("shop", None))
    stage.show(stage.policy(1, caller="shop"), worker)
    found = [stage.call(one) for one in (listed, other, namesake)]
    stage.same("only the verified, listed name is served", (found, len(worker.runs)), (["done", REFUSED, REFUSED], 1))
    stage.show(stage.policy(2, caller="*"), worker)
    stage.same("control: * admits the others", [stage.call(one) for one in (other, namesake)], ["done", "done"])


def lost_policy(stage: PolicyStage) -> None:
    """The node has no policy, as after a restore, and a worker with a directory restarts."""
    settings = stage.honest("worker") | {"data_dir": str(pathlib.Path(stage.case.relay.directory, "worker"))}
    worker = stage.serve(stage.agent(settings))
    caller = stage.caller()
    stage.show(stage.policy(2, revoked="shop"), worker)
    stage.same("the caller is revoked", stage.call(caller), REFUSED)
    worker.close()
    stage.api.on("GET", POLICY, stage.api.forward)
    worker = stage.serve(stage.agent(settings))
    stage.same("also after the restart", (stage.call(caller), worker.runs), (REFUSED, []))
    stage.expect_warning("the relay shows no policy")
    stage.check("the worker offers its own", poll(SOON, lambda: stage.offered))


def withheld_policy(stage: PolicyStage) -> None:
    """The agents have no directory, but their certificates name the policy's serial."""
    first = stage.worker()
    stage.command("revoke", "thief")
    stage.api.on("GET", POLICY, lambda _: (200, {"policy": None, "serial": 0}))
    caller = withhold(stage.caller())
    error = raised(caller.call, stage.skill, timeout=2)
    stage.check("the timeout says why", error and error.code == "timeout" and "serial 1" in str(error), error)
    stage.same("nothing was sent", caller.proxy.sent("SUBMIT"), [])
    stage.expect_warning("starts and sends no calls")
    first.close()
    worker = withhold(stage.agent(stage.honest("worker")))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        start = pool.submit(stage.serve, worker)
        result = pool.submit(stage.call, caller)
        stage.check("the worker's health says why", poll(SOON, lambda: "serial 1" in worker.health.reason))
        stage.same("it configures nothing", worker.proxy.sent("CONFIGURE"), [])
        stage.api.be_honest()
        stage.same("with the policy, the waiting call runs", (result.result(), start.result(SOON)), ("done", worker))


def newer_lease(stage: PolicyStage) -> None:
    """A newer policy than the worker's has admitted a call that has one attempt."""
    worker = stage.worker(attempts=1)
    caller = stage.caller()
    stage.show(stage.policy(1, caller="billing"), worker)
    worker.proxy.rewrite("LEASE", lambda lease: setattr(lease, "policy_serial", 2))
    job = caller.submit(stage.skill, "order")
    stage.check("the call goes back", poll(SOON, lambda: len(worker.proxy.sent("RETRY")) > 1) and not worker.runs)
    stage.show(stage.policy(2, caller="shop"))
    stage.same("the worker fetches the policy, and runs the call", job.result(SOON), "done")


def revoked_endorsement(stage: PolicyStage) -> None:
    """The relay keeps a revoked worker, with its key and its record."""
    thief = stage.serve(stage.agent(stage.identity("thief", stage.root, "--serve", stage.case.name)))
    caller = stage.caller()
    stage.same("control: the worker serves", stage.call(caller), "done")
    policy = stage.policy(1, revoked="thief")
    stage.show(policy, caller)
    stage.check(
        "its record is refused", poll(SOON, lambda: code_of(caller.describe, stage.skill) == "unverified_skill")
    )
    error = raised(caller.call, stage.skill, timeout=3)
    stage.check("calls wait", error and error.code == "timeout" and "revokes acme/thief" in str(error), error)
    stage.same("nothing more is sealed to its key", len(caller.proxy.sent("SUBMIT")), 1)
    stage.show(policy, thief)
    stage.check("an SDK that is revoked stops", poll(SOON, lambda: "stopped" in thief.health.reason), thief.health)
    stage.same("and its calls fail", stage.call(thief), "key_revoked")


def honest_revocation(stage: PolicyStage) -> None:
    """The control with the node's own policy: the revoked worker has made the key and the record."""
    older = stage.honest("worker")
    thief = stage.serve(stage.agent(stage.identity("thief", stage.root, "--serve", stage.case.name)))
    worker = stage.serve(stage.agent(older))
    caller = stage.caller()
    key = config_of(worker).keys[-1].public_key
    job = caller.submit(stage.skill, "stored", delay=2)
    stage.command("revoke", "thief")
    stage.same("no call fails", {stage.call(caller) for _ in range(20)} | {job.result(SOON)}, {"done"})
    stage.check("the key is replaced", config_of(caller).keys[-1].public_key != key)
    stage.check("the record verifies", poll(SOON, lambda: not code_of(caller.describe, stage.skill)))
    stage.check("the revoked worker stops", poll(SOON, lambda: "stopped" in thief.health.reason), thief.health)
    stage.same("its calls fail", (stage.call(thief), thief.runs), ("key_revoked", []))


def honest_partner(stage: PolicyStage) -> None:
    """The control for partners: running agents follow each command."""
    tenant, _ = stage.case.new_tenant("globex")
    root = stage.new_root(tenant)
    worker = stage.worker()
    buyer = stage.agent(stage.identity("buyer", root))
    stage.same("a stranger is refused", stage.call(buyer), "forbidden")
    stage.command("admit", f"{tenant}/buyer", "--skill", stage.case.name, "--fingerprint", root.fingerprint)
    stage.command("trust", "acme", stage.root.fingerprint, root=root)
    stage.same(
        "a partner is served", (stage.call(buyer), [x.caller.is_verified for x in worker.runs]), ("done", [True])
    )
    newcomer = stage.agent(stage.identity("buyer", root))
    stage.check("a new process verifies the record", newcomer.describe(stage.skill).is_verified)
    stage.same("and is served", (stage.call(newcomer), stage.case.log.has("first use")), ("done", False))
    stage.command("untrust", "acme", root=root)
    stage.check("a former partner is refused", poll(SOON, lambda: stage.call(buyer) == "unverified_skill"))


def as_case(lie: Callable[[PolicyStage], None]) -> Callable[[Case], None]:
    return functools.wraps(lie)(lambda case: lie(PolicyStage(case)))


LIES = [false_policies, unlisted_caller, lost_policy, withheld_policy, newer_lease, revoked_endorsement]
POLICY_CASES = [as_case(one) for one in [*LIES, honest_revocation, honest_partner]]
