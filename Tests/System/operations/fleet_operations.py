#!/usr/bin/env python3
"""The operator's side of many skills and large backlogs. The --parts:

quota    the limit of skills, on three nodes
lists    lists, scrapes, check, the console and the erasure of --skills unused skills, on --nodes nodes
changes  purge and retry of --jobs jobs through another node: progress, Ctrl-C, a second run and a failover
older    the limit of skills beside nodes of 0.3.0"""

# /// rows
# [fleet-lists]
# shows = "lists, scrapes and the console with many skills"
# args = "--parts lists"
# seconds = 240
# [fleet-operations]
# shows = "the skill quota; long purges"
# args = "--parts quota,changes"
# cores = 1
# seconds = 420
# [fleet-versions]
# shows = "the skill quota beside nodes of 0.3.0"
# args = "--parts older"
# area = "upgrades"
# needs = ["release 0.3.0"]
# cores = 1
# seconds = 3600
# ///

import asyncio
import contextlib
import json
import logging
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time

from harness.bulk_jobs import BulkJobs
from harness.cluster import stopped
from harness.history import released
from harness.load_meter import LoadReport
from harness.node import Stubs, arguments, dial, poll
from harness.prometheus import Scrape
from harness.relay import Relay
from harness.skill_crowds import SKILLS_OF_AGENT, serve
from harness.usage import cpu_seconds

QUEUE = "acme/s0"
UNREACHABLE = 5


def abandon(tenant, numbers):
    async def run():
        await (await serve(tenant, numbers)).close()

    asyncio.run(run())


def refusal(tenant, number):
    """Returns the error with which a worker fails to start, or an empty text."""
    try:
        abandon(tenant, [number])
    except Exception as error:
        return str(error)
    return ""


def ask(node, *words):
    return json.loads(node.posthouse(*words, "-o", "json", check=False, seconds=600).stdout or "null")


def values(nodes, name):
    return [value for node in nodes for key, value in Scrape(node.metrics()).series.items() if key.startswith(name)]


def as_owner(node, tenant):
    path = pathlib.Path(node.home, "owner.credential")
    path.touch(0o600)
    path.write_text(tenant.credential)
    return ["--credential-file", str(path)]


def all_know(relay, skills, limit):
    """A list of tenants has the figures by which the asked node decides."""

    def known(node):
        rows = ask(node, "tenant", "ls") or []
        return [(row.get("skills"), row["limits"].get("skills")) for row in rows if row["tenant"] == "acme"]

    return poll(60, lambda: all(known(node) == [(skills, limit)] for node in relay.running()), 0.3)


def quota(report, a, stack):
    relay = Relay(stack, a.bin, 3, keep=a.keep)
    acme = relay.create_tenant("acme")
    report.same("the default", relay.ask("tenant", "quota", "acme")["limits"].get("skills"), 250_000)
    for limit, node in enumerate(relay.running(), 8):
        shown = ask(node, "tenant", "quota", "acme", "--skills", str(limit))
        report.same("any node sets the limit", shown["limits"]["skills"], limit)
    abandon(acme, range(10))
    report.check("each node counts the skills of all", all_know(relay, 10, 10))
    report.check("a further skill is refused", "posthouse tenant quota acme --skills N" in refusal(acme, 10))
    report.same("an existing skill is served", refusal(acme, 3), "")
    report.same("another tenant goes on", refusal(relay.create_tenant("globex"), 10), "")
    report.check("check warns", "acme is over its limit of skills (10 of 10)" in str(ask(node, "check")))
    report.same("a metric warns", sum(values(relay.running(), 'posthouse_tenants_over_limit{limit="skills"}')), 1)
    relay.ask("queue", "delete", QUEUE, "--yes")
    report.check("a deleted skill frees its place", all_know(relay, 9, 10) and not refusal(acme, 10))
    relay.wait_for_replicas()
    relay.nodes["n3"].kill9()
    report.check("a failover changes neither figure", all_know(relay, 10, 10))
    relay.ask("tenant", "quota", "acme", "--skills", "0")
    report.check("0 brings the default back", all_know(relay, 10, 250_000) and not refusal(acme, 11))


def older(report, a, stack):
    old = str(released("0.3.0").programs)
    relay = Relay(stack, a.bin, 3, old=old, keep=a.keep)
    names = [f"team{number}" for number in range(12)]
    for name in names:
        relay.ask("tenant", "create", name)
    node = relay.nodes["n3"]

    def restart(programs):
        node.terminate(60)
        node.programs = pathlib.Path(programs).resolve()
        node.start()

    def shown_limit():
        return (ask(node, "tenant", "show", own[0]) or {}).get("limits", {}).get("skills")

    def limited():
        return [name for name in names if relay.ask("tenant", "show", name)["limits"]["stored_bytes"]]

    restart(a.bin)
    relay.wait_for_replicas()
    words = ["--skills", "7", "--stored", "1GiB"]
    errors = {name: node.posthouse("tenant", "quota", name, *words, check=False).stderr for name in names}
    own = [name for name, error in errors.items() if "older version" not in error]
    report.check("only the upgraded node's tenants take the limit", 0 < len(own) < len(names), own)
    report.same("an older node reads their other limit, and a refusal has changed nothing", limited(), own)
    restart(old)
    relay.wait_for_replicas()
    report.same("the other limit outlasts a downgrade", limited(), own)
    restart(a.bin)
    report.check("and so does the limit of skills", poll(180, lambda: shown_limit() == 7, 1))


def lists(report, a, stack):
    relay = Relay(stack, a.bin, a.nodes, settings=["loops=2", "rate.streams=1000"], keep=a.keep)
    acme = relay.create_tenant("acme")
    node = relay.nodes["n1"]
    for first in range(0, a.skills, SKILLS_OF_AGENT):
        abandon(acme, range(first, min(first + SKILLS_OF_AGENT, a.skills)))
    names = sorted(f"acme/s{number}" for number in range(a.skills))
    last = names[-1]
    BulkJobs(acme, last.partition("/")[2]).submit(node, 3)

    def long_turns():
        return sum(values(relay.running(), "posthouse_loop_long_turns_total"))

    def measured(name, action):
        earlier = long_turns()
        before = relay.usage()
        found = action()
        used = relay.usage() - before
        report.note(f"{name}: {used.cpu * 1e3:.0f} ms of the nodes' CPU, {long_turns() - earlier:.0f} long turns")
        return found

    listed = measured("queue ls", lambda: relay.ask("queue", "ls"))
    report.same("queue ls has each skill once, in order", [row["queue"] for row in listed], names)
    owner = start(relay, "ls", "-o", "name", *as_owner(node, acme))
    report.same("also for their tenant", owner.communicate(timeout=600)[0].split(), names)
    report.same("channel ls has their logs", len(measured("channel ls", lambda: relay.ask("channel", "ls"))), a.skills)
    scrapes = measured("a scrape", lambda: [Scrape(one.metrics()).series for one in relay.running()])
    report.same("the metrics count them", sum(series["posthouse_queues"] for series in scrapes), a.skills)
    waiting = f'posthouse_skill_waiting_calls{{skill="{last}"}}'
    report.same("the one with jobs has a label", values(relay.running(), waiting), [3])
    measured("check", lambda: ask(node, "check"))
    token = node.posthouse("admin", "token", "--read-only", "-o", "name").stdout.strip()
    shown = measured("the console", lambda: node.call("GET", "/console/state", None, token)[1]["queues"])
    report.same("the console has that skill first", [row["name"] for row in shown[:2]], [last, names[0]])
    turns = values([node], "posthouse_loop_longest_turn_seconds")
    report.check("the loops have a longest turn", len(turns) >= 3 and max(turns) > 0, turns)
    measured("tenant suspend", lambda: relay.ask("tenant", "suspend", "acme"))
    relay.ask("tenant", "resume", "acme")
    report.check("a resumed tenant has its skills", poll(120, lambda: len(relay.ask("queue", "ls")) == a.skills, 0.5))
    measured("tenant delete", lambda: relay.ask("tenant", "delete", "acme", "--yes"))
    report.check("an erased tenant leaves no queue", poll(60, lambda: relay.ask("queue", "ls") == [], 0.3))


def start(relay, *words):
    line = [relay.programs / "posthouse", "queue", *words]
    return subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


@contextlib.contextmanager
def slowed(node):
    """Lets a node run for a small share of the time, so that a small backlog takes as long as a large one."""
    is_over = threading.Event()

    def throttle():
        with contextlib.suppress(OSError):
            while not is_over.is_set():
                # The share is counted in CPU time, so that a busy machine does not starve the node.
                goal = cpu_seconds(node.pid) + 0.01
                while cpu_seconds(node.pid) < goal and not is_over.wait(0.002):
                    pass
                with stopped(node.pid):
                    is_over.wait(0.1)

    thread = threading.Thread(target=throttle)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def changes(report, a, stack):
    relay = Relay(stack, a.bin, 3, keep=a.keep)
    acme = relay.create_tenant("acme")
    # n1 has the metadata, so it must not fail.
    number = next(number for number in range(99) if relay.owner(f"acme/s{number}") is relay.nodes["n3"])
    queue = f"acme/s{number}"
    entry, _, owner = relay.running()
    operator = ["--admin-socket", entry.admin]
    abandon(acme, [number])
    BulkJobs(acme, f"s{number}").submit(owner, a.jobs)
    retry = ["retry", queue, "--state", "waiting"]

    def says(what, command, text):
        line = command.stderr.readline()
        report.check(what, text in line, line)

    def running():
        return [change["change"] for change in relay.ask("queue", "show", queue).get("changes", [])]

    relay.wait_for_replicas()
    with slowed(owner):
        first = start(relay, *retry, *operator)
        says("the command explains Ctrl-C", first, "even if you interrupt")
        says("and shows progress", first, "calls checked")
        first.send_signal(signal.SIGINT)
        first.communicate(timeout=60)
        report.same("the change goes on", running(), ["retry_selected"])
        second = start(relay, *retry, *as_owner(entry, acme))
        says("the skill's owner gets progress too", second, "even if you interrupt")
    output, error = second.communicate(timeout=600)
    report.check("a second run ends with its own count", f"Retried: {a.jobs}" in output, error)

    admin = Stubs.admin()
    with dial(f"unix:{entry.admin}") as channel:
        method = channel.unary_unary("/posthouse.v1.AdminService/ChangeQueue")
        request = admin.ChangeQueueRequest(name=queue, change="retry_selected", selection={"states": ["waiting"]})
        with slowed(owner):
            # A call between nodes ends after 5 s.
            deadline = time.monotonic() + 6
            answer = method.future(request.SerializeToString(), timeout=600)
            poll(60, lambda: answer.done() or time.monotonic() > deadline)
            report.note(f"a released client still waits after 6 s: {not answer.done()}")
        report.same(
            "a released client gets the count", admin.ChangeQueueResponse.FromString(answer.result()).calls, a.jobs
        )

    relay.wait_for_replicas()
    with slowed(owner):
        purge = start(relay, "purge", queue, "--waiting", "--yes", *operator)
        purge.stderr.readline()
        os.kill(owner.pid, signal.SIGKILL)
    owner.kill9()
    error = purge.communicate(timeout=120)[1]
    report.check("a failover is explained", purge.returncode == UNREACHABLE and "again for the rest" in error, error)
    left = poll(120, lambda: ask(entry, "queue", "purge", queue, "--waiting", "--dry-run"), 0.5)["calls"]
    report.check("it leaves jobs", 0 < left <= a.jobs, left)
    report.same("the next run purges them", relay.ask("queue", "purge", queue, "--waiting", "--yes")["calls"], left)
    report.same("nothing is left", (relay.ask("queue", "show", queue)["waiting"], running()), (0, []))


def main():
    a = arguments(__doc__, parts="quota,lists,changes", skills=1_100, nodes=1, jobs=30_000)
    logging.getLogger("posthouse").setLevel(logging.CRITICAL)
    parts = {"quota": quota, "lists": lists, "changes": changes, "older": older}
    return LoadReport("fleet-operations").run_parts(a, parts)


if __name__ == "__main__":
    sys.exit(main())
