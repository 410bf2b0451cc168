#!/usr/bin/env python3
"""The official MCP conformance suite at the gateway's own server, `/mcp`, whose tools are ordinary skills.

A proxy adds a user's token, maps the names of the tools and of one input request, and uses two replicas in turn.
By the suite's own rule, a server conforms to a revision if no scenario that this revision scores has a failed check.
The suite scores resources and prompts even at a server that advertises none.

With the suite's version 0.2.0, 63 checks of 2025-11-25 pass, 16 fail and 4 are skipped. For 2026-07-28, the numbers are
155, 27 and 7. The scored failures require resources, prompts, completions, logging, sampling or roots.

--suite COMMAND   the program of the npm package @modelcontextprotocol/conformance; default: $MCP_CONFORMANCE
--revisions LIST  the revisions of MCP; default: both
--scenario NAME   one scenario in place of all that a revision requires"""

# /// rows
# [gateway-mcp-conformance]
# shows = "the official MCP suite at /mcp, with ordinary skills as tools (npm)"
# tier = "proof"
# needs = ["network"]
# pages = true
# seconds = 600
# ///

import contextlib
import fnmatch
import http.client
import http.server
import itertools
import json
import re
import sys
import threading

from harness.gateway import Gateway, bearer
from harness.mcp_suite import MISSING, OPTIONS, count, run_suite, unscored_scenarios
from harness.node import Report
from harness.package import SOON, use_package

ARGUMENTS = use_package(__doc__, **OPTIONS)

from harness import mcp_suite_skills  # noqa: E402
from posthouse import BlockingAgent  # noqa: E402
from posthouse.testing import Relay  # noqa: E402

PREFIX = "acme__"
# The checks that fail or warn, by reason. A pattern matches "scenario check".
NOT_ADVERTISED = {
    "the server advertises no resources": ["resources-*", "sep-2164-resource-not-found *", "caching *-resources-*"],
    "the server advertises no prompts": [
        "prompts-*",
        "caching *-prompts-*",
        "input-required-result-non-tool-request *",
    ],
    "the server advertises no completions": ["completion-complete *"],
    "the server advertises no logging": ["logging-set-level *", "tools-call-with-logging *"],
}
# These failures count in the suite's score. Sampling and roots are capabilities of a client, which a server may use.
SCORED_EXCEPTIONS = {
    "they require a tool that asks for sampling or roots, and a skill can only ask questions": [
        "tools-call-sampling *",
        "input-required-result-basic-sampling *",
        "input-required-result-basic-list-roots *",
        "input-required-result-capability-check *",
        "input-required-result-multiple-input-requests *",
    ],
    "they require a tool that is refused for lack of sampling, and a skill requires no capability before it runs": [
        "server-stateless sep-2575-server-rejects-undeclared-capability",
        "server-stateless sep-2575-missing-capability-http-400",
    ],
}
# These checks only warn, or are in scenarios that the suite does not score.
UNSCORED_EXCEPTIONS = {
    "they require a tool with two open questions, and a skill asks one at a time": [
        "tasks-mrtr-input tasks-mrtr-partial-fulfillment"
    ],
    "they require a tool that runs only as a task, and any client may call any skill": ["tasks-required-task-error *"],
    "they require a question before the task, and clients of 0.4.0 get each question in its task": [
        "tasks-mrtr-composition *"
    ],
    "they require a tool that fails with an error of JSON-RPC, and a skill's error is a tool's result": [
        "tasks-lifecycle sep-2663-tasks-get-status-failed"
    ],
    "they answer a question that no call has asked yet, and an answer counts only for the question that it names": [
        "input-required-result-ignore-extra-params *"
    ],
    "they require allOf at the top of a tool's schema, which providers refuse, so the gateway wraps that schema": [
        "json-schema-2020-12 *-composition-keywords-preserved",
        "json-schema-2020-12 *-conditional-keywords-preserved",
    ],
    "they require $schema, and the gateway drops it as it rewrites each schema to MCP's default dialect": [
        "json-schema-2020-12 *-$schema"
    ],
}
# The server chooses the name of an input request, but the suite expects this one from this tool.
NAMING_TOOL = b"test_input_required_result_elicitation"
REQUEST_NAME = b'"user_name"'


class Proxy(http.server.BaseHTTPRequestHandler):
    """Leaves all else as it is, as the suite also checks how the server treats malformed headers."""

    def forward(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        is_tool_call = b'"tools/call"' in body
        if is_tool_call:
            body = re.sub(rb'("params": ?\{.*?"name": ?")', rb"\1" + PREFIX.encode(), body, count=1)
        self.maps_request_name = NAMING_TOOL in body
        if self.maps_request_name:
            body = body.replace(REQUEST_NAME, self.server.request_name)
        with contextlib.closing(http.client.HTTPConnection(next(self.server.replicas), timeout=SOON * 3)) as gateway:
            gateway.putrequest(self.command, self.path, skip_host=True, skip_accept_encoding=True)
            for name, value in [*self.headers.items(), *bearer().items()]:
                if name.lower() == "mcp-name" and is_tool_call:
                    value = PREFIX + value
                if name.lower() != "content-length":
                    gateway.putheader(name, value)
            gateway.putheader("Content-Length", len(body))
            gateway.endheaders(body)
            with contextlib.suppress(ConnectionError):
                self.send_back(gateway.getresponse())

    def send_back(self, response):
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() not in ("connection", "content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.end_headers()
        for line in response:
            if self.maps_request_name and (found := re.search(rb'"inputRequests":\{("[^"]+")', line)):
                self.server.request_name = found[1]
                line = line.replace(found[1], REQUEST_NAME)
            self.wfile.write(line.replace(f'"name":"{PREFIX}'.encode(), b'"name":"'))

    do_GET = do_POST = do_DELETE = forward


def run_revision(report, url, revision):
    """The checks, each with its weight: "scored", "warning", or the suite's reason not to score its scenario."""
    checks = run_suite(ARGUMENTS, url, revision)
    unscored = unscored_scenarios(ARGUMENTS, revision)
    for check in checks:
        own_weight = "warning" if check["status"] == "WARNING" else "scored"
        check["weight"] = unscored.get(check["scenario"].removeprefix("server-"), own_weight)
    passed, failed, warned, skipped = (
        count(checks, status).total() for status in ("SUCCESS", "FAILURE", "WARNING", "SKIPPED")
    )
    report.number(f"{revision}: {passed} checks pass, {failed} fail, {warned} warn, {skipped} are skipped")
    scored = [one for one in checks if one["weight"] in ("scored", "warning")]
    failures = [one for one in scored if one["status"] == "FAILURE"]
    not_advertised = list(itertools.chain(*NOT_ADVERTISED.values()))
    others = scenarios(one for one in failures if not matches(one, not_advertised))
    report.number(
        f"{revision}: {len(scenarios(scored) - scenarios(failures))} of {len(scenarios(scored))} scored scenarios "
        f"pass, {len(scenarios(failures) - others)} fail only for what is not advertised, {len(others)} fail otherwise"
    )
    return checks


def judge(report, checks):
    """Each failure and each warning must have its reason, and each reason must still apply."""
    for name in sorted({name_of(one) for one in checks if one["status"] == "SKIPPED"}):
        print(f"     the suite has skipped {name}")
    unexplained = [one for one in checks if one["status"] in ("FAILURE", "WARNING")]
    for reason, patterns in (NOT_ADVERTISED | SCORED_EXCEPTIONS | UNSCORED_EXCEPTIONS).items():
        found = [one for one in unexplained if matches(one, patterns)]
        if reason not in NOT_ADVERTISED:
            found = [one for one in found if (one["weight"] == "scored") == (reason in SCORED_EXCEPTIONS)]
        unexplained = [one for one in unexplained if one not in found]
        if not ARGUMENTS.scenario and ARGUMENTS.revisions == OPTIONS["revisions"]:
            stale = [pattern for pattern in patterns if not any(matches(one, [pattern]) for one in found)]
            weights = ", ".join(sorted({one["weight"] for one in found}))
            what = f"{len(set(map(name_of, found)))} checks ({weights}) do not pass, as {reason}"
            report.check(what, not stale, stale or "")
    errors = [f"{name_of(one)} ({one['weight']}): {one.get('errorMessage')}" for one in unexplained]
    report.check("all other checks pass", count(checks, "SUCCESS") and not errors, errors or "")


def name_of(check):
    return f"{check['scenario'].removeprefix('server-')} {check['id']}"


def matches(check, patterns):
    return any(fnmatch.fnmatchcase(name_of(check), one) for one in patterns)


def scenarios(checks):
    return {one["scenario"] for one in checks}


def advertised(gateway):
    hello = {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
    request = {"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": hello}
    text = gateway.client().post("/mcp", json=request, headers={"accept": "application/json, text/event-stream"}).text
    return {name for name, one in json.loads(text.partition("data: ")[2])["result"]["capabilities"].items() if one}


def main() -> int:
    report = Report("gateway-mcp-conformance")
    if not ARGUMENTS.suite:
        return report.skip(MISSING)
    with contextlib.ExitStack() as stack:
        relay = stack.enter_context(Relay())
        mcp_suite_skills.serve(stack.enter_context(BlockingAgent(credential=relay.credential("worker", "*"))))
        proxy = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy))
        url = f"http://127.0.0.1:{proxy.server_port}"
        options = ["--skill", "acme/*", "--protocols", "mcp", "--public-url", url]
        credential = relay.credential("gateway")
        gateways = [stack.enter_context(Gateway(credential, *options)) for _ in "ab"]
        proxy.replicas = itertools.cycle([one.address for one in gateways])
        proxy.request_name = REQUEST_NAME
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        stack.callback(proxy.shutdown)
        report.check("a request without a token is refused", gateways[0].client(None).post("/mcp").status_code == 401)
        report.check("the server advertises tools and tasks", advertised(gateways[0]) == {"tools", "tasks"})
        checks = []
        for revision in ARGUMENTS.revisions.split(","):
            checks += run_revision(report, f"{url}/mcp", revision)
        judge(report, checks)
        log = "".join(one.log() for one in gateways)
        report.check("the gateways log no exception", "Traceback" not in log, log.partition("Traceback")[2][:3000])
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
