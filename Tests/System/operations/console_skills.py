#!/usr/bin/env python3
"""The console's views of skills and calls in Chromium: five causes, timelines, hostile texts, a phone's width.

--skills 10000     instead, the catalogue with that many skills
--screenshots DIR  also writes console-skill.png for docs/operating/monitoring.md, after five minutes of calls"""

# /// rows
# [defaults]
# cores = 1
# [console-skills]
# shows = "a skill's page: five causes, hostile texts, 360 px"
# seconds = 420
# [console-many]
# shows = "the console with 10,000 skills"
# args = "--skills 10000"
# seconds = 900
# ///

import argparse
import contextlib
import json
import math
import os
import re
import sys
import time
import urllib.parse
from typing import Any

from harness.browser import CHROMIUM, Tab, ask, chromium, schema
from harness.causes import CALLS, SKILLS, Causes
from harness.lazy_package import posthouse
from harness.many_skills import publish_skills
from harness.node import Node, Report, arguments

TITLES = {skill: "healthy" if cause == "ok" else cause.replace("_", " ") for cause, skill in SKILLS.items()}
HEALTHY = SKILLS["ok"]
FAILING = SKILLS["failing_handler"]
MARKUP = "</p><script>alert(1)</script><img src=x onerror=alert(1)>[a](javascript:alert(1))"
LONG_NAME = "w" * 128
SCHEMAS = {"state": "Overview", "skills": "Results", "skill": "Skill", "record": "Record", "call": "Lookup"}


class Routes:
    """The console's data, without a browser."""

    def __init__(self, address: str, token: str) -> None:
        self._address = address
        self._token = token

    def get(self, route: str, **parameters: str) -> dict[str, Any]:
        """Raises unless the answer matches its OpenAPI description."""
        query = urllib.parse.urlencode(parameters, quote_via=urllib.parse.quote)
        found = json.loads(ask(self._address, f"/console/{route}?{query}", self._token)[2])
        schema(SCHEMAS[route]).validate(found)
        return found

    def status(self, path: str) -> int:
        return ask(self._address, f"/console/{path}", self._token)[0]


def visit(tab: Tab, skill: str) -> None:
    tab.page.goto(f"{tab.url}#skills/{skill}")
    tab.shows("#heading", skill)


def names(tab: Tab, card: str) -> list[str]:
    return tab.page.locator(f"#{card} td a").all_inner_texts()


def finds(tab: Tab, text: str, *wanted: str) -> bool:
    tab.page.get_by_label("Search the catalogue").fill(text)
    return tab.until(lambda: names(tab, "catalogue") == list(wanted))


def fits(tab: Tab) -> bool:
    """Whether neither the page nor a table scrolls sideways."""
    return tab.page.locator("html, .scroll").evaluate_all("(all) => all.every((e) => e.scrollWidth <= e.clientWidth)")


def await_refreshes(tab: Tab) -> None:
    """When the third overview is requested, the first has been shown."""
    state = f"{tab.url}/state"
    wanted = tab.requests.count(state) + 3
    tab.until(lambda: tab.requests.count(state) >= wanted)


def five_causes(report: Report, tab: Tab) -> None:
    # The frozen worker comes first, because the node closes its connection after 80 s.
    for skill, title in sorted(TITLES.items(), key=lambda item: item[1] != "frozen worker"):
        visit(tab, f"acme/{skill}")
        report.check(f"{skill}: {title}", tab.until(lambda title=title: tab.text("#diagnosis h2").lower() == title))
    visit(tab, f"acme/{SKILLS['frozen_worker']}")
    tab.page.locator("#calls summary").first.press("Enter")
    report.check("the frozen worker is listed", tab.until(lambda: re.search("silent|gone", tab.text("#workers"))))
    report.check("and has lost its lease", tab.shows("#calls .timeline", "leased to", "lease lost by", "lost after"))
    visit(tab, f"acme/{FAILING}")
    tab.page.reload()
    report.check("an address opens a skill", tab.shows("#skill-figures", f"100% {CALLS} calls"))
    report.check("with its record", tab.shows("#about", "version 1.4.0", "Summarises a document"))
    report.check("the errors are plotted", tab.until(lambda: tab.page.get_attribute("#errors path.bad", "d")))
    for plot, unit in {"rate": "/s", "errors": "/s", "waiting": " m?s", "running": " m?s"}.items():
        labels = "|".join(tab.page.locator(f"#{plot} text").all_text_contents())
        report.check(f"{plot} has axes", bool(re.fullmatch(rf"([\d.]+{unit}\|){{3}}(\d\d:\d\d\|?)+", labels)), labels)
    tab.page.locator("#calls button[value=open]").press("Enter")
    report.check("a filter of calls", tab.shows("#calls", "no open calls"))


def catalogue(report: Report, tab: Tab) -> None:
    tab.open("Skills")
    wanted = {f"acme/{skill}" for skill in [*TITLES, "transalte"] if skill != HEALTHY}
    report.check(
        "exactly the skills with problems are listed", tab.until(lambda: set(names(tab, "problems")) == wanted)
    )
    tab.page.get_by_role("button", name="never served").press("Enter")
    report.check("a misspelt skill", tab.until(lambda: names(tab, "problems") == ["acme/transalte"]))
    tab.page.locator("#problems td a").press("Enter")
    report.check("has a page", tab.shows("#view", "Never served", "no record"))
    tab.open("Skills")
    for text, skill in {
        "images": "thumbnail",
        "Invo": "invoice",
        "acme/transalte": "transalte",
        "re*h": "research",
    }.items():
        report.check(f"the search {text}", finds(tab, text, f"acme/{skill}"))
    report.check("a result has its diagnosis", tab.shows("#catalogue", "Researches a question slow handler"))
    report.check("a bad search is explained", finds(tab, "a* b*") and tab.shows("#catalogue", "one pattern"))
    visit(tab, "acme/none")
    report.check("an unknown skill", tab.shows("#diagnosis", "such skill"))


def lookup(report: Report, tab: Tab, call_id: str) -> None:
    for text, wanted in {
        "%zz": ["32 or 48 hexadecimal digits"],
        "0" * 32: ["No call with this id"],
        f"the handler has failed (call {call_id})": [
            f"errored acme/{FAILING}",
            "submitted",
            "leased to",
            "finished: errored",
        ],
    }.items():
        tab.page.get_by_label("Call id").fill(text)
        tab.page.keyboard.press("Enter")
        report.check(f"the lookup of {text}", tab.shows("#call", *wanted))


def refreshing(report: Report, tab: Tab, causes: Causes) -> None:
    visit(tab, f"acme/{HEALTHY}")
    tab.page.get_by_label("Call id").fill("half typed")
    tab.page.locator("#calls summary").nth(2).press("Enter")
    tab.shows("#calls", "held while you read")
    place = """() => [document.activeElement.closest("details[open]").dataset.key,
        Math.round(document.activeElement.getBoundingClientRect().top),
        document.querySelector("#heading input").value]"""
    before = tab.page.evaluate(place)
    for _ in range(60):
        causes.caller.call(HEALTHY, 0)
    await_refreshes(tab)
    after = tab.page.evaluate(place)
    report.check("60 newer calls leave the opened row, the focus, the scroll and a field", after == before, after)
    tab.page.locator("#calls button").first.press("Enter")
    report.check("and are shown afterwards", tab.shows("#calls", "the newest 50", "1–10 of 50"))


def hostile_texts(report: Report, tab: Tab, causes: Causes) -> None:
    record = {
        "description": f"{MARKUP}\r\nsecond line \u202eabc {'W' * 4000}",
        "version": MARKUP,
        "tags": {"kind": "hostile", "<b>": MARKUP},
        "examples": [MARKUP],
        "input_schema": {"title": MARKUP, "maximum": 2**53 + 1},
    }
    with posthouse.BlockingAgent(credential=causes.worker_credential) as worker:
        worker.skill(LONG_NAME, **record)(lambda call: None)
        worker.start()
        causes.caller.call(LONG_NAME, 1)
        elements = tab.page.locator("main :is(script, img, b, a:not([href^='#']))")
        tab.open("Skills")
        report.check("a search by tag", finds(tab, "kind=hostile", f"acme/{LONG_NAME}"))
        report.check("markup is text in the catalogue", tab.shows("#catalogue", MARKUP) and elements.count() == 0)
        report.check("which fits", fits(tab))
        tab.page.locator("#catalogue td a").press("Enter")
        report.check("a direction mark is spelled out", tab.shows("#about", f"{MARKUP} second line \\u{{202e}}abc"))
        tab.shows("#calls", "succeeded")
        for summary in tab.page.locator("main summary").all():
            summary.press("Enter")
        report.check("each part of the record is text", tab.text("#about").count(MARKUP) == 5 and not elements.count())
        report.check("a schema keeps its digits", str(2**53 + 1) in tab.text("#about"))
        report.check("the skill's page fits with everything opened", fits(tab))


def phone(report: Report, tab: Tab) -> None:
    report.check("a call fits 360 px", fits(tab))
    tab.open("Skills")
    report.check("the catalogue fits", tab.shows("#catalogue", HEALTHY) and fits(tab))
    tab.page.locator("#catalogue").get_by_role("link", name=FAILING).press("Enter")
    report.check("a skill fits", tab.shows("#calls", "errored") and fits(tab))
    box = tab.page.locator("#diagnosis").bounding_box()
    report.check("its diagnosis is on the first screen", 0 < box["y"] < 640 - box["height"], box)
    tab.page.keyboard.press("Tab")
    report.check("the keyboard continues at its top", tab.text(":focus") == "Catalogue")


def data(report: Report, routes: Routes, strangers: list[Routes]) -> None:
    routes.get("state")
    routes.get("skills")
    for skill in TITLES:
        routes.get("record", name=f"acme/{skill}")
        routes.get("call", id=routes.get("skill", name=f"acme/{skill}")["calls"][0]["id"])
    report.check("a handler's error is not shown", "model's" not in str(routes.get("skill", name=f"acme/{FAILING}")))
    statuses = {stranger.status(route) for route in SCHEMAS for stranger in strangers}
    report.check("each route requires an admin token", statuses == {403}, statuses)
    for path in [
        "skill",
        "record?name=x",
        "call",
        "skills?q=%ff",
        "skills?page_token=x",
        f"skill?name=acme/{FAILING}&calls=x",
    ]:
        report.check(f"{path} is refused", routes.status(path) == 400)


def screenshot(tab: Tab, causes: Causes, folder: str) -> None:
    """Fills the plots with calls of which more and more fail: the handler cannot sleep for a word."""
    began = time.monotonic()
    calls = 0
    while (seconds := time.monotonic() - began) < 280:
        calls += 1
        request = "never" if seconds > 150 and calls % 3 == 0 else 0.2 + 0.1 * math.sin(seconds / 30)
        with contextlib.suppress(posthouse.CallError):
            causes.caller.call(HEALTHY, request)
    tab.page.set_viewport_size({"width": 1200, "height": 610})
    visit(tab, f"acme/{HEALTHY}")
    tab.page.locator("#calls summary", has_text="errored").first.click()
    tab.shows("#about", "Translates")
    tab.page.screenshot(path=f"{folder}/console-skill.png", full_page=True)


def few_skills(report: Report, a: argparse.Namespace, node: Node, tab: Tab, routes: Routes) -> None:
    key = node.create_tenant("acme")
    tab.open("Skills")
    report.check("an empty catalogue", tab.shows("#view", "No skill is listed", "No skill reports a problem"))
    with Causes(a.bin, node.admin, f"http://{node.http}") as causes:
        causes.plant()
        with contextlib.suppress(posthouse.PosthouseError):
            causes.caller.call("transalte", 0, timeout=3)
        five_causes(report, tab)
        catalogue(report, tab)
        data(report, routes, [Routes(node.http, token) for token in ("", key)])
        refreshing(report, tab, causes)
        lookup(report, tab, causes.errors[-1].call_id)
        tab.page.set_viewport_size({"width": 360, "height": 640})
        phone(report, tab)
        hostile_texts(report, tab, causes)
        if a.screenshots:
            screenshot(tab, causes, a.screenshots)


def many_skills(report: Report, tab: Tab, routes: Routes, skills: list[str]) -> None:
    tab.open("Skills")
    report.check("a part of a name finds the last skill", finds(tab, f"*-{len(skills) - 1:05}-*", skills[-1]))
    began = time.monotonic()
    is_found = finds(tab, "idle", *skills[:20])
    seconds = time.monotonic() - began
    report.check("a search that matches every skill is shown within 2 s", is_found and seconds < 2, seconds)
    report.number(f"{len(skills)} skills searched in {seconds:.2f} s")
    tab.page.locator("#catalogue").get_by_role("button", name="Next").press("Enter")
    report.check("the second page", tab.until(lambda: names(tab, "catalogue") == skills[20:40]))
    await_refreshes(tab)
    report.check("stays, with the focus", tab.shows("#catalogue", "21–40") and tab.text(":focus") == "Next")
    report.check("the page is small", tab.page.locator("*").count() < 1000 and fits(tab))
    tab.page.locator("#catalogue td a").first.press("Enter")
    report.check("a skill opens", tab.shows("#view", skills[20], "An idle skill.", "Offline"))
    tab.page.go_back()
    report.check("Back returns to the second page", tab.until(lambda: names(tab, "catalogue") == skills[20:40]))
    overview = routes.get("state")
    report.check("idle skills are no problem", not any(queue["problem"] for queue in overview["queues"]))
    size = len(json.dumps([overview, routes.get("skills")]))
    report.check("a refresh takes under 256 KiB", size < 256 << 10, size)


def main() -> int:
    a = arguments(__doc__, skills=0, screenshots="")
    report = Report("console-many" if a.skills else "console-skills")
    if not os.path.exists(CHROMIUM):
        return report.absent("chromium")
    os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", os.path.abspath(f"{a.bin}/libposthouse_agent.so"))
    with Node(a.bin, keep=a.keep) as node, chromium() as browser:
        skills = [name for tenant in publish_skills(node, a.skills).values() for name in tenant.names]
        token = node.posthouse("admin", "token", "--read-only", "-o", "name").stdout.strip()
        routes = Routes(node.http, token)
        tab = Tab(browser, node.http)
        tab.sign_in(token)
        if skills:
            many_skills(report, tab, routes, skills)
        else:
            few_skills(report, a, node, tab, routes)
        report.check("no script error, violation or outside request", not tab.faults(), tab.faults())
        tab.page.get_by_role("button", name="Sign out").press("Enter")
        report.check("signing out forgets the skills", not tab.text("#view") and tab.page.title() == "Posthouse")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
