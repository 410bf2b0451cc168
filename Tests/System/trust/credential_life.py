#!/usr/bin/env python3
"""The life of credentials on one node: a served skill moves to them, rotation, other tenants here and at a peer,
withdrawal, expiry, an issuer's token, and a dead letter.

With --version 0.2.0, the agents that have plain API keys in the move are of that release.

The moved skill keeps its stored calls, pins and idempotency keys, and one fingerprint makes another tenant trusted."""

# /// rows
# [credential-life]
# shows = "moving to credentials, rotation, other tenants, withdrawal"
# seconds = 240
# [credential-versions]
# shows = "a skill that agents of 0.2.0 serve and call moves to credentials"
# args = "--version 0.2.0 --only move"
# area = "upgrades"
# needs = ["release 0.2.0"]
# seconds = 240
# ///

import json
import sys
import threading
import uuid

from harness.credentials import Root
from harness.history import released
from harness.issuer import AUDIENCE, Issuer
from harness.node import Node, poll
from harness.package import SOON, code_of, package_variables, raised, run_cases, use_package
from harness.workload import Workload, clock_ahead

ARGUMENTS = use_package(__doc__, version="")

from posthouse import BlockingAgent, Retry  # noqa: E402

SKILL = "acme/who"


class Site(Node):
    """A node with the tenant acme and its root."""

    def __init__(self, case, *extra):
        super().__init__(ARGUMENTS.bin, extra=["--registry", "127.0.0.1:0", *extra])
        case.enter_context(self)
        self.case = case
        self.url = f"http://{self.http}"
        self.key = self.create_tenant("acme")
        self.root = self.new_root("acme")

    def new_root(self, tenant):
        return Root(ARGUMENTS.bin, self.home, self.admin, self.url, tenant)

    def agent(self, credential, **settings):
        return self.case.enter_context(BlockingAgent(credential=credential, **settings))

    def worker(self, credential, handler=None, settings=None, **terms):
        agent = self.agent(credential, **settings or {})
        agent.skill("who", **terms)(handler or who)
        agent.start()
        return agent

    def plain(self, name):
        """An agent with an API key and a lasting directory."""
        variables = package_variables() | (released(ARGUMENTS.version).variables if ARGUMENTS.version else {})
        settings = {"name": name, "url": self.url, "api_key": self.key, "data_dir": f"{self.home}/{name}"}
        return self.case.enter_context(Workload(variables, **settings))

    def workload(self, credential, **settings):
        return self.case.enter_context(Workload(package_variables() | {"POSTHOUSE_CREDENTIAL": credential}, **settings))


def who(call):
    return f"{call.caller.name} of {call.caller.tenant}" + ("" if call.caller.is_verified else ", unverified")


def outcome(agent, skill=SKILL, **options):
    """The result of a call, or the code of its error."""
    try:
        return agent.call(skill, timeout=SOON, **options)
    except Exception as error:
        return getattr(error, "code", repr(error))


def move(case):
    site = Site(case)
    root = site.root
    old_worker, shop, auditor = map(site.plain, ("worker", "shop", "auditor"))
    fingerprint = old_worker.do("serve", "who")
    # The shop pins on first use.
    auditor.do("trust_skill", SKILL, fingerprint)
    paid = shop.do("call", SKILL, "paid", key="paid")
    serving = root.create("worker", "--serve", "who", "--import-secret-file", root.save(old_worker.do("skill_secret")))
    calling = root.create("shop", "--import-secret-file", root.save(shop.do("skill_secret")))
    old_worker.stop()
    shop.do("submit", SKILL, "stored", key="stored")

    worker = site.workload(serving)
    case.same("the skill keeps its fingerprint", worker.do("serve", "who"), fingerprint)
    stored = shop.do("call", SKILL, "not sent again", key="stored")
    case.same("a call from before the move is answered", stored["input"], "stored")
    case.same("a caller's pin holds", auditor.do("call", SKILL, "pinned")["caller"], ["auditor", "acme", False])
    worker.stop()
    shop.do("submit", SKILL, "rolled back", key="rolled back")
    old_worker = site.plain("worker")
    old_worker.do("serve", "who")
    case.same("the move can be rolled back", shop.do("call", SKILL, key="rolled back")["input"], "rolled back")
    worker = site.workload(serving)
    worker.do("serve", "who")

    def both_have_served():
        for future in [shop.begin("call", SKILL, "mixed") for _ in range(8)]:
            future.result(SOON)
        return all(any(run["input"] == "mixed" for run in one.runs) for one in (old_worker, worker))

    case.check("replicas with and without a credential serve together", poll(SOON, both_have_served))
    old_worker.stop()
    first = site.workload(calling).do("call", SKILL, key="rolling")
    case.same("a caller that has not moved finds a moved replica's key", shop.do("call", SKILL, key="rolling"), first)
    shop.stop()
    for where, settings in [("in its directory", {"data_dir": f"{site.home}/shop"}), ("without one", {})]:
        shop = site.workload(calling, **settings)
        found = [shop.do("call", SKILL, key, key=key) for key in ("paid", "stored")]
        case.same(f"the moved caller's keys have their first results, {where}", found, [paid, stored])
        case.same("and it is verified", shop.do("call", SKILL)["caller"], ["shop", "acme", True])

    worker.stop()
    serving = root.renew(serving, "--verified-only")
    worker = site.workload(serving)
    worker.do("serve", "who")
    found = [code_of(one.do, "call", SKILL) for one in (shop, auditor)]
    case.same("--verified-only refuses the caller that has not moved", found, ["", "unverified_caller"])
    worker.stop()
    shop.do("submit", SKILL, "late", key="late")
    case.same("a rotation keeps the fingerprint", site.workload(root.rotate(serving)).do("serve", "who"), fingerprint)
    shop = site.workload(root.rotate(calling))
    found = [shop.do("call", SKILL, "paid", key="paid"), shop.do("result", SKILL, "late")["input"]]
    case.same("and the keys and the stored calls", found, [paid, "late"])


def defaults(case):
    site = Site(case)
    serving = site.root.create("worker", "--serve", "who")
    shop = site.agent(site.root.create("shop"))
    plain = site.agent(None, name="shop", url=site.url, api_key=site.key, data_dir=f"{site.home}/plain")
    worker = site.worker(serving)
    case.same(
        "only a verified caller is served", [outcome(shop), outcome(plain)], ["shop of acme", "unverified_caller"]
    )
    worker.close()
    site.worker(serving, requires_verified=False)
    case.same("unless the skill allows others", outcome(plain), "shop of acme, unverified")
    leftover = site.agent(site.root.create("shop"), skill_secret="z" * 40)
    shop.call(SKILL, key="k")
    case.same("a leftover skill secret changes no key", leftover.handle(SKILL, "k").status().state, "succeeded")
    case.same("a skill outside the certificate", code_of(site.worker, site.root.create("idler")), "bad_credential")
    plain.skill("legacy")(lambda _: "served")
    plain.start()
    case.same("a skill without a credential is not called", outcome(shop, "legacy"), "unverified_skill")
    shop.trust_skill("acme/legacy", plain.fingerprints["acme/legacy"])
    case.same("until its fingerprint is trusted", outcome(shop, "legacy"), "served")


def rotation(case):
    site = Site(case)
    root = site.root
    serving = root.create("worker", "--serve", "who")
    calling = root.create("shop")
    running = threading.Event()
    released = threading.Event()

    def slow(_):
        running.set()
        released.wait(3 * SOON)
        return "old"

    old_worker = site.worker(serving, slow)
    case.callback(released.set)
    old_shop = site.agent(calling)
    job = old_shop.submit(SKILL, key="running")
    running.wait(SOON)
    rotated = root.rotate(serving)
    worker = site.worker(rotated, lambda _: "new")
    is_refused = poll(SOON, lambda: old_worker.health.skills["who"].state == "refused")
    case.check("the older worker says that it is outdated", is_refused, old_worker.health)
    case.same("the newer one takes all calls", {outcome(old_shop) for _ in range(6)}, {"new"})
    released.set()
    case.same("the older one finishes its call", job.result(SOON), "old")
    case.same("another older one does not start", code_of(site.worker, serving), "credential_outdated")
    shop = site.agent(root.rotate(calling))
    case.same("a newer caller reads an older one's result", outcome(shop, key="running"), "old")
    found = [outcome(one, key="newer") for one in (shop, old_shop)]
    case.same("but not the other way round", found, ["new", "credential_outdated"])
    worker.close()
    last = site.worker(root.renew(rotated, "--drop-earlier"))
    case.same(
        "--drop-earlier keeps the skill", (last.fingerprints, outcome(shop)), (worker.fingerprints, "shop of acme")
    )


def expect_trust_by_root(case, host, away, their_root, guest, skill, home):
    """The tenant with `their_root` is `guest` at the host, and knows the host's tenant as `home`.

    Returns the last worker."""
    serving = host.root.create("worker", "--serve", "who")
    worker = host.worker(serving, callers="*")
    calling = their_root.create("bob")
    bob = away.agent(their_root.renew(calling, "--trust", f"{home}={host.root.fingerprint}"))
    case.same(f"{guest}: a caller under an unknown root is refused", outcome(bob, skill), "unverified_caller")
    worker.trust_tenant(guest, their_root.fingerprint)
    case.same(f"{guest}: one fingerprint on each side is enough", outcome(bob, skill), f"bob of {guest}")
    carol = away.agent(their_root.create("carol"))
    case.same(f"{guest}: it covers the tenant's other agents", outcome(carol, skill), f"carol of {guest}")
    is_logged = poll(SOON, lambda: case.log.has(host.root.fingerprint, level=0))
    case.check(f"{guest}: a root that is pinned on first use is logged", is_logged)
    misled = away.agent(calling, trusted_roots={home: their_root.fingerprint})
    case.same(f"{guest}: a skill under another root is refused", outcome(misled, skill), "unverified_skill")
    worker.close()
    rotated = host.root.rotate(serving, "--trust", f"{guest}={their_root.fingerprint}")
    worker = host.worker(rotated, callers="*")
    found = [outcome(one, skill) for one in (bob, carol)]
    case.same(f"{guest}: trust and pin outlast a rotation", found, [f"bob of {guest}", f"carol of {guest}"])
    worker.distrust(their_root.fingerprint)
    case.same(f"{guest}: the worker withdraws its trust", outcome(bob, skill), "unverified_caller")
    for one in (bob, carol):
        one.distrust(host.root.fingerprint)
    case.same(f"{guest}: so do the callers", [outcome(one, skill) for one in (bob, carol)], ["unverified_skill"] * 2)
    return worker


def other_tenant(case):
    site = Site(case)
    site.create_tenant("globex")
    expect_trust_by_root(case, site, site, site.new_root("globex"), "globex", SKILL, "acme")


def peer_tenant(case):
    """Both clusters have a tenant acme, each with a root of its own."""
    host = Site(case)
    away = Site(case)
    host_card = host.posthouse("federation", "card", "host.example").stdout
    host.posthouse("federation", "add", away.posthouse("federation", "card", "away.example").stdout)
    away.posthouse("federation", "add", host_card)
    host.posthouse("federation", "export", SKILL, "away.example")
    skill = f"{SKILL}@host.example"
    away.create_tenant("globex")
    globex = away.new_root("globex")
    worker = expect_trust_by_root(case, host, away, globex, "globex@away.example", skill, "acme@host.example")
    namesake = away.agent(away.root.create("al"))
    case.same("a tenant of the same name is not pinned on first use", outcome(namesake, skill), "unverified_skill")
    namesake.trust_tenant("acme@host.example", host.root.fingerprint)
    case.same("nor is its caller taken for one of the worker's tenant", outcome(namesake, skill), "unverified_caller")
    worker.trust_tenant("acme@away.example", away.root.fingerprint)
    case.same("the fingerprints connect the two", outcome(namesake, skill), "al of acme@away.example")
    case.same("the long name works at home", outcome(host.agent(host.root.create("al")), skill), "al of acme")


def withdrawal(case):
    site = Site(case)
    root = site.root
    serving = root.create("worker", "--serve", "who")
    stolen = root.create("shop")
    fingerprint = root.show(stolen)["fingerprint"]
    thief = site.agent(stolen)
    shop = site.agent(root.renew(stolen))
    lasting = {"data_dir": f"{site.home}/worker"}
    worker = site.worker(serving, settings=lasting)
    case.same("a renewal leaves the old credential valid", outcome(thief), "shop of acme")
    worker.distrust(fingerprint)
    wanted = ["unverified_caller", "shop of acme"]
    case.same("distrust ends it, and not its successor", [outcome(thief), outcome(shop)], wanted)
    for how, credential, settings in [
        ("by the directory", serving, lasting),
        ("by an argument", serving, {"distrusted": [fingerprint]}),
        ("by the credential", root.renew(serving, "--distrust", fingerprint), {}),
    ]:
        worker.close()
        worker = site.worker(credential, settings=settings)
        case.same(f"the next worker distrusts it {how}", [outcome(thief), outcome(shop)], wanted)


def withdrawn_worker(case):
    site = Site(case)
    stolen = site.root.create("worker", "--serve", "who")
    site.worker(stolen, lambda _: "thief")
    shop = site.agent(site.root.create("shop"))
    case.same("a stolen credential serves", outcome(shop), "thief")
    shop.distrust(site.root.show(stolen)["fingerprint"])
    case.same("until the caller distrusts it", outcome(shop), "unverified_skill")
    site.worker(site.root.rotate(stolen))
    case.same("after a rotation the thief gets no call", {outcome(shop) for _ in range(6)}, {"shop of acme"})


def expiry(case):
    site = Site(case)
    serving = site.root.create("worker", "--serve", "who")
    calling = site.root.create("shop", "--expires", "1h")
    site.worker(serving).close()
    site.agent(calling).submit(SKILL, key="stored", timeout=86_400)

    def two_hours_later(credential):
        return case.enter_context(Workload(package_variables() | clock_ahead(7200), credential=credential))

    two_hours_later(serving).do("serve", "who")
    error = raised(two_hours_later(calling).do, "call", SKILL)
    case.check("an expired credential names its remedy", "expired" in str(error) and "renew" in str(error), error)
    result = two_hours_later(site.root.renew(calling, "--expires", "1d")).do("result", SKILL, "stored")
    case.same("a call that it has stored in time is still verified", result["caller"], ["shop", "acme", True])


def issuer_token(case):
    issuer = case.enter_context(Issuer())
    site = Site(case, "--issuer-allow", issuer.url)
    site.posthouse("issuer", "add", "acme", issuer.url, "--audience", AUDIENCE, "--claim", "team=red")

    def credential(name, *options, **claims):
        return site.root.create(name, "--token-file", site.root.save(issuer.token(name, **claims)), *options)

    site.workload(credential("worker", "--serve", "who")).do("serve", "who")
    first = site.workload(credential("shop")).do("call", SKILL, key="k")
    case.same("credentials sign in with tokens, and are verified", first["caller"], ["shop", "acme", True])
    variables = {"POSTHOUSE_TOKEN_FILE": site.root.save(issuer.token("shop"))}
    keyless = Workload(package_variables() | variables, credential=site.root.create("shop", "--no-key"))
    found = case.enter_context(keyless).do("call", SKILL, key="k")
    case.same("a replica with POSTHOUSE_TOKEN_FILE has the same idempotency keys", found, first)
    error = raised(lambda: site.agent(credential("shop", team="blue")).call(SKILL, timeout=SOON))
    case.check("a credential does not make up for a refused token", "claim team" in str(error), error)


def dead_letter(case):
    site = Site(case)
    serving = site.root.create("worker", "--serve", "who")
    repaired = threading.Event()

    def handler(call):
        if not repaired.is_set():
            raise Retry(0.01)
        return [who(call), call.attempt]

    worker = site.worker(serving, handler, attempts=2)
    shop = site.agent(site.root.create("shop"))
    for where, is_replaced in [("in the process that has failed it", False), ("after a rotation", True)]:
        key = uuid.uuid4().hex
        repaired.clear()
        case.same("a call becomes a dead letter", outcome(shop, key=key), "dead_letter")
        repaired.set()
        if is_replaced:
            worker.close()
            site.worker(site.root.rotate(serving), handler, attempts=2)
        retried = json.loads(site.posthouse("queue", "retry", SKILL, "-o", "json").stdout)["calls"]
        found = (retried, shop.handle(SKILL, key).result(SOON))
        case.same(f"queue retry runs it {where}", found, (1, ["shop of acme", 3]))


CASES = [move, defaults, rotation, other_tenant, peer_tenant, withdrawal, withdrawn_worker]
CASES += [expiry, issuer_token, dead_letter]

if __name__ == "__main__":
    sys.exit(run_cases("credential-life", ARGUMENTS, CASES, lanes=2))
