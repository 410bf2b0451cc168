#!/usr/bin/env python3
"""The gateway's server. The words of --only:

slow_clients  the limits on time and on connections, with short timeouts in this process
odd_requests  large heads, Java's offer of h2c, pipelining and trailers, in this process
reuse         several requests on one connection, in this process
tls           a renewed certificate, IPv6, port 0, the access log and the limit of open files
burst         the memory after a burst of TLS connections
drain         a full gateway, and then SIGTERM
refusals      a taken port and bad certificates
relay_down    the probes while the relay is down
rolling       a rolling restart behind nginx under load

No call fails in the rolling restart of two gateways."""

# /// rows
# [gateway-deploy]
# shows = "the gateway: slow clients, TLS, probes, a rolling restart"
# pages = true
# seconds = 600
# ///

import asyncio
import collections
import concurrent.futures
import contextlib
import contextvars
import http.client
import json
import os
import pathlib
import resource
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading

from harness.certificates import certificates
from harness.credentials import Root
from harness.gateway import Gateway, Replicas, bearer
from harness.mcp_sdk import use_sdk
from harness.node import Node, poll
from harness.package import SOON, raised, run_cases, use_package
from harness.proxy import is_open, reserved_address

OFFER = ("--skill", "*", "--protocols", "http")
LARGE_BYTES = 32 << 20
EARLIER_PATH = contextvars.ContextVar("earlier_path", default=None)


def new_certificates(case):
    return certificates(tempfile.mkdtemp(dir=case.relay.directory), addresses=["::1"])


class Server:
    """The server in a thread. Its application echoes, but /large is large and /hold waits for the disconnect.

    /early answers without reading the body, and /fail does not answer."""

    def __init__(self, case, has_tls=False, limit=100):
        self.case = case
        self.files = new_certificates(case) if has_tls else None
        self.begun = []
        self.ended = []
        self.errors = []
        case.callback(lambda: case.same("no callback of the server has raised", self.errors, []))
        started = threading.Event()
        stop = threading.Event()
        thread = threading.Thread(target=asyncio.run, args=[self._serve(limit, started, stop)])
        thread.start()
        case.callback(thread.join)
        case.callback(stop.set)
        assert started.wait(60)

    async def _serve(self, limit, started, stop):
        from posthouse.integrations._gateway.server import certificate, http_server, sockets

        asyncio.get_running_loop().set_exception_handler(lambda _, context: self.errors.append(context))
        self.listener = sockets.listen("127.0.0.1", 0)
        identity = self.files and certificate.Certificate(*self.files[1:])
        server = http_server.HttpServer(self._answer, self.listener, identity, limit)
        self.timeouts = server.timeouts
        self.timeouts.handshake_seconds = self.timeouts.head_seconds = 600
        started.set()
        await asyncio.to_thread(stop.wait)
        await server.close()

    async def _answer(self, scope, receive, send):
        from starlette.requests import ClientDisconnect, Request
        from starlette.responses import Response

        self.begun.append(scope | {"earlier_path": EARLIER_PATH.get()})
        EARLIER_PATH.set(scope["path"])
        if scope["path"] == "/fail":
            return
        with contextlib.suppress(ClientDisconnect):
            body = b"" if scope["path"] == "/early" else await Request(scope, receive).body()
            if scope["path"] == "/hold":
                await receive()
            await Response(bytes(LARGE_BYTES) if scope["path"] == "/large" else body)(scope, receive, send)
        self.ended.append(scope["path"])

    def dial(self):
        return self.case.enter_context(socket.create_connection(self.listener.getsockname(), SOON))

    def send(self, data):
        client = self.dial()
        if self.files:
            trust = ssl.create_default_context(cafile=self.files[0])
            trust.verify_flags &= ~ssl.VERIFY_X509_STRICT
            client = self.case.enter_context(trust.wrap_socket(client, server_hostname="localhost"))
        client.sendall(data)
        return client

    @contextlib.contextmanager
    def hurried(self, timeout):
        setattr(self.timeouts, timeout, 1)
        yield
        setattr(self.timeouts, timeout, 600)


def head(path, *headers):
    return "\r\n".join([f"POST {path} HTTP/1.1", "Host: localhost", *headers, "", ""]).encode()


def response(client):
    with http.client.HTTPResponse(client) as answer:
        answer.begin()
        return answer.status, answer.read()


def problem(client):
    status, body = response(client)
    return status, json.loads(body)["code"]


def is_closed(client):
    try:
        return client.recv(1) == b""
    except OSError as error:
        return not isinstance(error, TimeoutError)


def slow_clients(case):
    for kind in ("plain", "TLS"):
        server = Server(case, kind == "TLS")
        server.send(head("/hold"))
        dripping = server.send(b"GET / HTTP/1.1\r\nSlow: ")
        with server.hurried("head_seconds"):
            case.check(f"{kind}: a head that drips is cut off", poll(SOON, lambda to=dripping: raised(to.send, b"a")))
        idle = server.send(head("/large"))
        case.check(f"{kind}: a large body arrives whole", response(idle) == (200, bytes(LARGE_BYTES)))
        with server.hurried("idle_seconds"):
            case.check(f"{kind}: an idle connection is closed", is_closed(idle))
        stalled = server.send(head("/large"))
        with server.hurried("stall_seconds"):
            poll(SOON, lambda ended=server.ended: len(ended) == 2)
        case.check(f"{kind}: a stalled reader is cut off", raised(response, stalled))
        case.same(f"{kind}: a running request outlasts these timeouts", server.ended, ["/large", "/large"])
    with server.hurried("handshake_seconds"):
        case.check("a silent handshake is cut off", is_closed(server.dial()))
    plain = server.dial()
    plain.sendall(head("/"))
    case.check("a request without TLS gets no response", raised(response, plain))

    server = Server(case, has_tls=True, limit=3)
    server.send(head("/hold"))
    poll(SOON, lambda: server.begun)
    silent = [server.dial() for _ in range(30)]
    case.same("silent connections do not shut a client out", response(server.send(head("/")))[0], 200)
    case.check("the oldest ones have made way", all(map(is_closed, silent[:-1])))
    case.check("a running request has not", "/hold" not in server.ended)


def odd_requests(case):
    from posthouse.integrations._gateway.server.sockets import defer_new_connections

    server = Server(case)
    chunked = head("/", "Transfer-Encoding: chunked")
    case.same("a head of 30 KB is accepted", response(server.send(head("/", "A: " + "a" * 30_000)))[0], 200)
    codes = {400: "bad_request", 431: "headers_too_large"}
    for what, data, status in (
        ("a head of 40 KB", head("/", "A: " + "a" * 40_000), 431),
        ("a header without an end", b"GET / HTTP/1.1\r\nA: " + b"a" * 40_000, 431),
        ("300 headers", head("/", *["A: a"] * 300), 431),
        ("a broken chunk", chunked + b"zz\r\n", 400),
        ("a body of an unknown length", head("/", "Transfer-Encoding: gzip"), 400),
        ("two lengths", head("/", "Transfer-Encoding: chunked", "Content-Length: 1"), 400),
        ("a URL without a path", head("http://localhost"), 400),
        ("a path that is not ASCII", head("/é"), 400),
        ("a TLS record", b"\x16\x03\x01\x02\x00", 400),
        ("CONNECT", b"CONNECT localhost:1 HTTP/1.1\r\n\r\n", 400),
    ):
        case.same(f"{what} gets {status}", problem(server.send(data)), (status, codes[status]))

    client = server.dial()
    for body in (b"first", b"again" * 100_000):
        client.sendall(head("/", "Connection: Upgrade", "Upgrade: h2c", f"Content-Length: {len(body)}") + body)
        case.check(f"an offer of h2c keeps its body of {len(body)} bytes", response(client) == (200, body))
    response(server.send(chunked + b"1\r\na\r\n0\r\nAuthorization: late\r\n\r\n"))
    case.check("a trailer is no header", b"authorization" not in dict(server.begun[-1]["headers"]))
    client = server.send(head("/trailer", "Transfer-Encoding: chunked") + b"0\r\nA: ")
    poll(SOON, lambda: server.begun[-1]["path"] == "/trailer")
    client.sendall(b"a" * 40_000)
    case.same("a trailer without an end gets 431", response(client)[0], 431)
    client = server.send(head("/") * 100)
    case.check("pipelining ends the connection after one response", response(client)[0] == 200 and is_closed(client))
    server.send(head("/hold") * 2).close()
    case.check("a pipelined request hides no disconnect", poll(SOON, lambda: "/hold" in server.ended))

    client = server.send(head("/large"))
    client.recv(1, socket.MSG_PEEK)
    client.sendall(head("/"))
    case.check("so does a request that comes during a response", response(client)[0] == 200 and is_closed(client))
    client = server.send(head("/", "Connection: close") + b"more")
    case.same("bytes after the last request are ignored", response(client)[0], 200)
    client = server.send(head("/fail"))
    case.check("a failed application ends the connection", response(client)[0] == 500 and is_closed(client))

    early = server.dial()
    defer_new_connections(server.listener)
    error = raised(socket.create_connection, server.listener.getsockname(), 0.2)
    case.check("a listener that is about to close lets no client in", isinstance(error, TimeoutError), error)
    early.sendall(head("/"))
    case.same("an earlier client is served", response(early)[0], 200)


def reuse(case):
    server = Server(case)
    client = server.dial()
    body = bytes(range(256)) * 4000
    chunks = b"1;name=value\r\na\r\n%x\r\n%s\r\n0\r\n\r\n" % (len(body), body)
    for headers, data, wanted in (
        (["Transfer-Encoding: chunked"], chunks, b"a" + body),
        ([f"Content-Length: {len(body)}"], body, body),
        (["Transfer-Encoding: chunked", "Connection: Upgrade", "Upgrade: h2c"], chunks, b"a" + body),
        (["Transfer-Encoding: chunked"], b"0\r\n\r\n", b""),
    ):
        client.sendall(head("/", *headers) + data)
        case.check(f"{len(wanted)} bytes arrive with {headers}", response(client) == (200, wanted))
        client.sendall(head("/early", *headers))
        case.same("a response may come before the body", response(client)[0], 200)
        client.sendall(data)
    client.sendall(head("/", "Expect: 100-continue", "Content-Length: 1"))
    case.same("a client is asked for its body", client.recv(100), b"HTTP/1.1 100 Continue\r\n\r\n")
    client.sendall(b"a")
    with http.client.HTTPResponse(client) as answer:
        answer.begin()
        case.same("a response has one date, and names no server", sorted(answer.headers), ["content-length", "date"])
    case.same("no request inherits the context of another", {scope["earlier_path"] for scope in server.begun}, {None})


class Worker:
    """The skill yields its request, and ends once the gate of that name, if there is one, is open."""

    def __init__(self, case, *gates):
        from posthouse import BlockingAgent

        self.path = f"/skills/acme/{case.name}"
        self.gates = {name: threading.Event() for name in gates}
        self.runs = []
        agent = case.enter_context(BlockingAgent(credential=case.relay.credential(case.name, case.name)))
        for gate in self.gates.values():
            case.callback(gate.set)

        @agent.skill(case.name, concurrency=16)
        def handle(call):
            self.runs.append(call.input)
            yield call.input
            if call.input in self.gates:
                self.gates[call.input].wait()

        agent.start()


def tls(case):
    authority, chain, key = new_certificates(case)
    has_ipv6 = not raised(lambda: socket.create_server(("::1", 0), family=socket.AF_INET6).close())
    if not has_ipv6:
        case.report.skip_part("IPv6")
    host = "[::1]" if has_ipv6 else "127.0.0.1"
    options = ["--cert", chain, "--key", key, "--listen", f"{host}:0", "--access-log", "--drain-delay", "600"]
    gateway = case.push(Gateway(case.relay.credential("gateway"), *OFFER, *options, "--grace", "600"))
    gateway.begin()
    resource.prlimit(gateway.process.pid, resource.RLIMIT_NOFILE, (256, 1024))
    gateway.finish_start()
    case.check("one line has the URL", gateway.url.startswith(f"https://{host}:"), gateway.url)
    case.same("the file limit is raised", resource.prlimit(gateway.process.pid, resource.RLIMIT_NOFILE)[0], 1024)
    case.check("a low hard limit is reported", "allows only 832 connections" in gateway.log(), gateway.log())
    gateway.authority = authority
    first = gateway.client("bob")
    first.get("/a%0A%1B[2J?secret=1")
    lines = poll(SOON, lambda: [json.loads(line) for line in gateway.log().splitlines() if line.startswith("{")])
    found = [(line["user"], line["status"], line["path"], line["milliseconds"] > 0) for line in lines]
    case.same("the access log has the path as text, without the query", found, [("bob", 404, "/a%0A%1B[2J", True)])

    renewed = new_certificates(case)
    shutil.copy(renewed[1], chain)
    case.check("half a renewal is reported", poll(SOON, lambda: "previous certificate stays" in gateway.log()))
    case.same("the old certificate still serves", gateway.client(None).get("/livez").status_code, 200)
    shutil.copy(renewed[2], key)
    gateway.authority = renewed[0]
    case.check("the new certificate serves", poll(SOON, lambda: not raised(gateway.client(None).get, "/livez"), 0.3))
    gateway.process.send_signal(signal.SIGINT)
    case.same("Ctrl-C waits neither for the delay nor for idle connections", gateway.process.wait(SOON), 0)
    case.check("the log has no traceback", "Traceback" not in gateway.log(), gateway.log())


def burst(case):
    authority, chain, key = new_certificates(case)
    gateway = case.enter_context(Gateway(case.relay.credential("gateway"), *OFFER, "--cert", chain, "--key", key))
    gateway.authority = authority
    status = pathlib.Path(f"/proc/{gateway.process.pid}/status")

    def memory_mib():
        return int(status.read_text().partition("RssAnon:")[2].split()[0]) / 1024

    def connect():
        client = gateway.client()
        client.get("/livez").raise_for_status()
        return client

    # glibc takes large buffers from its heap once it has freed one.
    connect().close()
    before = memory_mib()
    clients = [connect() for _ in range(100)]
    # The last connection stays open, so that the heap cannot shrink from its end.
    for client in clients[:-1]:
        client.close()
    has_shrunk = poll(30, lambda: memory_mib() < before + 8)
    case.check("closed connections give their memory back", has_shrunk, f"{before:.0f} MiB, then {memory_mib():.0f}")


def drain(case):
    pool = case.enter_context(concurrent.futures.ThreadPoolExecutor(2))
    worker = Worker(case, "short", "endless")
    options = ["--drain-delay", "4", "--grace", "8", "--max-connections", "3"]
    gateway = case.enter_context(Gateway(case.relay.credential("gateway"), *OFFER, *options))
    client = gateway.client()
    poll(SOON, lambda: client.get(worker.path).is_success)
    short, endless = (pool.submit(client.post, worker.path, json=name) for name in worker.gates)
    stream = http.client.HTTPConnection(gateway.address, timeout=60)
    case.callback(stream.close)
    headers = {"Accept": "text/event-stream", "Content-Type": "application/json"}
    stream.request("POST", worker.path, '"endless"', headers | bearer())
    poll(SOON, lambda: len(worker.runs) == 3)
    refused = client.post(worker.path, json="more")
    case.same("a full gateway asks for a retry", (refused.status_code, refused.headers.get("retry-after")), (503, "1"))
    case.check("its probes still answer", poll(SOON, lambda: client.get("/readyz").is_success))

    gateway.process.terminate()
    case.check("SIGTERM ends the readiness", poll(SOON, lambda: "draining" in client.get("/readyz").text))
    case.same("new connections are served once", client.get("/livez").headers.get("connection"), "close")
    gateway.process.terminate()
    events = stream.getresponse().read()
    case.check("a stream ends so that it can resume", b"part" in events and b"failed" not in events, events)
    case.check("the listener has closed by then", not is_open(gateway.address))
    stream.request("GET", "/livez")
    case.same("a proxy may use the stream's connection once more", stream.getresponse().status, 200)
    worker.gates["short"].set()
    case.same("a running call finishes", short.result().json(), ["short"])
    case.same("a call beyond the grace is not invited to retry", endless.result().status_code, 504)
    case.same("the exit status is 0", gateway.process.wait(60), 0)
    case.check("the log has no traceback", "Traceback" not in gateway.log(), gateway.log())


def refusals(case):
    from posthouse.integrations._gateway.server.certificate import Certificate

    _, chain, key = new_certificates(case)
    subprocess.run(
        ["openssl", "pkey", "-in", key, "-aes128", "-passout", "pass:word", "-out", f"{key}.aes"], check=True
    )
    for files, words in (
        ((chain, f"{key}.absent"), "absent: No such file"),
        ((key, chain), "in PEM are required"),
        ((chain, new_certificates(case)[2]), "the key belongs to another certificate"),
        ((chain, f"{key}.aes"), "is encrypted"),
    ):
        error = raised(Certificate, *files)
        case.check(f"a bad certificate: {words}", isinstance(error, ValueError) and words in str(error), error)
    taken = case.relay.api_url.removeprefix("http://")
    gateway = case.push(Gateway(case.relay.credential("gateway"), *OFFER, "--listen", taken))
    raised(gateway.start)
    line = f"posthouse-gateway: cannot listen on {taken}: Address already in use"
    case.same("a taken port is named", (gateway.process.poll(), gateway.log().splitlines()[-1]), (1, line))


def relay_down(case):
    programs = str(pathlib.Path(os.environ["POSTHOUSED"]).parent)
    edge = case.enter_context(reserved_address())
    node = case.enter_context(Node(programs, extra=["--edge", edge]))
    tenant = [f"{programs}/posthouse", "tenant"]
    subprocess.check_output([*tenant, "create", "acme", "--admin-socket", node.admin], stderr=subprocess.STDOUT)
    credential = Root(programs, node.home, node.admin, f"http://{edge}").create("gateway")
    node.kill9()
    client = case.enter_context(Gateway(credential, "--skill", "*")).client(None)
    case.same("the gateway starts without its relay", client.get("/livez").status_code, 200)
    case.same(
        "it is not ready, and names no address", client.get("/readyz").json()["detail"], "the relay is unreachable"
    )
    node.start()
    case.check("it is ready once the relay is up", poll(60, lambda: client.get("/readyz").is_success, 0.3))
    node.process.send_signal(signal.SIGSTOP)
    case.check("it notices a stalled relay", poll(SOON, lambda: client.get("/readyz").status_code == 503, 0.3))
    node.kill9()


def rolling(case):
    worker = Worker(case)
    options = ["--drain-delay", "5", "--user-rate", "100000"]
    replicas = case.enter_context(Replicas(case.relay.credential("gateway"), *OFFER, *options))
    for client in [gateway.client() for gateway in replicas.gateways]:
        poll(SOON, lambda client=client: client.get(worker.path).is_success)
    client = replicas.client()
    turns = [replicas.replica_of(client.get("/livez").headers) for _ in range(4)]
    case.check("nginx uses the replicas in turn", turns[0] is turns[2] is not turns[1] is turns[3])
    statuses = []
    stop = threading.Event()

    def call(client):
        while not stop.is_set():
            statuses.append(client.post(worker.path, json="hello").status_code)

    pool = case.enter_context(concurrent.futures.ThreadPoolExecutor(4))
    case.callback(stop.set)
    callers = [pool.submit(call, replicas.client()) for _ in range(4)]
    for gateway in replicas.gateways:
        case.same("a replica exits with 0", gateway.stop(), 0)
        gateway.start()
    stop.set()
    for caller in callers:
        caller.result()
    case.same("no call has failed or run twice", dict(collections.Counter(statuses)), {200: len(worker.runs)})
    case.report.number(f"{len(statuses)} calls in the rolling restart")
    case.same(
        "a body that is too large gets its problem", client.post(worker.path, json="a" * 20_000_000).status_code, 413
    )


def main():
    a = use_package(__doc__, sdk="gateway")
    use_sdk(a.sdk, "gateway-deploy")
    cases = [slow_clients, odd_requests, reuse, tls, burst, drain, refusals, relay_down, rolling]
    return run_cases("gateway-deploy", a, cases)


if __name__ == "__main__":
    sys.exit(main())
