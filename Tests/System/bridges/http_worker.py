#!/usr/bin/env python3
"""`posthouse-http-worker --post` before a server of the standard library."""

# /// rows
# [http-worker]
# shows = "a plain HTTP service as a skill: cut responses, outages, TLS"
# tier = "ci"
# pages = true
# seconds = 400
# ///

import contextlib
import datetime
import gzip
import http.server
import json
import ssl
import sys
import threading
import time

from harness.assistant import START
from harness.certificates import certificates
from harness.http_worker import SECRET, folder_of, held_port, http_worker
from harness.mcp_sdk import use_sdk
from harness.node import poll
from harness.package import code_of, raised, run_cases, use_package

ARGUMENTS = use_package(__doc__, sdk="gateway")
use_sdk(ARGUMENTS.sdk, "http-worker")

from posthouse import BlockingAgent  # noqa: E402

JSON = "application/json"
EVENTS = "text/event-stream"
LINES = "application/x-ndjson"


def head(kind, status=200, **headers):
    lines = [f"{name.replace('_', '-')}: {value}\r\n" for name, value in {"Content-Type": kind, **headers}.items()]
    return f"HTTP/1.1 {status} X\r\nConnection: close\r\n{''.join(lines)}\r\n".encode()


def whole(body, kind="text/plain", status=200, **headers):
    return head(kind, status, Content_Length=len(body), **headers) + body


def chunks(*pieces):
    return b"".join(b"%x\r\n%s\r\n" % (len(piece), piece) for piece in pieces)


def chunked(kind, *pieces, **headers):
    return head(kind, Transfer_Encoding="chunked", **headers) + chunks(*pieces)


class Request(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.time = time.monotonic()
        stage = self.server.stage
        answer = stage.answers.pop(0) if stage.answers else whole(self.body, self.headers["Content-Type"])
        stage.seen.append(self)
        with contextlib.suppress(OSError):
            for data in answer(self) if callable(answer) else [answer]:
                self.wfile.write(data)


class Server(http.server.ThreadingHTTPServer):
    allow_reuse_port = True


class Stage:
    """The service sends the prepared answers, and then echoes."""

    def __init__(self, case):
        self.case = case
        self.port = held_port(case)
        self.url = f"http://127.0.0.1:{self.port}/run?v=1"
        self.caller = case.enter_context(BlockingAgent(credential=case.relay.credential("Zoë")))
        self.prepare()

    def listen(self, tls=None):
        server = self.case.enter_context(Server(("127.0.0.1", self.port), Request))
        server.stage = self
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.case.callback(server.shutdown)
        return self

    def worker(self, *words):
        return http_worker(self.case, "--post", self.url, *words).serving()

    def prepare(self, *answers):
        self.answers = list(answers)
        self.seen = []

    def call(self, *answers, request="x", **options):
        self.prepare(*answers)
        return self.caller.call(self.case.name, request, timeout=START, **options)

    def sent(self, header):
        return [one.headers[header] for one in self.seen]


def responses(case):
    stage = Stage(case).listen()
    worker = stage.worker("--attempts", 1, "--max-size", "1MiB")
    for value, kind in [({"a": "é"}, JSON), ("é", "text/plain; charset=utf-8"), (b"\xff", "application/octet-stream")]:
        case.same(f"{kind} both ways", (stage.call(request=value), stage.sent("Content-Type")), (value, [kind]))
    case.same("the caller is percent-encoded", stage.sent("Posthouse-Caller-Id"), ["acme/Zo%C3%AB"])
    case.same("the service gets its secret", stage.sent("Authorization"), [f"Bearer {SECRET}"])
    left = datetime.datetime.fromisoformat(stage.sent("Posthouse-Deadline")[0]).timestamp() - time.time()
    case.check("and the deadline", 0 < left <= START + 1, left)

    zipped = {"Content_Encoding": "gzip"}
    events = '\ufeffdata: {"a":\r\ndata: 1}\r\n\r\n: hi\n\nevent: x\rdata:42\r\rdata:  é\u2028\n\n'.encode()
    bytewise = [bytes([one]) for one in events]
    for what, answer, result in [
        ("no content", head(JSON, 204, Set_Cookie="who=ann"), None),
        ("another charset", whole(b"\xe9", "text/html; charset=latin-1"), "é"),
        ("two members of gzip, at the limit", whole(gzip.compress(b"a" * (1 << 19)) * 2, **zipped), "a" * (1 << 20)),
        ("events, byte by byte", chunked(EVENTS, *bytewise, b""), [{"a": 1}, "42", " é\u2028"]),
        ("lines", chunked(LINES, b'1\n\n"a', b'"\r\n[2]', b""), [1, "a", [2]]),
        ("a stream beyond the limit", whole(b'"%s"\n' % (b"a" * 500_000) * 3, LINES), ["a" * 500_000] * 3),
        ("an unframed object", head(JSON) + b"{}", {}),
        ("unframed events with an end", head(EVENTS) + b"data: a\n\ndata: [DONE]\n\n", ["a"]),
    ]:
        case.same(what, stage.call(answer), result)
    case.same("no cookie goes from one call to the next", stage.sent("Cookie"), [None])

    bomb = gzip.compress(b"a" * (10 << 20))
    leak = json.dumps({"detail": f"no lamps at {stage.url} for {SECRET}", "days": 3, "instance": "/run"}).encode()
    for what, answer, words in [
        ("no response", b"", "cut short"),
        ("a short body", whole(b"abc")[:-1], "cut short"),
        ("a stream without its last chunk", chunked(EVENTS, b"data: a\n\n"), "cut short"),
        ("half an event", whole(b"data: a\n", EVENTS), "cut short"),
        ("short gzip", whole(gzip.compress(b"abc")[:-4], **zipped), "cut short"),
        ("an unframed number", head(JSON) + b"12", "--allow-unframed"),
        ("unframed lines", head(LINES) + b"{}\n", "--allow-unframed"),
        ("bad JSON", whole(b"[NaN]", JSON), "not valid JSON"),
        ("a large body in gzip", whole(bomb, **zipped), "--max-size"),
        ("a large line in gzip", whole(bomb, EVENTS, **zipped), "--max-size"),
        ("a redirect", whole(b"", status=307, Location=stage.url), "follows no redirect"),
        ("a refused secret", whole(SECRET[:9].encode(), status=401), "--header-file"),
        ("a pause beyond the deadline", whole(b"", status=429, Retry_After="Fri, 31 Dec 2100 23:59:59 GMT"), "429"),
        ("an error event", whole(b"event: error\ndata: %s\n\n" % leak, EVENTS), "no lamps"),
        ("a problem", whole(leak, "application/problem+json", 409), "409 Conflict: no lamps"),
    ]:
        error = raised(stage.call, answer)
        told = f"{error} {getattr(error, 'data', '')}"
        is_discreet = SECRET[:9] not in told and "127.0.0.1" not in told and "/run" not in told
        case.check(f"{what} fails the call", words in told and is_discreet and len(stage.seen) == 1, told)
    case.same("problem details are the error's data", (error.data["status"], error.data["days"]), (409, 3))
    case.same(
        "a large request is not sent", (code_of(stage.call, request=bytes(2 << 20)), stage.seen), ("too_large", [])
    )

    asked = b'{"question": "Sure?", "schema": {"type": "boolean"}, "state": 7}'
    question = whole(asked, "application/vnd.posthouse.question+json")
    result = stage.call(question, question, on_question=lambda one: one.text == "Sure?")
    case.same("the service asks questions", result, {"state": 7, "answer": True})
    case.same("each answer has its own key", len(set(stage.sent("Idempotency-Key"))), 3)

    closed = threading.Event()

    def until_closed(request, first=b""):
        yield first
        request.rfile.read(1)
        closed.set()

    for first in (b"", chunked(LINES, b"1\n")):
        closed.clear()
        stage.prepare(lambda request, first=first: until_closed(request, first))
        job = stage.caller.submit(case.name, "x")
        assert next(iter(job.stream())) == 1 if first else poll(START, lambda: stage.seen)
        job.cancel()
        case.check(f"a cancellation closes {'an open stream' if first else 'the request'}", closed.wait(START))
    case.check("the log is clean", SECRET not in worker.log() and "Traceback" not in worker.log(), worker.log())


def outages(case):
    stage = Stage(case)
    worker = stage.worker("--attempts", 2, "--grace", "2m", "--allow-unframed")
    busy = whole(b"", status=503, Retry_After=2)
    stage.prepare(busy, whole(b"abc")[:-1], head("text/plain") + b"done")
    job = stage.caller.submit(case.name, "x")
    assert poll(START, lambda: job.status().attempt > 1, 0.2), worker.log()
    stage.listen()
    case.same("only the cut response costs an attempt, not a service that is down or busy", job.result(), "done")
    case.same("each attempt has the call's id as its key", stage.sent("Idempotency-Key"), [job.id] * 3)
    case.check("Retry-After is obeyed", stage.seen[1].time - stage.seen[0].time > 1.9)

    def after_the_signal(_):
        worker.process.terminate()
        poll(START, lambda: "stopping" in worker.log())
        yield whole(b"drained")

    case.same("SIGTERM lets a call finish", (stage.call(after_the_signal), worker.process.wait(START)), ("drained", 0))


def files(case):
    folder = folder_of(case)
    authority, *own = certificates(folder)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(*own)
    stage = Stage(case).listen(tls)
    stage.url = stage.url.replace("http:", "https:")
    distrusting = stage.worker("--grace", 0)
    job = stage.caller.submit(case.name, "x")
    case.check("an unknown CA is refused", poll(START, lambda: "certificate verify failed" in distrusting.log()))
    distrusting.process.terminate()
    distrusting.process.wait(START)
    texts = {
        "header-file": "X-Key: first\r\n",
        "description-file": "Quotes lamps",
        "input-schema": '{"type": "string"}',
    }
    for name, text in texts.items():
        (folder / name).write_text(text)
    stage.worker("--ca-file", authority, *(f"--{name}={folder / name}" for name in texts))
    case.same("the CA file is trusted", (job.result(), stage.sent("X-Key")), ("x", ["first"]))
    for what, text in [("a new secret needs no restart", "X-Key: second"), ("and outlasts a half-written file", "")]:
        (folder / "header-file").write_text(text)
        stage.call()
        case.same(what, stage.sent("X-Key"), ["second"])
    case.same("the schema is checked", code_of(stage.call, request={}), "invalid_request")
    case.check("the description is found", poll(START, lambda: stage.caller.search("lamps")))


def mistakes(case):
    url = f"http://127.0.0.1:{held_port(case)}/"
    for words, variables, status, text in [
        (["--post", url.removeprefix("http://")], {}, 2, "expected a URL"),
        (["--post", url.replace("//", f"//ann:{SECRET}@")], {}, 2, "into --header-file"),
        (["--mcp", url, "--attempts", 2], {}, 2, "--attempts requires --post"),
        (["--mcp", url], {"HTTP_ID_SECRET": ""}, 2, "fewer than 32"),
        (["--post", url], {"HTTP_HEADERS": SECRET}, 1, "line 1 of POSTHOUSE_HTTP_HEADERS"),
        (["--post", url, "--header-file", "absent"], {}, 1, "No such file"),
    ]:
        worker = http_worker(case, *words, **variables)
        case.check(text, worker.refuses(status, text) and SECRET not in worker.log(), worker.log())


if __name__ == "__main__":
    sys.exit(run_cases("http-worker", ARGUMENTS, [outages, responses, files, mistakes], lanes=3))
