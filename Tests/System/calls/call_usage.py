#!/usr/bin/env python3
"""Partners pay for their calls. Usage by skill and caller, and the access log, outlast restarts and failovers."""

# /// rows
# [call-usage]
# shows = "partners pay for their calls; usage by skill and caller; the access log"
# seconds = 420
# [usage-versions]
# shows = "usage is counted beside a node of 0.3.0"
# args = "--only upgrade"
# area = "upgrades"
# needs = ["release 0.3.0"]
# seconds = 420
# ///

import csv
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time

from harness.cluster import Cluster
from harness.credentials import Root
from harness.history import released
from harness.node import Node, poll
from harness.package import SOON, code_of, raised, run_cases, use_package
from harness.prometheus import Scrape

ARGUMENTS = use_package(__doc__)

from posthouse import BlockingAgent  # noqa: E402


def start(case, *settings):
    return case.enter_context(Node(ARGUMENTS.bin, extra=[word for one in settings for word in ("--set", one)]))


def agent(case, node, name, key):
    folder = tempfile.mkdtemp(dir=node.home)
    return case.enter_context(BlockingAgent(name, f"http://{node.http}", key, data_dir=folder))


def bound_key(node, tenant, name):
    words = ["key", "create", tenant, "--agent", name, "--publish", "acme/*", "-o", "json"]
    return json.loads(node.posthouse(*words).stdout)["api_key"]


def serve(worker, *skills):
    def handle(call):
        if call.input == "fail":
            raise ValueError("secret words")
        return "secret result"

    for skill in skills or ["quote"]:
        worker.skill(skill, description="A skill.", callers="*")(handle)
    worker.start()
    return worker


def usage(node, *words):
    """Two days are added up, as a test may run at midnight."""
    shown = node.posthouse("usage", *words, "--days", "2", "--total", "-o", "json", check=False)
    return json.loads(shown.stdout or "[]")


def as_tenant(variables, *words):
    line = [f"{ARGUMENTS.bin}/posthouse", "usage", *words, "--days", "2", "--total", "-o", "json"]
    done = subprocess.run(line, env=os.environ | variables, capture_output=True, text=True, timeout=60)
    return callers(json.loads(done.stdout)) if done.stdout else done.stderr


def callers(rows):
    return {f"{row['caller_tenant']}/{row['caller_agent']}": row["calls"] for row in rows}


def expect(case, what, read, wanted, seconds=SOON):
    poll(seconds, lambda: read() == wanted, 0.5)
    case.same(what, read(), wanted)


def partners(case):
    node = start(case)
    keys = {name: node.create_tenant(name) for name in ("acme", "globex", "007")}
    serve(agent(case, node, "shop", keys["acme"]))
    bob_key = bound_key(node, "globex", "bob")
    bob = agent(case, node, "bob", bob_key)
    bob.call("acme/quote", os.urandom(100_000))
    raised(bob.call, "acme/quote", "fail")
    agent(case, node, "eve", keys["globex"]).call("acme/quote", "")
    agent(case, node, "=1+1", bound_key(node, "007", "=1+1")).call("acme/quote", "")
    everybody = {"globex/bob": 2, "globex/": 1, "007/=1+1": 1}
    expect(case, "the operator sees each call once", lambda: callers(usage(node)), everybody)
    row = usage(node, "acme", "--caller", "globex")[1]
    case.same("with outcomes and sizes", (row["succeeded"], row["errored"], row["request_bytes"] // 10_000), (1, 1, 10))
    case.same("the callers pay", [node.usage_messages(key) for key in keys.values()], [0, 6, 2])
    for who, key, wanted in [
        ("the host sees its callers", keys["acme"], everybody),
        ("a partner sees its calls", keys["globex"], {"globex/bob": 2, "globex/": 1}),
        ("an agent sees its own", bob_key, {"globex/bob": 2}),
    ]:
        case.same(who, callers(node.get("/v1/usage/calls?from=2020-01-01", key)[1]["usage"]), wanted)
    root = Root(ARGUMENTS.bin, node.home, node.admin, f"http://{node.http}")
    credential = ["--credential-file", root.save(root.create("shop", "--serve", "quote"))]
    case.same("a worker's credential shows its callers", as_tenant({}, *credential), everybody)
    case.check("and no other tenant", "forbidden" in as_tenant({}, "globex", *credential))
    queries = ["from=x", "from=2030-01-02&to=2030-01-01", "after=00", "skill=quote", "caller=a/b"]
    case.same("bad queries", {node.get(f"/v1/usage/calls?{query}", keys["acme"])[0] for query in queries}, {400})
    case.same("strangers", node.get("/v1/usage/calls")[0], 401)
    line = next(csv.DictReader(node.posthouse("usage", "007", "--days", "2", "-o", "csv").stdout.splitlines()))
    case.same("names stay text", [line["caller_tenant"], line["caller_agent"], line["calls"]], ["'007", "'=1+1", "1"])

    node.posthouse("tenant", "quota", "globex", "--bytes", "1KiB")
    poll(SOON, lambda: raised(bob.call, "acme/quote", ""), 0.3)
    errors = [str(raised(bob.call, "acme/quote", os.urandom(500_000), timeout=10)) for _ in range(3)]
    case.check("a partner hears of its quota", all("globex has used its daily" in text for text in errors), errors)
    clerk = agent(case, node, "clerk", keys["acme"])
    case.same("the host goes on", code_of(clerk.call, "quote", ""), "")
    node.terminate()
    node.start()
    expect(case, "a stop loses no count", lambda: callers(usage(node, "--caller", "acme")), {"acme/": 1})
    node.posthouse("tenant", "delete", "007", "--yes")
    node.create_tenant("007")
    case.same("a new tenant inherits nothing", usage(node, "007"), [])
    case.same("the host keeps its record", callers(usage(node, "acme", "--caller", "007")), {"007/=1+1": 1})


def guests(case):
    host, away = start(case), start(case)
    cards = [node.posthouse("federation", "card", name).stdout for node, name in [(host, "a.test"), (away, "b.test")]]
    host.posthouse("federation", "add", cards[1])
    away.posthouse("federation", "add", cards[0])
    key = host.create_tenant("acme")
    serve(agent(case, host, "shop", key))
    host.posthouse("federation", "export", "acme/quote", "b.test")
    keys = [away.create_tenant(name) for name in ("globex", "initech")]
    agents = [agent(case, away, "bob", one) for one in keys]
    for guest in agents:
        guest.call("acme/quote@a.test", "")
    both = {"globex@b.test/bob": 1, "initech@b.test/bob": 1}
    expect(case, "a peer's account has its tenants' calls", lambda: callers(usage(host, "@b.test")), both)
    variables = {"POSTHOUSE_URL": f"http://{away.http}", "POSTHOUSE_API_KEY": keys[0]}
    variables["POSTHOUSE_DATA_DIR"] = f"{away.home}/command"
    case.same("a guest sees its own tenant", as_tenant(variables, "--peer", "a.test"), {"globex@b.test/bob": 1})
    case.check("and no other", "forbidden" in as_tenant(variables, "--peer", "a.test", "--caller", "initech@b.test"))
    host.posthouse("tenant", "quota", "@b.test", "--messages", "4")
    expect(case, "the peer's quota holds", lambda: code_of(agents[0].call, "acme/quote@a.test", ""), "quota_exceeded")
    case.same("the host pays nothing", host.usage_messages(key), 0)


def storage(case):
    def respond(_):
        time.sleep(0.5)
        return os.urandom(100_000)

    def tenant():
        return json.loads(node.posthouse("tenant", "show", "acme", "-o", "json").stdout)

    node = start(case)
    key, skills = node.create_tenant("acme"), [f"report{number}" for number in range(6)]
    node.posthouse("tenant", "quota", "acme", "--stored", "32MiB")
    worker = agent(case, node, "shop", key)
    for skill in skills:
        worker.skill(skill, description="A skill.", callers="*", concurrency=1)(respond)
    worker.start()
    bob = agent(case, node, "bob", node.create_tenant("globex"))
    jobs = [bob.submit(f"acme/{skill}", "") for _ in range(70) for skill in skills]
    codes = {code_of(job.result, wait=120) for job in jobs[-len(skills) :]}
    case.same("a partner's results in six skills stop", codes, {"quota_exceeded"})
    case.check("below the host's limit", 24 << 20 < tenant()["stored_bytes"] < 32 << 20, tenant())
    case.same("and the host goes on", code_of(agent(case, node, "clerk", key).call, skills[0], ""), "")


def access_log(case):
    def lines():
        return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []

    node = start(case, "log.access=./access.log")
    path = pathlib.Path(node.home, "access.log")
    worker = serve(agent(case, node, "shop", node.create_tenant("acme")))
    bob = agent(case, node, "bob", bound_key(node, "acme", "bob"))
    bob.call("quote", "secret request")
    raised(bob.call, "quote", "fail")
    expect(case, "a line for each call", lambda: [line["outcome"] for line in lines()], ["succeeded", "errored"])
    found = [lines()[0][name] for name in ("skill", "caller_agent", "attempts", "confirmed")]
    case.same("with its caller", found, ["acme/quote", "bob", 1, True])
    case.check("and without payloads", "secret" not in path.read_text())
    path.rename(f"{path}.1")
    worker.close()
    bob.submit("quote", "", key="a").cancel()
    bob.submit("quote", "", key="b", timeout=2)
    expect(case, "the log outlasts rotation", lambda: [line["outcome"] for line in lines()], ["cancelled", "expired"])
    path.unlink()
    path.mkdir()
    bob.submit("quote", "", key="c").cancel()
    expect(case, "a dropped line is counted", lambda: Scrape(node.metrics()).total("access_log_lines_dropped_total"), 1)
    case.check("and logged", poll(SOON, lambda: "access log lines dropped" in node.log()))
    for value in ("true", f"{node.home}/missing/access.log"):
        case.check("a bad setting is refused", "log.access" in str(raised(start, case, f"log.access={value}")))


def stalled_reader(case):
    node = start(case, "log.access=stdout")
    worker = serve(agent(case, node, "shop", node.create_tenant("acme")))
    # A pipe has space for about 150 lines.
    for _ in range(250):
        worker.call("quote", "")
    worker.close()
    case.same("a full pipe stops neither calls nor the shutdown", node.terminate(), 0)
    case.check("the loss is logged", "access log lines dropped" in node.log())


def call_everywhere(case, fleet, host, partner):
    """Calls twelve skills once. Returns a function that reads the calls of both accounts."""
    node = fleet.nodes["n1"]
    skills = [f"s{number}" for number in range(12)]
    worker = serve(agent(case, node, "shop", node.create_tenant(host)), *skills)
    with worker, agent(case, node, "bob", node.create_tenant(partner)) as bob:
        for skill in skills:
            bob.call(f"{host}/{skill}", "")
    return lambda: [sum(row["calls"] for row in usage(node, name)) for name in (host, partner)]


def failover(case):
    fleet = case.enter_context(Cluster(ARGUMENTS, case.report))
    fleet.expect("all slots have replicas", lambda: not fleet.troubles(), 120)
    counts = call_everywhere(case, fleet, fleet.name_of("n3", "h"), fleet.name_of("n2", "p"))
    expect(case, "usage is summed over the nodes", counts, [12, 12])
    fleet.nodes["n3"].kill9()
    expect(case, "and outlasts the host's node", counts, [12, 12], 90)
    fleet.nodes["n3"].start()
    fleet.expect("the node is back", lambda: not fleet.troubles(), 120)
    expect(case, "nothing counts twice", counts, [12, 12])


def upgrade(case):
    old = released("0.3.0").programs
    fleet = case.enter_context(Cluster(ARGUMENTS, case.report, nodes=2, own_ca=True, programs=old))

    def run(name, programs):
        fleet[name].restart(programs=programs)
        poll(120, lambda: all(row["slots"] > 400 for row in fleet.json("n1", "node", "ls") or [{"slots": 0}]), 1)

    run("n1", ARGUMENTS.bin)
    partner = fleet.name_of("n2", "p")
    counts = call_everywhere(case, fleet, fleet.name_of("n1", "h"), partner)
    case.check("the new node counts its queues", poll(SOON, lambda: counts()[0], 0.5))
    case.check("an old owner is named", "upgraded" in fleet.run("n1", "usage", partner, "--calls").stderr)
    run("n2", old)
    run("n2", ARGUMENTS.bin)
    case.check("its rows have waited for the upgrade", poll(60, lambda: 0 < counts()[0] == counts()[1], 1), counts())


if __name__ == "__main__":
    CASES = [partners, guests, storage, access_log, stalled_reader, failover]
    CASES += [upgrade] * (ARGUMENTS.only == "upgrade")
    sys.exit(run_cases("call-usage", ARGUMENTS, CASES))
