#!/usr/bin/env python3
"""Two replicas of the gateway replay the first outcome of an Idempotency-Key, and store no refusal."""

# /// rows
# [gateway-keys]
# shows = "an Idempotency-Key runs a skill once, also after a timeout"
# pages = true
# seconds = 300
# ///

import asyncio
import collections
import concurrent.futures
import hashlib
import sys

from harness.gateway import Gateway
from harness.node import poll
from harness.package import SOON, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from harness.gateway_skills import read_events  # noqa: E402
from posthouse import BlockingAgent, Call, Retry  # noqa: E402

ASYNC = {"Prefer": "respond-async"}
STREAM = {"Accept": "text/event-stream"}
TIMEOUT = (504, "timeout")
CANCELLED = (409, "cancelled")
REUSED = (422, "key_reused")


def stored_key(key):
    """The form in which version 0.4.0 has stored an Idempotency-Key of Alice."""
    job_id = hashlib.sha256(key.encode()).hexdigest()[:32]
    return hashlib.sha256(f"alice\0{job_id}".encode()).hexdigest()


def outcome(response):
    return (response.status_code, response.json()["code"]) if response.is_error else response.json()


class Checks:
    def __init__(self, case):
        self.same = case.same
        self.runs = collections.Counter()
        self.credential = case.relay.credential("gateway")
        self.worker = case.enter_context(BlockingAgent(credential=case.relay.credential("worker", "*")))
        self.worker.skill("charge", attempts=1, concurrency=8, max_input=1_000)(self.charge)
        self.worker.skill("narrow", concurrency=1)(self.charge)
        self.worker.start()
        assert poll(3 * SOON, lambda: len(self.worker.search()) == 2), "the skills are not listed"
        self.gateways = [case.enter_context(Gateway(self.credential, "--skill=*", "--protocols=http")) for _ in "ab"]
        self.replicas = [one.client() for one in self.gateways]
        self.web = self.replicas[0]
        self.sdk = case.enter_context(BlockingAgent(credential=self.credential))

    async def charge(self, call: Call[str]):
        self.runs[call.input] += 1
        if call.input.startswith("retry"):
            raise Retry(0.01)
        if call.input.startswith("fail"):
            raise ValueError("the card is blocked")
        if call.input.startswith("hold"):
            await asyncio.Event().wait()
        return "charged"

    def post(self, key, body=None, headers=None, replica=0, skill="charge", **query):
        """The key is also the body, unless there is another one."""
        headers = {"Idempotency-Key": key} | (headers or {})
        return self.replicas[replica].post(f"/skills/acme/{skill}", json=body or key, headers=headers, params=query)

    def start(self, key, **more):
        job = self.post(key, headers=ASYNC, **more).json()
        assert poll(SOON, lambda: self.runs[key]), "the job has not started"
        return job

    def replays(self, what, key, wanted, runs=1):
        got = [outcome(self.post(key, replica=replica, timeout=2)) for replica in (0, 1)]
        self.same(f"both replicas replay {what}", got, [wanted] * 2)
        events = list(read_events(self.post(key, headers=STREAM, timeout=2).text.splitlines()))
        self.same("also in a stream", events[-1].data["code"], wanted[1])
        job = self.post(key, headers=ASYNC, timeout=2).json()
        self.same("and for a job", outcome(self.web.get(job["result_url"])), wanted)
        self.same("without another run", self.runs[key], runs)

    def outcomes(self):
        first = self.post("hold late", timeout=2)
        self.replays("a timeout", "hold late", TIMEOUT)
        again = self.post("hold late", replica=1, timeout=2)
        self.same("with the same problem", again.json(), first.json())
        self.web.post(self.start("hold one")["cancel_url"])
        self.replays("a cancellation", "hold one", CANCELLED)
        self.start("hold all")
        self.post("delayed", headers=ASYNC, delay=600)
        self.web.post("/skills/acme/charge/cancel")
        self.replays("the cancellation of all jobs", "hold all", CANCELLED)
        self.replays("that of a job that has not started", "delayed", CANCELLED, runs=0)
        self.replays("a dead letter", "retry", (424, "dead_letter"))
        self.replays("a handler's error", "fail", (424, "call_failed"))
        self.web.delete(first.headers["location"])
        self.same("erasing frees the key", outcome(self.post("hold late", "anew")), "charged")

    def other_bodies(self):
        job = self.start("hold other")
        self.same("a running job refuses another body", outcome(self.post("hold other", "other")), REUSED)
        self.same("and joins its own", self.post("hold other", headers=ASYNC, replica=1).json()["state"], "running")
        self.same("so does a failed handler's", outcome(self.post("fail", "other")), REUSED)
        self.web.post(job["cancel_url"])
        self.same("a cancelled job refuses another body", outcome(self.post("hold other", "other")), REUSED)
        self.same("no other body runs", self.runs["other"], 0)

    def refusals(self):
        for what, body, refusal in (("misfit", 5, (422, "invalid_request")), ("size", "x" * 1_100, (413, "too_large"))):
            got = [outcome(self.post(what, one)) for one in (body, "fits")]
            self.same(f"a refusal for a {what} is not stored", got, [refusal, "charged"])
        job = self.start("hold the slot", skill="narrow")
        self.same("a job times out in the backlog", outcome(self.post("waits", skill="narrow", timeout=1)), TIMEOUT)
        self.web.post(job["cancel_url"])
        self.same("and its repetition runs", outcome(self.post("waits", skill="narrow")), "charged")

    def stored_keys(self):
        self.sdk.call("charge", "stored", key=stored_key("stored"), strict_key=True)
        self.same("a key of 0.4.0 finds its result", (self.post("stored").json(), self.runs["stored"]), ("charged", 1))
        for runs in (1, 2):
            job = self.sdk.submit("charge", "hold stored", key=stored_key("hold stored"), strict_key=True)
            assert poll(SOON, lambda runs=runs: self.runs["hold stored"] == runs), (
                "the SDK's key has not started a call"
            )
            job.cancel()
        self.replays("the cancellation under a key of 0.4.0", "hold stored", CANCELLED, runs=2)

    def crowd(self):
        def repeat(replica):
            while self.post("hold crowd", headers=ASYNC, replica=replica, timeout=2).json()["state"] == "running":
                continue
            return outcome(self.post("hold crowd", replica=replica, timeout=2))

        self.start("hold crowd", timeout=2)
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            got = set(pool.map(repeat, (0, 1, 0, 1)))
        self.same("repetitions around the deadline start nothing", (got, self.runs["hold crowd"]), ({TIMEOUT}, 1))


def keys(case):
    checks = Checks(case)
    checks.outcomes()
    checks.other_bodies()
    checks.refusals()
    checks.stored_keys()
    checks.crowd()
    log = "".join(one.log() for one in checks.gateways)
    case.check("the gateways have logged no exception", "Traceback" not in log, log)


if __name__ == "__main__":
    sys.exit(run_cases("gateway-keys", ARGUMENTS, [keys]))
