#!/usr/bin/env python3
"""The audit log's values, actors, rotation and `audit verify`; and each way to erase a call.

An altered audit log shows against a recorded head."""

# /// rows
# [audit-trail]
# shows = "the audit log: values, actors, rotation, verify; erasing calls"
# tier = "ci"
# seconds = 180
# ///

import asyncio
import gzip
import json
import logging
import os
import pathlib
import pwd
import subprocess
import sys
import threading

from harness.lazy_package import posthouse
from harness.node import Node, Report, Successive, arguments, poll
from harness.queue_operator import NOT_FOUND, QUEUE, REFUSED, Scene, as_tenant


def entry(node, action, subject):
    """Waits for the newest such entry in the current file."""
    log = pathlib.Path(node.data, "audit.log")

    def matches():
        entries = map(json.loads, log.read_text().splitlines() if log.exists() else [])
        return [one for one in entries if (one["action"], one["subject"]) == (action, subject)]

    return poll(10, matches)[-1]


def run(node, *words):
    line = [node.programs / "posthouse", *words, "-o", "json"]
    done = subprocess.run(line, capture_output=True, text=True, timeout=60)
    return done.returncode, json.loads(done.stdout or done.stderr)


def values(s):
    s.node.posthouse("tenant", "quota", "acme", "--messages", "900000")
    quota = entry(s.node, "tenant.quota", "acme")
    s.same("a quota has its old and new value", quota["values"], {"messages_per_day": {"old": "0", "new": "900000"}})
    user = pwd.getpwuid(os.getuid()).pw_name
    s.same("the socket's user is named", (quota["actor"], quota["by"]["user"]), ("operator", user))
    bound = s.node.call("POST", "/v1/agents/ada/keys", {"scopes": ["keys", "usage"]}, s.key)[1]
    made = s.node.call("POST", "/v1/keys", {"scopes": ["usage"]}, bound["api_key"])[1]
    key = entry(s.node, "key.create", made["id"])
    s.same("a key has its scopes", key["values"]["scopes"], {"old": None, "new": "usage"})
    by = {"tenant": "acme", "agent": "ada", "address": "127.0.0.1"}
    s.same("and its maker", (key["actor"], key["by"]), (f"key:{bound['id']}", by))
    s.report.check("but no secret", made["api_key"][-20:] not in json.dumps(key))


def erasing(s):
    started, cancelled = threading.Event(), threading.Event()
    ids = {}
    worker = s.agent(s.credential)

    @worker.skill("work")
    async def work(call: posthouse.Call[str]) -> str:
        ids[call.input[:9]] = call.id
        if call.input == "endless":
            started.set()
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.set()
        return call.input

    worker.start()
    jobs = {name: s.shop.submit("work", name) for name in ("operator", "owner", "http", "kept")}
    jobs["large"] = s.shop.submit("work", "x" * 20_000)
    for job in jobs.values():
        job.result(30)
    kept = jobs.pop("kept")
    s.same("a caller erases its job once", [jobs["large"].erase(), jobs["large"].erase()], [True, False])
    s.report.check("the bytes leave the log", poll(20, lambda: s.show()["bytes"] < 20_000, 0.3))
    recorded = entry(s.node, "queue.erase", QUEUE)
    s.same("which is recorded", (recorded["by"]["agent"], recorded["values"]["id"]), ("shop", ids["x" * 9]))
    for viewer in (s.operator, s.owner):
        found = [viewer.json("erase", QUEUE, ids[viewer.name], "--yes")["erased"] for _ in range(2)]
        s.same(f"the {viewer.name} erases a job once", found, [True, False])
    desk = s.root.create("desk")
    refused = as_tenant(s.programs, "desk", s.root, desk).run("erase", QUEUE, ids["kept"], "--yes")
    s.same("a mere caller is no owner", refused.returncode, REFUSED)
    s.agent(desk).call("work", "shell", key="k")
    shell = run(s.node, "skill", "erase", "work", "k", "--credential-file", s.root.save(desk))
    s.same("the shell erases a job", shell[1].get("erased"), True)
    path = f"/v1/skills/{QUEUE}/calls/{ids['http']}"
    asked = [(path, None), (path, s.node.create_tenant("globex")), (path[:-2], s.key)]
    s.same("HTTP refuses", [s.node.call("DELETE", to, key=key)[0] for to, key in asked], [401, 403, 400])
    s.same("HTTP erases", s.node.call("DELETE", path, key=s.key), (200, {"erased": True}))
    jobs["endless"] = s.shop.submit("work", "endless")
    s.report.check("a running job is cancelled", started.wait(20) and jobs["endless"].erase() and cancelled.wait(20))
    s.same("the history has only the other job", [one["id"] for one in s.operator.json("calls", QUEUE)], [ids["kept"]])
    s.node.kill9()
    s.node.start()
    s.same("no job returns after a crash", {job.status().state for job in jobs.values()}, {"unknown"})
    s.same("nor for an operator", s.operator.run("call", ids["owner"]).returncode, NOT_FOUND)
    s.same("the other job stays", kept.result(30), "kept")
    s.same("an erased key starts a new call", s.shop.call("work", "anew", key=jobs["owner"].key), "anew")


def rotation(a, report, node):
    log = pathlib.Path(node.data, "audit.log")
    files = []

    def rotate(tenant, offline=False):
        node.posthouse("tenant", "create", tenant, "--no-key", offline=offline)
        report.check(f"{tenant} is recorded", entry(node, "tenant.create", tenant)["by"]["uid"] == str(os.getuid()))
        files.append(log.with_name(f"audit.log-{tenant}.gz"))
        files[-1].write_bytes(gzip.compress(log.read_bytes()))
        log.unlink()

    rotate("first")
    rotate("after-rotation")
    with Successive(a, node.data, node.admin, ["--takeover"]) as successor:
        rotate("after-hot-restart")
        successor.terminate()
    rotate("offline", offline=True)
    code, whole = run(node, "audit", "verify", "--data", node.data)
    report.check("the files are one chain", (code, whole.get("first"), whole.get("files")) == (0, 1, 4), whole)
    named = json.loads(gzip.decompress(files[1].read_bytes()).splitlines()[0])["previous"]
    report.check(
        "a head that an entry only names proves nothing",
        run(node, "audit", "verify", files[1], "--head", named)[0] == 1,
    )
    report.check("in any order", run(node, "audit", "verify", *files[::-1], "--head", whole["head"]) == (0, whole))
    code, gap = run(node, "audit", "verify", files[2], files[0])
    report.check("a missing file shows", (code, gap["file"], gap["line"]) == (1, str(files[2]), 1), gap)
    files.pop().unlink()
    report.check("a cut end shows by --head", run(node, "audit", "verify", *files, "--head", whole["head"])[0] == 1)
    report.check("and by audit.head", run(node, "audit", "verify", "--data", node.data)[0] == 1)
    files[0].write_bytes(files[0].read_bytes()[:-6])
    report.check("a damaged archive shows", run(node, "audit", "verify", *files)[1].get("file") == str(files[0]))


def main():
    a = arguments(__doc__)
    report = Report("audit-trail")
    os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", os.path.abspath(f"{a.bin}/libposthouse_agent.so"))
    logging.getLogger("posthouse").setLevel(logging.CRITICAL)
    with Scene(report, a.bin) as s:
        values(s)
        erasing(s)
    with Node(a.bin) as node:
        rotation(a, report, node)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
