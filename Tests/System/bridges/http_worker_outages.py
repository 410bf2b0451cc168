#!/usr/bin/env python3
"""`posthouse-http-worker --post` before a service that stops and starts behind nginx."""

# /// rows
# [http-worker-outages]
# shows = "a backlog outlasts its service's restart behind nginx"
# pages = true
# seconds = 600
# ///

import collections
import contextlib
import http.server
import sys
import threading
import time

from harness.assistant import START
from harness.http_worker import held_port, http_worker, nginx_before
from harness.mcp_sdk import use_sdk
from harness.node import poll
from harness.package import run_cases, use_package

ARGUMENTS = use_package(__doc__, sdk="gateway")
use_sdk(ARGUMENTS.sdk, "http-worker-outages")

from posthouse import BlockingAgent, PosthouseError  # noqa: E402

SLOTS = 16
# The worker's line for an outage that its probe has shown.
DOWN = "the service is down"


class Request(http.server.BaseHTTPRequestHandler):
    """Answers "done". To "poison" it closes the connection, for which nginx answers 502."""

    def do_POST(self):
        service = self.server.service
        text = self.rfile.read(int(self.headers["Content-Length"])).decode()
        service.seen.append((text, time.monotonic()))
        if text == "poison":
            return
        status, headers = service.refusal or (200, {})
        self.send_response(status)
        for name, value in {"Content-Type": "text/plain", "Content-Length": 4, **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"done")

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    allow_reuse_port = True
    request_queue_size = 128


class Service:
    def __init__(self, case):
        self.case = case
        self.port = held_port(case)
        self.url = nginx_before(case, self.port)
        self.seen = []
        # The status and the headers for each POST, or None.
        self.refusal = None
        self._running = case.enter_context(contextlib.ExitStack())

    def start(self):
        server = self._running.enter_context(Server(("127.0.0.1", self.port), Request))
        server.service = self
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self._running.callback(server.shutdown)
        return self

    def stop(self):
        self._running.close()

    def worker(self, *words):
        return http_worker(self.case, "--post", self.url, *words).serving()

    def requests(self):
        return collections.Counter(text for text, _ in self.seen)


def submit(case, texts):
    caller = case.enter_context(BlockingAgent(credential=case.relay.credential("caller")))
    return [caller.submit(case.name, str(text), timeout=3 * START) for text in texts]


def outcomes(jobs):
    """A failure is its HTTP status."""

    def outcome(job):
        try:
            return job.result()
        except PosthouseError as error:
            return (getattr(error, "data", None) or {}).get("status", error.code)

    return collections.Counter(map(outcome, jobs))


def wait_for_starts(jobs, count):
    """Waits until one of the jobs has been at a worker so often."""
    assert poll(START, lambda: any(job.status().attempt >= count for job in jobs), 0.5)


def restart(case):
    service = Service(case).start()
    first, second = service.worker("--attempts", 3), service.worker("--attempts", 3)
    case.same("the service works through nginx", outcomes(submit(case, ["before"])), {"done": 1})
    service.stop()
    jobs = submit(case, range(300))
    assert poll(START, lambda: DOWN in first.log() and DOWN in second.log()), first.log() + second.log()
    first.process.terminate()
    case.same("a worker stops cleanly in the outage", first.process.wait(START), 0)
    third = service.worker("--attempts", 3)
    second.kill()
    assert poll(START, lambda: DOWN in third.log()), third.log()
    wait_for_starts(jobs[:SLOTS], 10)
    case.check("the skill is paused", jobs[-1].status().attempt < 5, jobs[-1].status())
    service.start()
    case.same("300 jobs outlast the outage and its workers", outcomes(jobs), {"done": 300})
    case.same("each has run once", set(service.requests().values()), {1})
    case.check("no log has a traceback", "Traceback" not in first.log() + third.log(), first.log() + third.log())


def lone_job(case):
    service = Service(case)
    service.worker("--attempts", 2)
    jobs = submit(case, ["alone"])
    wait_for_starts(jobs, 6)
    service.start()
    case.same("a lone job outlasts more starts than it has attempts", outcomes(jobs), {"done": 1})


def one_attempt(case):
    service = Service(case)
    worker = service.worker("--attempts", 1, "--concurrency", 4)
    jobs = submit(case, range(50))
    assert poll(START, lambda: DOWN in worker.log()), worker.log()
    wait_for_starts(jobs[4:12], 4)
    service.start()
    ends = outcomes(jobs)
    case.check("only the first requests fail", ends[502] in range(1, 5) and ends["done"] == 50 - ends[502], ends)
    case.same("a request without a response fails", outcomes(submit(case, ["poison"])), {502: 1})
    case.same("no request is sent twice", list(service.requests().values()), [1] * (ends["done"] + 1))


def poison(case):
    service = Service(case).start()
    worker = service.worker("--attempts", 3)
    case.same("a poison request ends although no other call comes", outcomes(submit(case, ["poison"])), {502: 1})
    case.same("it stops no others", outcomes(submit(case, ["poison", *range(100)])), {502: 1, "done": 100})
    case.same("each has had its attempts", service.requests()["poison"], 6)
    case.check("the worker has seen no outage", "calls wait" not in worker.log(), worker.log())


def maintenance(case):
    service = Service(case).start()
    worker = service.worker("--attempts", 2, "--concurrency", 4)
    for status in (503, 504):
        service.seen.clear()
        service.refusal = (status, {})
        jobs = submit(case, range(30))
        assert poll(START, lambda: max(service.requests().values(), default=0) > 2), worker.log()
        service.refusal = None
        case.same(f"jobs outlast {status} from a service that passes the probe", outcomes(jobs), {"done": 30})
    service.seen.clear()
    service.refusal = (503, {"Retry-After": 5})
    jobs = submit(case, range(30))
    assert poll(START, lambda: len(service.seen) >= 3)
    service.refusal = None
    case.same("and a 503 with Retry-After", outcomes(jobs), {"done": 30})
    early = [text for text, at in service.seen if at < service.seen[0][1] + 4.9]
    case.check("which holds back the other calls too", len(early) < 15, early)


def one_of_two_services(case):
    broken = Service(case).worker()
    Service(case).start().worker()
    case.same("a worker whose own service is up does all jobs", outcomes(submit(case, range(100))), {"done": 100})
    case.check("while the other's is down", DOWN in broken.log(), broken.log())


if __name__ == "__main__":
    cases = [restart, lone_job, one_attempt, poison, maintenance, one_of_two_services]
    sys.exit(run_cases("http-worker-outages", ARGUMENTS, cases, lanes=2))
