#!/usr/bin/env python3
"""Runs the commands of docs/agents/policy.md beside running agents, and then as a tenant over TLS."""

# /// rows
# [policy-commands]
# shows = "the commands of the page on the policy; a rotation under load"
# tier = "ci"
# pages = true
# seconds = 240
# ///

import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import sys
import tempfile
import threading

from harness.node import ROOT, Report, poll
from harness.package import use_package
from harness.secure_node import SecureNode
from harness.transcript import shell

PAGE = (ROOT / "docs/agents/policy.md").read_text()
SETUP = """
posthouse root create acme
posthouse root create globex
posthouse credential create shop --root acme.root --serve quote --serve refund --out shop.cred
posthouse credential create spare --root acme.root --serve refund --out spare.cred
posthouse credential create billing --root acme.root --out billing.cred
posthouse credential create ada --root acme.root --out ada.cred
posthouse credential create buyer --root globex.root --out buyer.cred
"""


def blocks(mark):
    return re.findall(rf"<!-- {mark} -->\n```\w+\n(.*?)^```$", PAGE, re.M | re.S)


def run(text):
    done = shell(text)
    assert done.returncode == 0, f"{text}\n{done.stderr}"
    return done.stdout.strip()


def outcome(agent, skill):
    from posthouse import PosthouseError

    try:
        return agent.call(skill, "", timeout=20)
    except PosthouseError as error:
        return error.code


def manual(report, agents):
    def becomes(name, skill, wanted):
        found = poll(20, lambda: outcome(agents[name], skill) == wanted)
        report.check(f"{name} gets {wanted} from {skill}", found, "" if found else outcome(agents[name], skill))

    only, partner, revoke, rotate = blocks("run: policy")
    becomes("ada", "refund", "ok")
    shown = re.search(r"```text\n(.*?)\n```", PAGE, re.S)[1]
    report.check("the explanation is that of the page", shown in run(only))
    becomes("ada", "refund", "forbidden")
    becomes("buyer", "acme/quote", "forbidden")
    mistaken = shell(
        'posthouse policy trust globex "$(posthouse root show acme.root -o name)" --root acme.root --dry-run'
    )
    report.check(
        "the owner's fingerprint for a partner gets a warning", "your own root" in mistaken.stdout + mistaken.stderr
    )
    run(partner)
    becomes("buyer", "acme/quote", "ok")
    becomes("ada", "quote", "ok")
    run(revoke)
    becomes("ada", "quote", "key_revoked")
    run("posthouse credential rotate ada.cred --root acme.root --new-key --out again.cred")

    job = agents["billing"].submit("quote", "", delay=10)
    begin, renew = rotate.splitlines()
    (activate,) = blocks("run: activate")
    run(begin)
    report.check("a generation that a worker lacks is not activated", "shop has not" in shell(activate).stderr)
    run(renew)
    report.check("it is activated after the worker's reload", poll(30, lambda: shell(activate).returncode == 0))
    report.check("a job of the earlier generation runs", job.result(wait=60) == "ok")
    run(renew + " --drop-earlier")
    fingerprint = run("posthouse credential show shop.cred -o name")
    report.check(
        "the worker drops that generation", poll(30, lambda: agents["shop"].credential.fingerprint == fingerprint)
    )
    becomes("buyer", "acme/quote", "ok")
    report.check("the other skill's worker still serves", agents["spare"].is_healthy)
    pathlib.Path("acme.toml").write_text(blocks("file: acme.toml")[0])
    run(blocks("run: apply")[0])
    becomes("buyer", "acme/quote", "forbidden")


def call_until(stop, agent):
    found = set()
    while not stop.is_set():
        found |= {outcome(agent, "quote"), outcome(agent, "refund")}
    return found


def as_tenant(report, node):
    access = f"--url {node.tls_url} --ca {node.authority} --tenant-key-file acme.key"
    with concurrent.futures.ThreadPoolExecutor(5) as pool:
        list(pool.map(run, [f"posthouse policy revoke gone-{n} --root acme.root {access}" for n in range(5)]))
    revoked = {entry["agent"] for entry in json.loads(run(f"posthouse policy show {access} -o json"))["revoked"]}
    report.check(
        "concurrent commands lose no revocation", revoked == {"ada", "eve", *(f"gone-{n}" for n in range(5))}, revoked
    )
    report.check(
        "a tenant can ask why", run(f"posthouse policy explain billing acme/quote {access} -o name") == "allowed"
    )
    report.check("a tenant can list its credentials", "billing" in run(f"posthouse credential ls {access}"))
    run(f"posthouse policy rotate refund --root acme.root {access}")
    alone = "POSTHOUSE_ADMIN_SOCKET=$PWD/none XDG_CONFIG_HOME=$PWD/other"
    done = shell(f"{alone} posthouse credential renew spare.cred --root acme.root --out spare.cred -o json")
    is_current = json.loads(done.stdout)["highest_generation"] > 1 and "not notified" not in done.stderr
    report.check("a renewal gets the policy with the credential's own key", is_current, done.stderr)


def main():
    a = use_package(__doc__)
    from posthouse import BlockingAgent

    report = Report("policy commands")
    with (
        tempfile.TemporaryDirectory() as home,
        SecureNode(a, pathlib.Path(home)) as node,
        contextlib.ExitStack() as stack,
    ):
        os.chdir(home)
        os.environ.update(
            PATH=f"{node.programs}:{os.environ['PATH']}",
            XDG_STATE_HOME=home,
            XDG_CONFIG_HOME=home,
            POSTHOUSE_ADMIN_SOCKET=node.admin,
        )
        for tenant in ("acme", "globex"):
            pathlib.Path(f"{tenant}.key").write_text(node.create_tenant(tenant))
        run(SETUP)
        for tenant in ("acme", "globex"):
            os.environ[f"{tenant.upper()}_ROOT"] = run(f"posthouse root show {tenant}.root -o name")
        agents = {
            path.stem: stack.enter_context(BlockingAgent(credential=path)) for path in pathlib.Path().glob("*.cred")
        }
        for worker in (agents["shop"], agents["spare"]):
            for skill in worker.credential.skills:
                worker.skill(skill, description="Answers.")(lambda call: "ok")
            worker.start()
        stop = threading.Event()
        load = stack.enter_context(concurrent.futures.ThreadPoolExecutor(1)).submit(call_until, stop, agents["billing"])
        try:
            manual(report, agents)
        finally:
            stop.set()
        report.check("no call of a listed agent has failed meanwhile", load.result() == {"ok"}, load.result())
        with BlockingAgent(credential=pathlib.Path("again.cred")) as again:
            report.check("the revoked agent's rotated credential works", outcome(again, "refund") == "ok")
        as_tenant(report, node)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
