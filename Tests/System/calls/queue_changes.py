#!/usr/bin/env python3
"""`posthouse queue pause`, `resume`, `retry` and `purge`: each filter, a canary, a restart, and who may use them."""

# /// rows
# [queue-changes]
# shows = "queue pause, retry and purge: filters, a canary, a restart, rights"
# tier = "ci"
# seconds = 180
# ///

import contextlib
import datetime
import json
import logging
import os
import shlex
import sys

from harness.lazy_package import posthouse
from harness.node import Report, arguments, poll
from harness.queue_operator import CANARY, NOT_FOUND, QUEUE, REFUSED, Scene, Viewer, as_tenant


def finish(*jobs):
    for job in jobs:
        with contextlib.suppress(posthouse.CallError):
            job.result(30)
    return jobs


def filters(s):
    early = finish(s.shop.submit("work", "error"), s.shop.submit("work", "dead"))
    desk = s.agent(s.root.create("desk"))
    between = datetime.datetime.now(datetime.UTC).isoformat()
    s.operator.json("pause", QUEUE)
    desk.submit("work", "late", timeout=1)
    poll(20, lambda: s.count("--state", "expired"))
    s.operator.json("resume", QUEUE)
    finish(desk.submit("work", "error"), desk.submit("work", 7))
    for words, wanted in {
        "": 1,
        "--failed": 5,
        "--state errored": 2,
        "--state refused,expired": 2,
        "--waiting": 0,
        f"--failed --since {between}": 3,
        f"--failed --until {between}": 2,
        "--failed --since 10m": 5,
        "--failed --until 10m": 0,
        "--failed --caller acme": 5,
        "--failed --caller acme/desk": 3,
        "--failed --caller globex": 0,
        "--failed --worker-version 1.0": 4,
        "--failed --worker-version 1": 0,
    }.items():
        s.same(f"--dry-run {words} counts {wanted}", s.count(*words.split()), wanted)
    mistyped = s.owner.run("retry", QUEUE, "--failed", "--worker-version", "1", "--dry-run").stdout
    s.report.check("a retry explains a version that matches no job", "exact version" in mistyped)
    s.report.check("the metrics count failed jobs", f'skill_failed_jobs{{skill="{QUEUE}"}} 4' in s.node.metrics())
    return early


def refusals(s):
    s.node.create_tenant("globex")
    for name, root, options in [
        ("a caller", s.root, []),
        ("another skill's worker", s.root, ["--serve", "other"]),
        ("another tenant", s.root_of("globex"), ["--serve", "*"]),
    ]:
        viewer = as_tenant(s.programs, name, root, root.create("stranger", *options))
        s.same(f"{name} cannot pause", viewer.run("pause", QUEUE).returncode, REFUSED)
    token = s.node.posthouse("admin", "token", "--read-only", "-o", "name").stdout.strip()
    reader = Viewer(s.programs, "reader", "--address", s.node.grpc, "--admin-token", token)
    codes = [reader.run(verb, QUEUE).returncode for verb in ("show", "pause", "retry")]
    s.same("a read-only admin token only reads", codes, [0, REFUSED, REFUSED])

    def key(*words):
        return json.loads(s.node.posthouse("key", "create", *words, "-o", "json").stdout)["api_key"]

    listed = s.node.call("POST", "/v1/keys", {}, s.key)[1]
    earlier = s.node.token(listed["api_key"])
    s.node.posthouse("key", "skills", listed["id"], "--none")
    for name, text, code in [
        ("no key", None, "unauthorized"),
        ("a read-only admin token", token, "unauthorized"),
        ("another tenant's key", key("globex"), "forbidden"),
        ("a key without the skill", listed["api_key"], "forbidden"),
        ("that key's earlier token", earlier, "forbidden"),
        ("a key that is bound to calling", key("acme", "--agent", "a", "--publish", "acme/skills/*"), "forbidden"),
        ("a key for usage", s.node.call("POST", "/v1/keys", {"scopes": ["usage"]}, s.key)[1]["api_key"], "forbidden"),
    ]:
        s.same(f"ChangeQueue refuses {name}", s.send(text, change="purge_dead"), code)
    for fields in [
        {"change": "purge_dead", "dry_run": True},
        {"change": "retry", "selection": {"tenant": "globex"}},
        {"change": "purge_selected"},
        {"change": "purge_selected", "selection": {"tenant": "acme"}},
        {"change": "pause", "id": "ab" * 16},
        {"change": "follow"},
        {"change": "follow", "running": [{"ticket": 1}, {"ticket": 2}]},
    ]:
        s.same(f"ChangeQueue refuses {fields}", s.send(s.key, **fields), "bad_request")
    s.same("an unknown ticket", s.send(s.key, change="follow", running=[{"ticket": 1}]), "unavailable")
    s.same("nothing has changed", (s.count("--failed"), s.show()["paused"]), (5, False))
    s.same("an unknown queue cannot be paused", s.operator.run("pause", "acme/none").returncode, NOT_FOUND)


def repairs(s, errored, dead):
    s.is_broken = False
    s.report.check("a plain retry hints at --failed", "--failed to include 4" in s.owner.run("retry", QUEUE).stdout)
    s.same("and runs the dead letter", dead.result(30), "dead")
    oldest = s.operator.json("calls", QUEUE, "--outcome", "errored")[-1]["id"]
    s.same(
        "an id retries an errored job",
        (s.owner.json("retry", QUEUE, oldest)["calls"], errored.result(30)),
        (1, "error"),
    )
    s.same("but not once it has succeeded", s.owner.run("retry", QUEUE, oldest).returncode, NOT_FOUND)
    s.same("the owner purges by state", s.owner.json("purge", QUEUE, "--state", "refused", "--yes")["calls"], 1)
    s.same("and retries the rest", s.owner.json("retry", QUEUE, "--failed")["calls"], 2)
    s.report.check("which succeeds", poll(20, lambda: s.show()["succeeded"] == 4))
    wanted = ["operator queue.pause", "operator queue.resume", "key queue.retry"]
    wanted += ["key queue.retry_selected", "key queue.purge_selected", "key queue.retry_selected"]
    poll(10, lambda: len(s.audited()) >= len(wanted))
    found = [f"{entry['actor'].partition(':')[0]} {entry['action']}" for entry in s.audited()]
    s.same("the audit log has each change, and no dry run", found, wanted)


def pause_over_restart(s):
    s.owner.json("pause", QUEUE)
    job = s.shop.submit("work", "held")
    s.node.kill9()
    s.node.start()
    poll(30, lambda: "healthy" in s.operator.run("workers", QUEUE).stdout)
    shown = s.show()
    found = [shown[name] for name in ("cause", "workers", "waiting", "max_waiting")]
    s.same("a pause outlasts a restart", found, ["paused", 1, 1, 500])
    s.report.check("the metrics have it", f'skill_paused{{skill="{QUEUE}"}} 1' in s.node.metrics())
    s.same("resume starts the job", (s.owner.json("resume", QUEUE)["calls"], job.result(30)), (1, "held"))


def canary(s):
    worker = s.serve(CANARY)
    s.operator.json("pause", QUEUE)
    jobs = [s.shop.submit("work", "good") for _ in range(120)]
    s.operator.json("resume", QUEUE)
    finish(*jobs)
    finding = s.show()["findings"][0]
    s.same("show names the canary", (finding["cause"], CANARY in finding["text"]), ("failing_worker", True))
    s.same("workers has its state", [one["state"] for one in s.owner.json("workers", QUEUE)], ["set_aside", "healthy"])
    checked = s.node.posthouse("check", check=False).stdout
    s.report.check("check names its version", "of version 2 'b'%3B $(x) %7C y" in checked)
    s.report.check("the metrics count it", f'skill_set_aside_workers{{skill="{QUEUE}"}} 1' in s.node.metrics())
    worker.close()
    s.owner.json(*shlex.split(finding["command"])[2:])
    s.same("the advised command completes its jobs", {job.result(30) for job in jobs}, {"good"})


def main():
    a = arguments(__doc__)
    report = Report("queue-changes")
    os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", os.path.abspath(f"{a.bin}/libposthouse_agent.so"))
    logging.getLogger("posthouse").setLevel(logging.CRITICAL)
    with Scene(report, a.bin) as s:
        s.serve("1.0")
        errored, dead = filters(s)
        refusals(s)
        repairs(s, errored, dead)
        pause_over_restart(s)
        canary(s)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
