#!/usr/bin/env python3
"""The gateway's plain HTTP: bodies, problems, keys, jobs, questions, and events that resume after kill -9."""

# /// rows
# [gateway-http]
# shows = "the gateway's plain HTTP: keys, jobs, questions, resumed events"
# tier = "ci"
# pages = true
# seconds = 300
# ///

import concurrent.futures
import contextlib
import http.client
import itertools
import sys

from harness.gateway import Gateway, bearer
from harness.node import poll
from harness.package import SOON, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from harness.gateway_skills import Skills, read_events  # noqa: E402

ASYNC = {"Prefer": "respond-async"}
STREAM = {"Accept": "text/event-stream"}
JSON = "application/json"


def problem(response):
    assert response.headers["content-type"] == "application/problem+json", response.text
    return response.status_code, response.json()["code"]


def shown(events):
    return [one.data if one.name == "part" else one.name for one in events]


class Checks:
    def __init__(self, case):
        self.case = case
        self.same = case.same
        self.skills = case.enter_context(Skills().served(case.relay))
        options = ["--skill", "*", "--protocols", "http", "--max-result-mib", "3"]
        self.gateway = case.enter_context(Gateway(case.relay.credential("gateway"), *options))
        self.web = self.gateway.client()

    def post(self, skill, value=None, headers=None, **more):
        return self.web.post(f"/skills/acme/{skill}", json=value, headers=headers, **more)

    @contextlib.contextmanager
    def stream(self, skill, value=None, after=""):
        headers = STREAM | ({"Last-Event-ID": after} if after else {})
        with self.web.stream("POST", f"/skills/acme/{skill}", json=value, headers=headers) as response:
            yield read_events(response.iter_lines())

    def open_request(self, skill, body, headers):
        connection = self.case.enter_context(contextlib.closing(http.client.HTTPConnection(self.gateway.address)))
        connection.request("POST", f"/skills/acme/{skill}", body, {"Content-Type": JSON} | bearer() | headers)
        return connection

    def bodies(self):
        for content_type, body, wanted in (
            (JSON, b'{"a":\r\n[1]}\n', {"a": [1]}),
            (JSON, '["é"]'.encode("utf-8-sig"), ["é"]),
            (JSON, '["é"]'.encode("utf-16"), ["é"]),
            (JSON, b"", None),
            ("text/plain; charset=ISO-8859-1", b"\xe9", "é"),
            ("image/png", b"\xff", b"\xff"),
        ):
            got = self.post("inspect", headers={"Content-Type": content_type}, content=body).json()
            self.same(f"{body} as {content_type}", got[0], repr(wanted))
        for content_type, body, status in (
            (JSON, b"{", 400),
            (JSON, b"NaN", 400),
            (JSON, b"[" * 100_000, 400),
            (JSON, b'"\\ud800"', 400),
            ("text/plain", b"\xff", 400),
            ("text/plain; charset=punycode", b"a", 415),
            ("application/x-www-form-urlencoded", b"{}", 415),
        ):
            got = self.post("echo", headers={"Content-Type": content_type}, content=body)
            self.same(f"{body[:9]} as {content_type} is refused", problem(got), (status, "bad_request"))
        trace = f"00-{'a' * 32}-{'b' * 16}-01"
        seen = self.post("inspect", headers={"traceparent": trace, "baggage": "role=admin"}).json()
        self.same("the handler gets the user and the trace, and no baggage", seen[1:], ["alice", trace, ""])

    def results(self):
        self.same("text is JSON", self.post("echo", "é\n").json(), "é\n")
        self.same("parts are an array", [self.post("spell", one).json() for one in ("", "a")], [[], ["a"]])
        self.same("or one text", self.post("spell", "abc", {"Accept": "text/plain"}).text, "abc")
        with concurrent.futures.ThreadPoolExecutor(9) as pool:
            sizes = pool.map(lambda _: len(self.post("bulk", [2 << 20, 1]).content), range(9))
            self.same("large results take turns", set(sizes), {(2 << 20) + 1})
        self.same("a result has a limit", problem(self.post("bulk", [2 << 20] * 2)), (502, "result_too_large"))
        with self.stream("bulk", [2 << 20, 2 << 20, 4 << 20]) as events:
            self.same("a stream has it for each part", [one.name for one in events], ["job", "part", "part", "failed"])

    def problems(self):
        for name in ("nope", "unlisted", "echo@peer", "%00", "*", "nope/jobs/" + "0" * 32 + "/cancel"):
            self.same(f"{name} is not found", problem(self.post(name)), (404, "not_found"))
        for query in ("timout=1", "timeout=0", "timeout=1&timeout=2", "delay=1", "group=a&affinity=b", "group="):
            self.same(f"?{query} is refused", problem(self.post(f"echo?{query}")), (400, "bad_request"))
        misfit = self.post("weigh", {"weight": "x"})
        self.same("a misfit names its field", (misfit.status_code, "weight" in misfit.json()["data"]["path"]), (422, 1))
        failed = self.post("fail")
        self.same("a handler's error", (problem(failed), failed.json()["data"]), ((424, "call_failed"), {"left": 0}))
        with self.stream("fail") as events:
            self.same("the same ends a stream", list(events)[-1].data["data"], {"left": 0})
        self.case.check("a question names the remedy", "respond-async" in self.post("approve").json()["detail"])
        refusal = [self.post("narrow", "crowd", ASYNC) for _ in range(4)][-1]
        self.same("a full backlog", (problem(refusal), "retry-after" in refusal.headers), ((503, "overloaded"), True))
        self.skills.gate("crowd").set()

    def keys(self):
        key = {"Idempotency-Key": "order-7"}
        early = self.post("gated", "keyed", key | {"Prefer": "wait=1"})
        self.same("a job that goes on is no success", problem(early), (409, "job_running"))
        self.skills.gate("keyed").set()
        runs = [self.post("gated", "keyed", {"Idempotency-Key": one}).json() for one in ("order-7", '"order-7"')]
        self.same("a repeated key runs once", runs, [1, 1])
        self.same("another body is refused", problem(self.post("gated", "other", key)), (422, "key_reused"))
        self.same("another user's key is another job", self.post("gated", "keyed", key | bearer("bob")).json(), 2)
        self.same("erasing", [self.web.delete(early.headers["location"]).status_code for _ in "12"], [204, 404])
        self.same("frees the key", self.post("gated", "keyed", key).json(), 3)

    def cancellations(self):
        connection = self.open_request("gated", '"left"', {})
        poll(SOON, lambda: self.skills.runs["left"])
        connection.close()
        self.case.check("a client that leaves cancels its call", poll(SOON, lambda: "left" in self.skills.cancelled))
        job = self.post("echo?delay=600", 1, ASYNC).json()
        self.same("a delayed job has no result", self.web.get(job["result_url"], headers=ASYNC).status_code, 202)
        self.same(
            "it is cancelled", [self.web.post(job["cancel_url"]).json()["state"] for _ in "12"], ["cancelled"] * 2
        )
        self.same("its result says so", problem(self.web.get(job["result_url"])), (409, "cancelled"))

    def resumption(self):
        with self.stream("approve") as events:
            first = list(itertools.islice(events, 3))
        self.same("a stream has the question", shown(first), ["job", "before", "question"])
        job = first[0].data
        self.gateway.restart()
        self.same("the result waits for it", problem(self.web.get(job["result_url"])), (409, "job_asking"))
        with self.stream("approve", after=first[-1].id) as events:
            answers = [{"question": first[-1].data["id"], "value": one} for one in ("yes", True, False)]
            statuses = [self.web.post(job["answer_url"], json=one).status_code for one in ({}, *answers)]
            rest = list(events)
        self.same("the first answer that fits wins", statuses, [400, 422, 204, 409])
        self.same("a new process repeats no event", shown(rest), [True, "done"])
        for what, after, status in (
            ("the last id", rest[-1].id, 204),
            ("a cut id", first[1].id[:-5], 400),
            ("a wrong cursor", f"{job['id']}~abc~~", 400),
        ):
            self.same(what, self.web.get(job["events_url"], headers={"Last-Event-ID": after}).status_code, status)
        with self.stream("stumble", "attempts") as events:
            first = list(itertools.islice(events, 2))
            self.skills.gate("attempts").set()
            self.same("a second attempt voids the parts", shown([*first, *events]), ["job", 1, "restart", 2, "done"])

    def stalled_readers(self):
        stalled = [self.open_request("bulk", str([100_000] * 200), STREAM).getresponse() for _ in range(3)]
        jobs = [one.headers["location"] for one in stalled]
        poll(3 * SOON, lambda: all(self.web.get(job).json()["state"] == "succeeded" for job in jobs))
        other = self.post("bulk", [2 << 20], bearer("bob"))
        self.same("readers that stall do not hold up another user", len(other.content), 2 << 20)


def plain_http(case):
    checks = Checks(case)
    checks.bodies()
    checks.results()
    checks.problems()
    checks.keys()
    checks.cancellations()
    checks.resumption()
    checks.stalled_readers()
    case.check("the gateway has logged no exception", "Traceback" not in checks.gateway.log(), checks.gateway.log())


if __name__ == "__main__":
    sys.exit(run_cases("gateway-http", ARGUMENTS, [plain_http]))
