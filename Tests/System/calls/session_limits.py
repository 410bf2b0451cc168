#!/usr/bin/env python3
"""One session opens attachments up to its key's budget, and up to its own bound over two nodes. A refusal ends only
the new attachment, a killed owner only its own attachments, and a suspension the session."""

# /// rows
# [session-limits]
# shows = "65,536 attachments of one session; a key's budget; a dead owner"
# pages = true
# cores = 1
# seconds = 240
# ///

import collections
import struct
import sys
import time
from collections.abc import Callable

from h2 import events
from h2.connection import H2Connection
from harness.cluster import Cluster
from harness.node import Node, Report, Stubs, arguments
from harness.proxy import connect
from harness.session_frames import Message, frame, kind_of

PATH = "/posthouse.v1.QueueService/Session"
MOST_ATTACHMENTS = 65_536


class Callers:
    """A session whose attachments are callers. It speaks HTTP/2 itself, as grpcio sends one message at a time."""

    def __init__(self, node: Node, org: str) -> None:
        self.org = org
        token = node.token(node.create_tenant(org))
        self.socket = connect(node.grpc)
        self.socket.settimeout(90)
        self.http = H2Connection()
        self.http.initiate_connection()
        fields = {":method": "POST", ":scheme": "http", ":authority": node.grpc, ":path": PATH}
        fields |= {"content-type": "application/grpc", "authorization": f"Bearer {token}"}
        self.http.send_headers(1, list(fields.items()))
        self.unsent = bytearray()
        self.unread = bytearray()
        self.trailers: dict[bytes, bytes] = {}
        self.opened = 0
        self.answered: set[int] = set()
        self.codes: collections.Counter[str] = collections.Counter()
        self.pongs = 0

    def send(self, one: Message) -> None:
        self.unsent += struct.pack(">xI", one.ByteSize()) + one.SerializeToString()

    def read_until(self, is_done: Callable[[], object]) -> None:
        while not is_done():
            while size := min(len(self.unsent), self.http.local_flow_control_window(1), 16_384):
                self.http.send_data(1, bytes(self.unsent[:size]))
                del self.unsent[:size]
            self.socket.sendall(self.http.data_to_send())
            if self.trailers or not (data := self.socket.recv(65_536)):
                raise ConnectionError(f"the session has ended: {self.trailers}")
            for event in self.http.receive_data(data):
                if isinstance(event, events.DataReceived):
                    self.http.acknowledge_received_data(event.flow_controlled_length, 1)
                    self.receive(event.data)
                elif isinstance(event, events.TrailersReceived):
                    self.trailers = dict(event.headers)

    def receive(self, data: bytes) -> None:
        self.unread += data
        while len(self.unread) >= (end := 5 + int.from_bytes(self.unread[1:5])):
            one = Stubs.queue().SessionFrame.FromString(bytes(self.unread[5:end]))
            del self.unread[:end]
            kind = kind_of(one)
            self.pongs += kind == "PONG"
            if kind == "DETACH":
                self.codes[one.code] += 1
            if one.data or kind == "DETACH":
                self.answered.add(one.attachment)

    def open(self, count: int) -> None:
        for _ in range(count):
            self.opened += 1
            request = Stubs.queue().QueueRequest(kind="KIND_OPEN", queue=f"{self.org}/s{self.opened % 5_000}")
            self.send(frame("MESSAGE", attachment=self.opened, data=request.SerializeToString()))
        self.read_until(lambda: len(self.answered) == self.opened)

    def ping(self) -> None:
        goal = self.pongs + 1
        self.send(frame("PING"))
        self.read_until(lambda: self.pongs == goal)


def check_budget(report: Report, node: Node) -> None:
    callers = Callers(node, "acme")
    callers.open(1_000)
    callers.ping()
    is_limited = set(callers.codes) == {"rate_limited"} and callers.codes.total() <= 1_000 - 31
    report.check("attachments count against the key's budget", is_limited, callers.codes)
    node.posthouse("tenant", "suspend", "acme")
    callers.read_until(lambda: callers.trailers)
    report.check("a suspension ends the session", callers.trailers[b"posthouse-code"] == b"tenant_suspended")


def check_bound(report: Report, fleet: Cluster) -> None:
    callers = Callers(fleet.nodes["n1"], "acme")
    began = time.monotonic()
    callers.open(MOST_ATTACHMENTS + 1)
    report.number(f"{MOST_ATTACHMENTS} attachments open in {time.monotonic() - began:.1f} s")
    report.check(
        "only the attachment beyond the bound is refused", callers.codes == {"quota_exceeded": 1}, callers.codes
    )
    callers.send(frame("DETACH", attachment=1))
    callers.open(1)
    report.check("a detached one frees its place", callers.codes.total() == 1, callers.codes)
    began = time.monotonic()
    fleet.nodes["n2"].kill9()
    callers.read_until(lambda: callers.codes["unavailable"])
    callers.ping()
    ended = callers.codes["unavailable"]
    report.number(f"{ended} end in {time.monotonic() - began:.1f} s")
    report.check("the session outlasts the owner of half of them", 0.3 < ended / MOST_ATTACHMENTS < 0.7, callers.codes)


def main() -> int:
    a = arguments(__doc__ or "")
    report = Report("session-limits")
    with Node(a.bin, keep=a.keep, extra=["--set", "rate.streams=1", "--set", "rate.streams_burst=1"]) as node:
        check_budget(report, node)
    with Cluster(a, report, "rate.streams_burst=3000", nodes=2) as fleet:
        check_bound(report, fleet)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
