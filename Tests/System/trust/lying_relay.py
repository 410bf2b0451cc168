#!/usr/bin/env python3
"""A proxy in front of a real node lies about who joins. In a channel that requires verified members each lie ends in a
named error or event, and the liar reads nothing. In an ordinary channel it shows as an unverified member.

--part calls     the lies about calls instead, which are in harness/lying_calls.py and harness/lying_questions.py;
                 with --backend wasm, on the module
--part policies  the lies about policies, which are in harness/lying_policies.py; likewise

No invitation's secret passes the proxy, and a stolen API key joins no verified channel."""

# /// rows
# [defaults]
# pages = true
# [lying-relay]
# shows = "a relay that swaps key packages and Welcomes is refused, or shows"
# tier = "ci"
# seconds = 180
# [lying-calls]
# shows = "no forged key, secret, caller or error, and no replay"
# args = "--part calls"
# tier = "ci"
# seconds = 240
# [lying-calls-wasm]
# shows = "no forged call counts on the module"
# args = "--part calls --backend wasm"
# needs = ["module"]
# seconds = 300
# [lying-policies]
# shows = "no forged, older or withheld policy counts"
# args = "--part policies"
# seconds = 240
# [lying-policies-wasm]
# shows = "no forged policy counts on the module"
# args = "--part policies --backend wasm"
# needs = ["module"]
# seconds = 300
# ///

import base64
import contextlib
import functools
import os
import re
import sys
import tempfile
from collections.abc import Callable
from typing import Any

from harness.api_proxy import Answer, ApiProxy, Request, Tap
from harness.certified import certified, new_root, verified
from harness.lying_calls import CALL_CASES
from harness.lying_policies import POLICY_CASES
from harness.lying_questions import QUESTION_CASES
from harness.node import base64_text, poll
from harness.package import SOON, Case, await_event, code_of, member, run_cases, use_package

JOIN, WELCOME = "/v1/channels/join", "/v1/channels/welcome"
PROOF = b"\xf0\xa3"


class Stage:
    """Alice's channel. She and the joiner reach the node only through the liar, whose own agents reach it directly."""

    def __init__(self, case: Case, is_required: bool) -> None:
        self.case, self.is_required = case, is_required
        self.proxy = case.enter_context(ApiProxy(case.relay.api_url))
        self.tap = case.enter_context(Tap(case.relay.endpoint))
        self.alice = self.honest("alice")
        self.room = self.alice.create_channel(case.room, SOON)
        if is_required:
            self.room.require_verified(SOON)
        # The directory of agents is shared by all cases.
        self.name = f"bob-{case.name}"
        self.bob = self.honest(self.name)
        self.secrets: list[str] = []
        self.welcomes: list[bytes] = []
        self.be_honest()

    def honest(self, name: str) -> Any:  # noqa: ANN401
        return self.case.client(name, api_url=self.proxy.url, endpoint=self.tap.url, nearest=False)

    def impostor(self, name: str) -> Any:  # noqa: ANN401
        """An agent of the relay's operator, who can make a key of any tenant."""
        return self.case.client(f"false-{name}", identity=name)

    def be_honest(self) -> None:
        def record(request: Request) -> Answer:
            if "welcome" in request.body:
                self.welcomes.append(base64.b64decode(request.body["welcome"]))
            return self.proxy.forward(request)

        self.proxy.be_honest()
        self.proxy.on("POST", WELCOME, record)

    def invite(self) -> Any:  # noqa: ANN401
        invitation = self.room.invite_verified(timeout=SOON)
        self.secrets.append(invitation.secret)
        return invitation

    def join(self, seconds: float = SOON) -> str:
        """Bob joins with a new invitation. Returns the code of his error."""
        return code_of(self.bob.join_with_token, self.case.room, self.invite(), seconds)

    def change_package(self, change: Callable[[bytes], bytes]) -> None:
        def rule(request: Request) -> Answer:
            request.body["key_package"] = base64_text(change(base64.b64decode(request.body["key_package"])))
            return self.proxy.forward(request)

        self.proxy.on("POST", JOIN, rule)

    def check(self, what: str, condition: object, detail: object = "") -> None:
        self.case.check(f"{self.case.name}: {what}", condition, detail)

    def same(self, what: str, found: object, wanted: object) -> None:
        self.case.same(f"{self.case.name}: {what}", found, wanted)

    def expect_refused(self, code: str, wanted: str = "forbidden") -> None:
        self.same("the joiner is told", code, wanted)
        self.check("the admin gets the event", await_event(self.room, "refused"), self.room.member_events())
        self.same("nobody is added, and no Welcome is made", (self.room.members(), self.welcomes), (["alice"], []))

    def expect_unverified(self, label: str, agent: Any) -> None:  # noqa: ANN401
        event = await_event(self.room, "joined", label)
        found = event and (event.member.is_verified, event.member.fingerprint)
        self.same(
            "the new member is unverified, and its fingerprint shows whose it is", found, (False, agent.fingerprint)
        )

    def expect_recovery(self) -> None:
        self.be_honest()
        self.same("once the relay is honest, the joiner gets in", self.join(), "")
        seat = self.bob.open_channel(self.case.room)
        self.room.send(b"for bob", SOON)
        found = seat.receive(SOON)
        self.check("and reads a verified sender", found == b"for bob" and found.member.is_verified, found)
        self.same("as a verified member", [one.is_verified for one in self.room.roster()], [True, True])

    def expect_secrets_kept(self) -> None:
        """Looks for each secret as text, and for its key: raw, in hexadecimal, and within base64."""
        passed = [bytes(one) for one in self.proxy.seen + self.tap.seen]
        for text in re.findall(rb"[A-Za-z0-9+/]{40,}={0,2}", b" ".join(passed)):
            with contextlib.suppress(ValueError):
                passed.append(base64.b64decode(text))
        middles = [secret[-48:-16] for secret in self.secrets]
        forms = [form for middle in middles for form in (middle.encode(), bytes.fromhex(middle))]
        leaks = [form for form in forms if any(form in one for one in passed)]
        self.check("no secret has passed the relay", forms and self.proxy.seen and self.tap.seen and not leaks, leaks)


class CertifiedStage(Stage):
    """Alice and the joiner have credentials, and use plain invitations. The relay's agents have a root of its own."""

    def __init__(self, case: Case, is_required: bool) -> None:
        self.root = new_root(case)
        super().__init__(case, is_required)

    def honest(self, name: str) -> Any:  # noqa: ANN401
        route = {"api_url": self.proxy.url, "endpoint": self.tap.url, "nearest": False}
        return certified(self.case, self.root.create(name), name, **route)

    def impostor(self, name: str) -> Any:  # noqa: ANN401
        return certified(self.case, new_root(self.case).create(name), name, replica=2)

    def invite(self) -> str:
        token = self.room.invite(timeout=SOON)
        if self.is_required:
            self.secrets.append(token)
        return token

    def expect_secrets_kept(self) -> None:
        if self.secrets:
            super().expect_secrets_kept()


def no_lie(stage: Stage) -> None:
    stage.expect_recovery()


def swapped_package(stage: Stage) -> None:
    """The relay replaces the joiner's key package."""
    impostor = stage.impostor(stage.name)
    package = impostor.generate_key_package()
    stage.change_package(lambda _: package)
    code = stage.join()
    if stage.is_required:
        stage.expect_refused(code)
        stage.expect_recovery()
    else:
        stage.same("the joiner cannot open the Welcome", code, "mls")
        stage.expect_unverified(stage.name, impostor)


def own_member(stage: Stage) -> None:
    """The relay knows each invitation's token."""
    mallory = stage.impostor("mallory")
    code = code_of(mallory.join_with_token, stage.case.room, stage.invite().token, SOON)
    if stage.is_required:
        stage.expect_refused(code)
        stage.expect_recovery()
        return
    stage.expect_unverified("mallory", mallory)
    stage.same("it is no admin", member(stage.room, "mallory").role, "member")
    mallory.open_channel(stage.case.room).send(b"believe me", SOON)
    stage.same("its messages are unverified", stage.room.receive(SOON).member.is_verified, False)


def own_secret(stage: Stage) -> None:
    """The relay's member proves a secret that the relay has made."""
    mallory = stage.impostor("mallory")
    secret = mallory.create_channel(f"{stage.case.room}-false", SOON).invite_verified(timeout=SOON).secret
    code = code_of(mallory.join_with_token, stage.case.room, stage.invite().token, SOON, secret=secret)
    if stage.is_required:
        stage.expect_refused(code)
    else:
        stage.expect_unverified("mallory", mallory)


def hidden_invite(stage: Stage) -> None:
    """The relay's member comes with an invitation that no admin has made."""
    body = {"channel": stage.case.room, "max_uses": 1, "ttl_seconds": 600}
    stage.invite()
    _, made = stage.proxy.forward(Request("POST", "/v1/channels/invites", f"Bearer {stage.case.relay.api_key}", body))
    mallory = stage.impostor("mallory")
    code = code_of(mallory.join_with_token, stage.case.room, made["token"], SOON)
    if stage.is_required:
        stage.expect_refused(code)
    else:
        stage.expect_unverified("mallory", mallory)


def false_group(stage: Stage, founder: str, credential: str | None = None) -> tuple[Any, Any]:
    """The relay will answer the joiner with a group of its own, which marks everybody as verified. Returns its founder
    and that one's channel."""
    from posthouse import SkytaleClient
    from posthouse.testing import Relay

    elsewhere = stage.case.enter_context(Relay())
    impostor = SkytaleClient(**elsewhere.agent(founder), requires_verified=True, credential=credential)
    stage.case.enter_context(impostor)
    false_room = impostor.create_channel(stage.case.room, SOON)

    def intercept(request: Request) -> Answer:
        package = base64.b64decode(request.body["key_package"])
        welcome = false_room.add_member(package, SOON, fingerprint=stage.bob.fingerprint)
        done = {"request_id": "false", "status": "completed", "welcome": base64_text(welcome)}
        stage.proxy.on("GET", WELCOME, lambda _: (200, done))
        return 201, {"request_id": "false", "status": "pending"}

    stage.proxy.on("POST", JOIN, intercept)
    return impostor, false_room


def swapped_welcome(stage: Stage) -> None:
    """The relay welcomes the joiner into a false group."""
    impostor, _ = false_group(stage, "alice")
    code = stage.join()
    if stage.is_required:
        stage.same("the joiner refuses it", (code, stage.bob.channels()), ("unverified_welcome", []))
        stage.expect_recovery()
        return
    seat = stage.bob.open_channel(stage.case.room)
    founder = member(seat, "alice")
    stage.same("its founder is unverified", (founder.is_verified, founder.fingerprint), (False, impostor.fingerprint))


def borrowed_key(stage: Stage) -> None:
    """The relay's group has the true alice in it, by a key package that she has published."""
    _, false_room = false_group(stage, "mallory")
    false_room.add_member(stage.alice.generate_key_package(), SOON, fingerprint=stage.alice.fingerprint)
    stage.bob.trust("alice", "acme", stage.alice.fingerprint)
    code = stage.join()
    if stage.is_required:
        stage.same("the joiner refuses it", code, "unverified_welcome")
        return
    seat = stage.bob.open_channel(stage.case.room)
    code_of(seat.verify_member, "alice", stage.alice.fingerprint, 1)
    stage.same("her fingerprint does not verify the relay's member", member(seat, "mallory").is_verified, False)


def borrowed_admin(stage: Stage) -> None:
    """Alice is an admin in a group of the relay, and does not believe its marks. She adds bob, who trusts her."""
    stage.invite()
    name = f"{stage.case.room}-false"
    false_room = stage.impostor("mallory").create_channel(name, SOON)
    if stage.is_required:
        false_room.require_verified(SOON)
    welcome = false_room.add_member(stage.alice.generate_key_package(), SOON, fingerprint=stage.alice.fingerprint)
    hers, package = stage.alice.join_channel(name, welcome, SOON), stage.bob.generate_key_package()
    stage.bob.trust("alice", "acme", stage.alice.fingerprint)
    if stage.is_required:
        code = code_of(hers.add_member, package, SOON, fingerprint=stage.bob.fingerprint)
        stage.same("she cannot vouch there", code, "unverified_member")
        return
    his = stage.bob.join_channel(name, hers.add_member(package, SOON), SOON)
    found = [member(his, label).is_verified for label in ("alice", "mallory")]
    stage.same("her Welcome verifies her, and not the relay's member", found, [True, False])


def swapped_entry(stage: Stage) -> None:
    """The directory gives another key for an agent that alice has added before."""
    stage.invite()
    stage.bob.offer_key_packages()
    stage.alice.create_channel(f"{stage.case.room}-first", SOON).add_agent(stage.name, timeout=SOON)
    impostor = stage.impostor(stage.name)

    def swap(request: Request) -> Answer:
        status, answer = stage.proxy.forward(request)
        return status, {**answer, "key_package": base64_text(impostor.generate_key_package())}

    stage.proxy.on("POST", f"/v1/agents/{stage.name}/key-packages/take", swap)
    code = code_of(stage.room.add_agent, stage.name, timeout=SOON, fingerprint=stage.bob.fingerprint)
    stage.check("with the true fingerprint the key is refused", code in ("key_changed", "unverified_member"), code)
    code = code_of(stage.room.add_agent, stage.name, timeout=SOON)
    if not stage.is_required:
        stage.expect_unverified(stage.name, impostor)
        stage.check("with an event", await_event(stage.room, "key_changed", stage.name), stage.room.member_events())
        return
    stage.same("without it, too", (code, stage.room.members()), ("key_changed", ["alice"]))
    stage.same("the relay finds no Welcome", code_of(impostor.join_added, stage.case.room, SOON), "not_found")
    stage.be_honest()
    stage.room.add_agent(stage.name, timeout=SOON, fingerprint=stage.bob.fingerprint)
    stage.check("the true key gets in", member(stage.room, stage.name).is_verified)


def stripped_proof(stage: Stage) -> None:
    """The relay puts a genuine key package of the joiner, which has no proof, in the place of the request's."""
    plain = stage.bob.generate_key_package()
    stage.change_package(lambda _: plain)
    code = stage.join()
    if stage.is_required:
        stage.expect_refused(code)
        stage.expect_recovery()
        return
    stage.expect_unverified(stage.name, stage.bob)
    stage.same(
        "nor is the founder verified for it", member(stage.bob.open(stage.case.room), "alice").is_verified, False
    )


def cut_proof(stage: Stage) -> None:
    """The relay cuts the proof out of the key package, which breaks its signature."""

    def cut(package: bytes) -> bytes:
        # The end of a key package: the length of its extensions, the proof's type, length and 48 bytes; the signature.
        assert package[-118:-115] == b"\x33" + PROOF, package[-120:].hex()
        return package[:-118] + b"\x00" + package[-66:]

    stage.change_package(cut)
    if stage.is_required:
        stage.expect_refused(stage.join())
        return
    stage.same("the joiner is not admitted", stage.join(2), "join_timeout")
    warning = f"cannot add {stage.name} to {stage.case.room}"
    stage.check("the admin logs why", poll(SOON, lambda: stage.case.log.has(warning)))
    stage.same("nobody is added", stage.room.members(), ["alice"])


def replayed_request(stage: Stage) -> None:
    """The relay posts the request of a removed member again, while its invitation has uses left."""
    requests = []

    def record(request: Request) -> Answer:
        requests.append(request)
        return stage.proxy.forward(request)

    stage.proxy.on("POST", JOIN, record)
    invitation = stage.room.invite_verified(role="member", max_uses=3, timeout=SOON)
    stage.secrets.append(invitation.secret)
    stage.bob.join_with_token(stage.case.room, invitation, SOON)
    stage.room.remove_member(stage.name, SOON)
    stage.alice.close()
    room = stage.honest("alice").open(stage.case.room)
    stage.proxy.forward(requests[0])
    stage.check("the admin refuses it, after a restart too", await_event(room, "refused"), room.member_events())
    stage.same("the member stays out", room.members(), ["alice"])


def false_root(stage: CertifiedStage) -> None:
    """The relay has learnt a whole token, and certifies a member of its own."""
    mallory = stage.impostor("mallory")
    code = code_of(mallory.join_with_token, stage.case.room, stage.invite(), SOON)
    if stage.is_required:
        stage.expect_refused(code)
        stage.expect_recovery()
    else:
        stage.expect_unverified("mallory", mallory)


def certified_accomplice(stage: CertifiedStage) -> None:
    """The relay gives its part of a token to an agent with a genuine credential."""
    token = stage.invite().partition(".")[0]
    code = code_of(stage.honest("mallory").join_with_token, stage.case.room, token, SOON)
    if stage.is_required:
        stage.expect_refused(code)
    else:
        stage.same("it joins under its true name", verified(stage.room), ["alice", "mallory"])


def certified_package(stage: CertifiedStage) -> None:
    """The relay puts a published key package of another certified agent in the place of the joiner's."""
    package = stage.honest("carol").generate_key_package()
    stage.change_package(lambda _: package)
    stage.expect_refused(stage.join())
    stage.expect_recovery()


def certified_entry(stage: CertifiedStage) -> None:
    """At its first use, the directory gives the key package of another certified agent, and then of an impostor."""
    impostor = stage.impostor(stage.name)
    packages = [base64_text(one.generate_key_package()) for one in (impostor, stage.honest("carol"))]
    stage.proxy.on("POST", "/v1/agents/", lambda _: (200, {"key_package": packages.pop()}))
    stage.same("another name is refused", code_of(stage.room.add_agent, stage.name, timeout=SOON), "mls")
    code = code_of(stage.room.add_agent, stage.name, timeout=SOON)
    if stage.is_required:
        stage.same("and another root", (code, stage.room.members()), ("unverified_member", ["alice"]))
    else:
        stage.expect_unverified(stage.name, impostor)


def certified_welcome(stage: CertifiedStage) -> None:
    """The relay answers with the group of an agent that has a genuine credential."""
    false_group(stage, "mallory", stage.root.create("mallory", "--no-key"))
    code = stage.join()
    if stage.is_required:
        stage.same("the joiner refuses it", (code, stage.bob.channels()), ("unverified_welcome", []))
    else:
        stage.same("the joiner sees whose it is", verified(stage.bob.open(stage.case.room)), ["mallory", stage.name])


def false_root_welcome(stage: CertifiedStage) -> None:
    """The relay answers with the group of a key that it has certified under its own root."""
    false_group(stage, "alice", new_root(stage.case).create("alice", "--no-key"))
    code = stage.join()
    if stage.is_required:
        stage.same("the joiner refuses it", code, "unverified_welcome")
    else:
        stage.same("its founder is unverified", verified(stage.bob.open(stage.case.room)), [stage.name])


def as_case(lie: Callable[[Any], None], is_required: bool) -> Callable[[Case], None]:
    @functools.wraps(lie)
    def run(case: Case) -> None:
        stage = (CertifiedStage if lie in ABOUT_CREDENTIALS else Stage)(case, is_required)
        lie(stage)
        stage.expect_secrets_kept()

    run.__name__ += "_required" if is_required else "_ordinary"
    return run


ABOUT_CREDENTIALS = [false_root, false_root_welcome, certified_accomplice, certified_package, certified_entry]
ABOUT_CREDENTIALS += [certified_welcome]
LIES = [no_lie, swapped_package, own_member, own_secret, hidden_invite, swapped_welcome, swapped_entry]
LIES += [borrowed_key, borrowed_admin, stripped_proof, cut_proof, replayed_request, *ABOUT_CREDENTIALS]

if __name__ == "__main__":
    cases = [as_case(lie, is_required) for lie in LIES for is_required in (True, False)]
    a = use_package(__doc__, part="channels")
    parts = {"channels": cases, "calls": CALL_CASES + QUESTION_CASES, "policies": POLICY_CASES}
    with tempfile.TemporaryDirectory() as folder:
        # The command remembers each root's last policy there.
        os.environ["XDG_CONFIG_HOME"] = folder
        # The cases about policies read the log, which all cases share.
        sys.exit(run_cases("a relay that lies", a, parts[a.part], lanes=1 if a.part == "policies" else 3))
