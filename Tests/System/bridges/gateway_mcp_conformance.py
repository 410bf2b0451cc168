#!/usr/bin/env python3
"""The official MCP conformance suite at the gateway's own server, `/mcp`, whose tools are ordinary skills.

A proxy adds a user's token, maps the names of the tools and of one input request, and uses two replicas in turn.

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
from harness.mcp_suite import MISSING, OPTIONS, count, run_suite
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
EXCEPTIONS = {
    "they require a tool that asks for sampling or roots, and a skill can only ask questions": [
        "tools-call-sampling *",
        "input-required-result-basic-sampling *",
        "input-required-result-basic-list-roots *",
        "input-required-result-capability-check *",
        "input-required-result-multiple-input-requests *",
        "server-stateless sep-2575-server-rejects-undeclared-capability",
        "server-stateless sep-2575-missing-capability-http-400",
    ],
    "they require a tool with two open questions, and a skill asks one at a time": [
        "tasks-mrtr-input tasks-mrtr-partial-fulfillment"
    ],
    "they require a tool that runs only as a task, or becomes one after its question, which a skill does not choose": [
        "tasks-required-task-error *",
        "tasks-mrtr-composition *",
    ],
    "they require a tool that fails with an error of JSON-RPC, and a skill's error is a tool's result": [
        "tasks-lifecycle sep-2663-tasks-get-status-failed"
    ],
    "they require a new requestState in each round, which MCP does not, and replicas of 0.4.0 accept only the handle": [
        "input-required-result-multi-round sep-2322-multi-round-r2"
    ],
    "they answer without the requestState, and a question belongs to a call that has started": [
        "input-required-result-ignore-extra-params *"
    ],
    "they require allOf at the top of a tool's schema, which providers refuse, so the gateway wraps that schema": [
        "json-schema-2020-12 *-$schema",
        "json-schema-2020-12 *-additionalProperties",
        "json-schema-2020-12 *-composition-keywords-preserved",
        "json-schema-2020-12 *-conditional-keywords-preserved",
    ],
    "they recommend the field retry, and the gateway leaves the pause before a resumption to the client": [
        "server-sse-polling server-sse-retry-field"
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


def judge(report, checks):
    """Each failure and each warning must have its reason, and each reason must still apply."""
    for name in sorted(names(checks, "SKIPPED")):
        print(f"     the suite has skipped {name}")
    unexplained = names(checks, "FAILURE", "WARNING")
    for reason, patterns in (NOT_ADVERTISED | EXCEPTIONS).items():
        matches = [{name for name in unexplained if fnmatch.fnmatchcase(name, one)} for one in patterns]
        unexplained = unexplained.difference(*matches)
        if not ARGUMENTS.scenario and ARGUMENTS.revisions == OPTIONS["revisions"]:
            stale = [pattern for pattern, found in zip(patterns, matches, strict=True) if not found]
            report.check(f"{sum(map(len, matches))} checks do not pass, as {reason}", not stale, stale or "")
    errors = [f"{name_of(one)}: {one.get('errorMessage')}" for one in checks if name_of(one) in unexplained]
    report.check("all other checks pass", names(checks, "SUCCESS") and not errors, errors or "")


def name_of(check):
    return f"{check['scenario'].removeprefix('server-')} {check['id']}"


def names(checks, *statuses):
    return {name_of(one) for one in checks if one["status"] in statuses}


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
            found = run_suite(ARGUMENTS, f"{url}/mcp", revision)
            passed, failed, warned, skipped = (
                count(found, status).total() for status in ("SUCCESS", "FAILURE", "WARNING", "SKIPPED")
            )
            report.number(f"{revision}: {passed} checks pass, {failed} fail, {warned} warn, {skipped} are skipped")
            checks += found
        judge(report, checks)
        log = "".join(one.log() for one in gateways)
        report.check("the gateways log no exception", "Traceback" not in log, log.partition("Traceback")[2][:3000])
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
