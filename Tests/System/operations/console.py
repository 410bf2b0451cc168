#!/usr/bin/env python3
"""The console in Chromium. On three nodes: sign-in, traffic, gossip, a node that dies and returns; with --counts proof
also a frozen node, a move, a failover and slow gossip. On one node with many channels, shown as 50 nodes:
hostile names, speed. On three regions: their figures, and the loss of one.

--screenshots DIR  with --counts proof, writes the pictures of docs/operating/monitoring.md"""

# /// rows
# [console]
# shows = "the page in Chromium: sign-in, a node dies and returns, advice, 50 nodes"
# cores = 1
# seconds = 240
# full = 900
# ///

import argparse
import contextlib
import json
import os
import pathlib
import re
import signal
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

from harness.browser import CHROMIUM, Tab, ask, chromium, schema
from harness.cluster import EMBEDDED, NO_FAILOVER, Cluster
from harness.lazy_package import posthouse
from harness.node import ROOT, Node, Publisher, Report, SkytaleStream, arguments, mls_application, poll
from harness.steady_use import skills
from playwright.sync_api import Browser

SCHEMA = schema("Overview")
HOSTILE = "<script>/<img src=x onerror=alert(1)>/\u202eabc"


def overview(address: str, token: str) -> dict[str, Any]:
    """Fetches the overview and raises unless it matches its OpenAPI description."""
    found = json.loads(ask(address, "/console/state", token)[2])
    SCHEMA.validate(found)
    return found


@contextlib.contextmanager
def traffic(address: str, token: str | None, rates: dict[str, int]) -> Iterator[None]:
    """Publishes to each channel at its rate, a multiple of 10 messages a second."""
    publisher, stop = Publisher(address, token), threading.Event()

    def run() -> None:
        due = time.monotonic()
        while not stop.wait(max(0, (due := due + 0.1) - time.monotonic())):
            for channel, rate in rates.items():
                for _ in range(rate // 10):
                    publisher.publish(channel, mls_application(bytes(200)))

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        publisher.close()


def screenshot(a: argparse.Namespace, tab: Tab, name: str) -> None:
    if a.screenshots:
        tab.page.evaluate("document.activeElement.blur()")
        tab.page.wait_for_timeout(15_000)
        tab.page.screenshot(path=f"{a.screenshots}/console-{name}.png", full_page=True)


def routes(report: Report, c: Cluster, token: str, key: str) -> None:
    address = c["n1"].http
    for file in sorted((ROOT / "Node/Console/page").iterdir()):
        _, headers, body = ask(address, f"/console/{file.name}".removesuffix("/index.html"))
        strict = headers["content-security-policy"].startswith("default-src 'none'")
        report.check(f"{file.name} is served as in the tree, under the policy", strict and body == file.read_bytes())
    statuses = [ask(address, "/console/state", one)[0] for one in ("", key, token[:-4], token)]
    report.check("only an admin token opens the data, also on loopback", statuses == [403, 403, 403, 200], statuses)
    logged = poll(20, lambda: c["n1"].log().count("refused: operator") == 3)
    report.check("refusals are logged without the token", logged and token[:-4] not in c["n1"].log())
    statuses = [ask(address, path, token)[0] for path in ("/console/", "/console/../metrics")]
    statuses.append(ask(address, "/console/state", token, "POST")[0])
    report.check("a trailing slash redirects; other paths and methods fail", statuses == [308, 404, 405], statuses)


def signing_in(report: Report, tab: Tab, token: str) -> None:
    tab.sign_in("sk_live_ä b")
    report.check("sign-in explains a token of another kind", tab.shows("#alert", "not an admin token"))
    tab.sign_in(token[:-4])
    report.check("and a wrong token", tab.shows("#alert", "wrong or has expired") and not tab.text("#view"))
    tab.sign_in(f" {token} ")
    report.check("signed in: nodes and zones", tab.shows("#nodes", *(f"n{n} up local/z{n}" for n in (1, 2, 3))))
    report.check("the ring", tab.shows("#ring", "4,096", "3 replicas"))
    background = "getComputedStyle(document.body).backgroundColor"
    light = tab.page.evaluate(background)
    tab.page.emulate_media(color_scheme="dark")
    report.check("the theme follows the system", tab.page.evaluate(background) != light)


def queues(report: Report, c: Cluster, tab: Tab, key: str) -> None:
    settings = {"url": f"http://{c['n1'].http}", "api_key": key, "data_dir": f"{c.home}/agent"}
    with posthouse.BlockingAgent("worker", **settings) as worker:
        for skill in ("review", "translate"):
            worker.skill(skill)(lambda call: None)
        worker.start()
    with posthouse.BlockingAgent("worker", **settings) as caller:
        tab.open("Cluster")
        caller.submit("translate", key="one")
    report.check(
        "the first page counts calls", tab.shows("#figures", "Calls running 0", "Calls waiting 1", "Calls asking 0")
    )
    tab.page.locator("#health").get_by_role("link", name="acme/translate").press("Enter")
    report.check("a warning links to its skill", tab.shows("#diagnosis", "1 call waiting"))
    tab.open("Queues")
    report.check("a call without a worker", tab.shows("#queues", "2 skills", "acme/translate", "none 0 1"))
    tab.page.get_by_label("Search skills").press_sequentially("REV")
    report.check("the search", tab.shows("#queues", "1 skill,", "acme/review"))
    tab.open("Skills")
    report.check("the catalogue has the owners' figures", tab.shows("#catalogue", "offline 0 0 0", "no worker 0 0 1 0"))
    tab.page.locator("#catalogue").get_by_role("link", name="acme/translate").press("Enter")
    report.check(
        "and so has a skill's page", tab.shows("#diagnosis", "1 call waiting") and tab.shows("#calls", "waiting")
    )


def under_load(report: Report, a: argparse.Namespace, c: Cluster, tab: Tab, key: str) -> None:
    jwt = json.loads(ask(c["n1"].http, "/v1/tokens", key, "POST")[2])["token"]
    c.run("n1", "tenant", "quota", "acme", "--messages", "20000")
    rates = {"acme/support/triage": 80, "acme/research/papers": 40, "acme/build/results": 10}
    tab.open("Traffic")
    owner = c.json("n1", "ring", "owner", "acme/build/results")["owner"]
    other = min(set(c.nodes) - {owner})
    reader = SkytaleStream(c[other].grpc, jwt, keep_payloads=False)
    with contextlib.closing(reader), traffic(c["n2"].grpc, jwt, rates):
        reader.subscribe("acme/build/results")
        poll(30, lambda: reader.sequences)
        reader.stall()
        burst = Publisher(c["n2"].grpc, jwt)
        for _ in range(200):
            burst.publish("acme/build/results", mls_application(bytes(100_000)))
        burst.finish()
        registering = threading.Thread(target=skills, args=(c["n2"], "register", "agent-7", "translate"))
        registering.start()
        names = tab.page.locator("#channels td:first-child")
        report.check("channels in the order of their rates", tab.until(lambda: names.all_inner_texts() == list(rates)))
        report.check("a reader that takes nothing", tab.shows("#readers", f"acme/build/results via {other}", "stalled"))
        report.check("tenants by use", tab.shows("#tenants", "Quota used acme", "MiB", "% abacus 0"))
        registering.join()
        tab.open("Network")
        report.check("links with round trips", tab.shows("#links", "6 links", "n2 n3 up", " ms"))
        report.check("gossip has spread an agent", tab.shows("#gossip", *(f"n{n} converged – 1 0" for n in (1, 2, 3))))
        queues(report, c, tab, key)
        if a.counts == "proof":
            tab.open("Traffic")
            busiest = "#channels td:last-child"
            report.check("the rate is right", tab.until(lambda: 72 <= float(tab.text(busiest) or 0) <= 88))
            screenshot(a, tab, "traffic")
            reader.go_on()
            report.check("the reader catches up", tab.shows("#readers", "Every reader keeps up"))


def shows_troubles(c: Cluster, tab: Tab) -> bool:
    """Compares all but the spacing, and the durations that grow between the two readings."""
    lines = [line for line in json.loads(c.run("n1", "check", "-o", "json").stdout) if line["result"] != "ok"]
    texts = [f"{line['result']} {line['check']} {line['found']} {line['do']}" for line in lines]
    page = tab.text("#health").replace("Copy", "")
    shown, *wanted = (re.sub(r"for \d+ s|\s", "", text) for text in (page, *texts))
    return len(wanted) > 1 and all(text in shown for text in wanted)


def death_and_return(report: Report, a: argparse.Namespace, c: Cluster, tab: Tab, token: str) -> None:
    tab.page.emulate_media(color_scheme="light")
    tab.open("Cluster")
    tab.page.locator("#health summary").press("Enter")
    c["n3"].kill9()
    report.check("a node dies", tab.shows("#nodes", "n3 dead") and tab.shows("#events", "n3 stopped answering"))
    kept = "document.activeElement.matches('details[open] > summary')"
    report.check("updates keep the focus and an opened list", tab.page.evaluate(kept))
    tab.page.keyboard.press("Enter")
    commands = tab.page.locator("#health code")
    wanted = {"systemctl start posthoused", "posthouse node forget NODE --allow-loss"}
    report.check("the advice has the commands", tab.until(lambda: wanted <= set(commands.all_inner_texts())))
    report.check("the overview has no report of it", overview(c["n1"].http, token)["nodes"][2]["report"] is None)
    if a.counts == "proof":
        report.check("every trouble of posthouse check, word for word", tab.until(lambda: shows_troubles(c, tab)))
        screenshot(a, tab, "cluster")
    tab.page.locator("#health").get_by_role("link", name="members").press("Enter")
    is_in_view = "document.getElementById('nodes')?.getBoundingClientRect().top < innerHeight"
    report.check(
        "a finding links to its card", tab.until(lambda: "/nodes" in tab.page.url and tab.page.evaluate(is_in_view))
    )
    c["n3"].start()
    report.check("the node comes back", tab.shows("#nodes", "n3 up") and tab.shows("#figures", "3 of 3"))
    report.check("and the advice goes", tab.until(lambda: "node forget" not in tab.text("#health")))


def upheavals(report: Report, c: Cluster, tab: Tab, token: str) -> None:
    frozen, waits = c["n2"].pid, []
    os.kill(frozen, signal.SIGSTOP)
    try:
        for _ in range(8):
            began = time.monotonic()
            overview(c["n1"].http, token)
            waits.append(time.monotonic() - began)
            time.sleep(1.1)
        report.check("a frozen node delays no answer by 1 s", max(waits) < 1, f"{max(waits):.2f} s")
        report.check("and is shown as dead", tab.shows("#nodes", "n2 dead"))
    finally:
        os.kill(frozen, signal.SIGCONT)
    tab.shows("#nodes", "n2 up")
    c.add("n4")
    report.check("slots move to a new node", tab.shows("#events", "slots from", "to n4"))
    report.check("until it has its share", tab.until(lambda: "n4 up local/z1 1,024" in tab.text("#nodes"), 300))
    tab.until(lambda: "moving" not in tab.text("#events"))
    events = [(event["kind"], event["node"]) for event in overview(c["n1"].http, token)["events"]]
    report.check("which is no failover", all(kind != "failover" for kind, _ in events), events)
    c["n3"].kill9()
    tab.shows("#nodes", "n3 dead")
    c.run("n1", "node", "forget", "n3", "--allow-loss", "--yes")
    report.check("the advised command causes a failover", tab.shows("#events", "failover 1,024 slots from n3 to"))
    c["n1"].kill9()
    report.check("the page marks its figures when its own node dies", tab.shows("#alert", "The figures below are from"))
    c["n1"].start()
    report.check("and resumes by itself", tab.until(lambda: not tab.text("#alert")))


def three_nodes(report: Report, a: argparse.Namespace, browser: Browser) -> None:
    # The console requires a token even where the node trusts loopback.
    settings = (EMBEDDED, NO_FAILOVER, "admin_loopback=trusted", "cluster.zone=z1")
    with Cluster(a, report, *settings, nodes=1, regions=["local"]) as c:
        for number in (2, 3):
            c.add(f"n{number}", f"cluster.zone=z{number}")
        c.settle()
        key = poll(30, lambda: c.json("n1", "tenant", "create", "acme"))["api_key"]
        poll(30, lambda: c.json("n1", "tenant", "create", "abacus"))
        token = c.json("n1", "admin", "token")["token"]
        routes(report, c, token, key)
        tab = Tab(browser, c["n1"].http)
        signing_in(report, tab, token)
        under_load(report, a, c, tab, key)
        death_and_return(report, a, c, tab, token)
        if a.counts == "proof":
            upheavals(report, c, tab, token)
        report.check("no script error, violation or outside request", not tab.faults(), tab.faults())
        tab.page.get_by_role("button", name="Sign out").press("Enter")
        left = tab.page.evaluate("JSON.stringify([sessionStorage, localStorage, document.cookie])")
        report.check("signing out forgets token and figures", token not in left and not tab.text("#view"))
        tab.page.close()


def three_regions(report: Report, a: argparse.Namespace, browser: Browser) -> None:
    with Cluster(a, report, "auth=open", EMBEDDED, NO_FAILOVER, regions=("eu", "us", "ap")) as c:
        token = c.json("n1", "admin", "token")["token"]
        tab = Tab(browser, c["n1"].http)
        tab.sign_in(token)
        tab.open("Regions")
        report.check("each with its nodes", tab.shows("#region-list", "ap 1 of 1", "eu 1 of 1", "us 1 of 1"))
        first = "#region-list tbody tr:nth-child(2)"
        report.check("what a loss would stop", tab.shows(first, "eu", "affects other regions", "the metadata"))
        measured = tab.until(lambda: all(tab.text("#region-pairs").count(unit) == 6 for unit in (" ms", "B/s")))
        report.check("round trips and traffic of six pairs", measured)
        regions = overview(c["n1"].http, token)["regions"]
        report.check("the regions' slots add up", sum(region["slots"] - 4 for region in regions) == 4096, regions)
        c["n3"].kill9()
        report.check("a region dies", tab.shows("#region-list", "ap 0 of 1"))
        report.check("and has no figures", tab.shows("#region-pairs", "ap eu – –", "eu ap –"))
        report.check("no script error, violation or outside request", not tab.faults(), tab.faults())
        tab.page.close()


def slow_gossip(report: Report, a: argparse.Namespace, browser: Browser) -> None:
    with Cluster(a, report, "auth=open", "federation.interval=60s", nodes=2) as c:
        tab = Tab(browser, c["n2"].http)
        tab.sign_in(c.json("n1", "admin", "token")["token"])
        tab.open("Network")
        skills(c["n1"], "register", "agent-7", "translate")
        report.check("a registry lags", tab.shows("#gossip", "1 of 2", "n2 differs – 0 1 relay"))
        c.run("n1", "gossip", "sync")
        report.check("and converges", tab.shows("#gossip", "2 of 2", "n2 converged – 1 0 relays"))
        tab.page.close()


def as_fifty_nodes(real: dict[str, Any]) -> dict[str, Any]:
    """Widens one node's overview to 50 nodes with full lists, whose figures change with every answer."""
    now, node = real["time_ms"], real["nodes"][0]
    names = [f"node-{n:02}" for n in range(50)]

    def member(n: int) -> dict[str, Any]:
        seen = {
            "links": ["" if to == n else "down" if to == 7 else "up" for to in range(50)],
            "round_trips_us": [300 + 9_000 * abs(n // 10 - to // 10) + now * (n + to) % 997 for to in range(50)],
            "gossip": {"agents": 900, "agrees": (now + n) % 3 == 0, "behind": (now + n) % 3, "failing": [names[7]]},
        }
        state = {"member": "dead", "report": None} if n == 7 else {"member": "alive", "report": node["report"] | seen}
        share = {"slots": 82 - (n < 4), "follows": 164, "copies_wanted": 164, "copies_whole": 160}
        return node | state | share | {"name": names[n], "zone": f"z{n // 10}"}

    moves = [{"node": name, "slots": 1 + now % 80, "to": names} for name in names]
    use = {"state": "active", "messages_today": now % 999, "bytes_today": now, "messages_quota": 999, "bytes_quota": 0}
    use |= {"stored_bytes": now, "stored_quota": 0}
    region = {"nodes": 10, "nodes_up": 9, "slots": 819, "votes": 1, "loss_stops": HOSTILE, "loss_stops_others": False}
    region |= {"round_trips_us": [now % 99_999] * 5, "sent_bytes_per_second": [now % 9_999] * 5}
    replicas = {"replicas": 3, "replicas_placed": 3, "replicas_intended": 3}
    return real | {
        "regions": [region | {"name": name} for name in (HOSTILE, "", "eu", "us", "ap")],
        "nodes": [member(n) for n in range(50)],
        "ring": {"version": 50, "slots": 4096, "moving": moves} | replicas,
        "events": [move | {"time_ms": now, "kind": "move"} for move in moves * 2],
        "tenants": [use | {"name": name} for name in ["<script>", *names[:19]]],
        "slow_readers": [{"channel": HOSTILE, "node": "", "reader": "", "behind": 9, "stalled_ms": now % 9999}] * 20,
        "slow_reader_count": 20,
    }


def cost(report: Report, node: Node, token: str) -> None:
    """Measures the node's processor time, idle work included, while a page asks every 2 s."""

    def seconds() -> float:
        threads = pathlib.Path(f"/proc/{node.pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9

    before = seconds()
    for _ in range(10):
        overview(node.http, token)
        time.sleep(2)
    share = (seconds() - before) / 20
    report.check("an open page keeps the node under 2% of a core", share < 0.02)
    report.number(f"node at {share:.2%} of a core")


def speed(report: Report, tab: Tab) -> None:
    tab.open("Cluster")
    tab.page.reload()
    for view in ("Regions", "Network", "Traffic", "Skills", "Queues", "Cluster"):
        tab.page.wait_for_timeout(5_000)
        tab.page.evaluate("(view) => (location.hash = view)", view.lower())
    tab.page.wait_for_timeout(3_000)
    probes = tab.page.evaluate("probes")
    report.check("the first view stands within 1 s", 0 < probes["firstView"] < 1_000)
    report.number(f"first view after {probes['firstView']:.0f} ms")
    report.check("no task takes 50 ms in any view", not probes["longTasks"], probes["longTasks"])
    tab.page.evaluate("setTimeout(() => { for (const end = Date.now() + 60; Date.now() < end; ); })")
    noticed = tab.until(lambda: tab.page.evaluate("probes.longTasks") != probes["longTasks"])
    report.check("the probe notices a planted long task", noticed)


def many_channels(report: Report, a: argparse.Namespace, browser: Browser) -> None:
    channels = 10_000 if a.counts == "proof" else 200
    with Node(a.bin, auth="open", keep=a.keep, extra=["--set", "loops=1"]) as node:
        token = node.posthouse("admin", "token", "-o", "name").stdout.strip()
        refused = node.posthouse("tenant", "create", "<script>", check=False)
        report.check("no account can be named <script>", "a-z" in refused.stderr, refused.stderr)
        overview(node.http, token)
        publisher = Publisher(node.grpc, None)
        for number in range(channels):
            publisher.publish(f"acme/load/{number}", mls_application(b"x"))
        publisher.finish()
        with traffic(node.grpc, None, {HOSTILE: 30} | {f"acme/load/{number}": 10 for number in range(20)}):
            tab = Tab(browser, node.http)
            tab.sign_in(token)
            report.check("a single node with all channels", tab.shows("#figures", "1 of 1", f"{channels + 1:,}"))
            tab.open("Traffic")
            spelled = HOSTILE.replace("\u202e", "\\u{202e}")
            report.check("a channel of tenant <script> is text", tab.shows("#channels tbody tr", f"{spelled} <script>"))
            SCHEMA.validate(as_fifty_nodes(overview(node.http, token)))
            tab.page.route(
                "**/state",
                lambda route: route.fulfill(
                    json=as_fifty_nodes(json.loads(ask(node.http, "/console/state", token)[2]))
                ),
            )
            tab.page.reload()
            report.check("a tenant named <script> is a word", tab.shows("#tenants td", "<script>"))
            report.check("and no element", tab.page.locator("main script, main img").count() == 0)
            tab.open("Regions")
            shown = tab.shows("#region-list", f"{spelled} 9 of 10 819 1 {spelled}")
            report.check("a region's name is text", shown and tab.shows("#region-pairs", f"{spelled} no region"))
            tab.open("Network")
            tab.page.select_option("#links select", "node-03")
            report.check("50 nodes: the links of one", tab.shows("#links", "49 links", "node-03 node-07 down"))
            tab.page.locator("#links").get_by_role("button", name="Next").press("Enter")
            report.check("long tables have pages", tab.shows("#links", "11–20 of 49"))
            if a.counts == "proof":
                speed(report, tab)
            report.check("no script error, violation or outside request", not tab.faults(), tab.faults())
            markup = "() => { try { document.body.innerHTML = '<b>'; } catch (error) { return error.name; } }"
            report.check("the policy forbids markup from strings", tab.page.evaluate(markup) == "TypeError")
            tab.page.unroute_all(behavior="ignoreErrors")
            tab.page.close()
        if a.counts == "proof":
            cost(report, node, token)


def main() -> int:
    a = arguments(__doc__, screenshots="")
    report = Report("console")
    os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", os.path.abspath(f"{a.bin}/libposthouse_agent.so"))
    if not os.path.exists(CHROMIUM):
        return report.absent("chromium")
    with chromium() as browser:
        three_nodes(report, a, browser)
        three_regions(report, a, browser)
        if a.counts == "proof":
            slow_gossip(report, a, browser)
        many_channels(report, a, browser)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
