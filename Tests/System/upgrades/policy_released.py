#!/usr/bin/env python3
"""The credentials and agents of version 0.3.0 work beside new ones: at a node of that version, after its upgrade, and
under a policy, which can name them as callers and revoke them."""

# /// rows
# [policy-released]
# shows = "credentials and agents of 0.3.0, with and without a policy"
# needs = ["release 0.3.0"]
# seconds = 3600
# ///

import os
import pathlib
import sys

from harness.cluster_node import ClusterNode
from harness.credentials import Root
from harness.history import released
from harness.node import poll
from harness.package import SOON, package_variables, run_cases, use_package
from harness.workload import Workload, WorkloadError

ARGUMENTS = use_package(__doc__)
# The versions of an agent's SDK, and of the command that has made its credential.
KINDS = ["old-old", "old-new", "new-old", "new-new"]


def outcome(caller, skill, timeout=SOON):
    """Returns "verified", or the code of the call's error."""
    try:
        return "verified" if caller.do("call", skill, timeout=timeout)["caller"][2] else "unverified"
    except WorkloadError as error:
        return error.code


def mixed(case):
    old = released("0.3.0")
    node = case.enter_context(ClusterNode(old.programs, "n1"))
    node.create_tenant("acme")
    os.environ["XDG_CONFIG_HOME"] = node.home
    roots = {"old": Root(str(old.programs), node.home, node.admin, f"http://{node.http}")}
    roots["new"] = roots["old"].with_programs(ARGUMENTS.bin)
    variables = {"old": old.variables, "new": package_variables()}

    def start(kind, name, *options):
        sdk, maker = kind.split("-")
        return case.enter_context(Workload(variables[sdk], credential=roots[maker].create(name, *options)))

    def policy(*words):
        node.posthouse("policy", *words, "--root", str(roots["old"].file))

    def expect_all(what, agents):
        found = {f"{kind} calls {skill}": outcome(agent, skill) for kind, agent in agents.items() for skill in KINDS}
        case.same(f"all call all {what}", {pair: said for pair, said in found.items() if said != "verified"}, {})

    workers = {kind: start(kind, f"worker-{kind}", "--serve", kind) for kind in KINDS}
    callers = {kind: start(kind, f"caller-{kind}") for kind in KINDS}
    for kind, worker in workers.items():
        worker.do("serve", kind)
    expect_all("at a node of 0.3.0", callers)
    node.terminate()
    node.programs = pathlib.Path(ARGUMENTS.bin).resolve()
    node.start()
    expect_all("after the upgrade, without a policy", callers)
    policy("revoke", "nobody")
    expect_all("under a policy", callers)
    others = {kind: start(kind, f"other-{kind}") for kind in KINDS}
    expect_all("with credentials from after the policy", others)

    for skill in KINDS:
        policy("admit", "caller-*", "--skill", skill, "--only", "--yes")
    expect_all("as named callers", callers)
    found = {outcome(other, skill) for other in others.values() for skill in KINDS}
    case.same("no other agent may call", found, {"forbidden"})

    control = start("old-old", "caller-control")
    for kind, caller in callers.items():
        policy("revoke", f"caller-{kind}")
        case.same(f"{kind}: a revoked caller is refused", outcome(caller, kind), "key_revoked")
    expect_all("beside revoked callers", {"control": control})
    for kind, worker in workers.items():
        policy("revoke", f"worker-{kind}")
        has_stopped = poll(SOON, lambda: worker.do("state", kind) != "serving")  # noqa: B023
        said = outcome(control, kind, timeout=1)
        case.check(f"{kind}: a revoked worker serves no call", has_stopped and said == "timeout", said)


if __name__ == "__main__":
    sys.exit(run_cases("policy-released", ARGUMENTS, [mixed]))
