#!/usr/bin/env python3
"""The cases of grpc_interop.py over HTTP/3. grpcio speaks only HTTP/2, so a bridge on aioquic carries its calls."""

# /// rows
# [grpc-http3]
# shows = "the gRPC interop cases over HTTP/3, with aioquic as the peer"
# args = "--counts proof"
# tier = "proof"
# programs = ["grpcpeer"]
# alone = true
# seconds = 900
# ///

import contextlib
import os
import tempfile
from collections.abc import Callable

from aioquic.h3.exceptions import InvalidConnectionStateError
from harness.grpc_cases import CASES, Peer, World, equal, expect, still_serves, stubs
from harness.h3 import GRPC, Client
from harness.h3_bridge import H3_REQUEST_CANCELLED, Bridge, self_signed
from harness.node import Report, arguments

ECHO, H3_EXCESSIVE_LOAD = "/posthouse.test.Echo/Stream", 0x107

# Cases about TCP, its TLS, HTTP/1.1 or frames that HTTP/3 does not have. http3.py tests QUIC's counterparts.
OF_TCP = ("unix_socket", "tls", "ping_flood", "settings_flood", "continuation_flood", "garbage", "http", "slow", "idle")


def declared_gigabyte(w: World) -> None:
    with Client(w.peer.quic, w.peer.certificate) as client:
        before = w.peer.memory()
        answer = client.ask(ECHO, b"\0" + (1 << 30).to_bytes(4, "big") + bytes(1000), GRPC)
        equal(answer.fields.get("grpc-status"), "8", "status")
        expect(w.peer.memory() - before < 4096, "memory grew")
    still_serves(w)


def rapid_reset(w: World) -> None:
    head = {":method": "POST", ":scheme": "https", ":authority": "localhost", ":path": ECHO} | GRPC
    with Client(w.peer.quic, w.peer.certificate) as client:
        with contextlib.suppress(InvalidConnectionStateError):
            for _ in range(60):
                streams = []
                for _ in range(300):
                    streams.append(client.quic.get_next_available_stream_id())
                    client.send_fields(streams[-1], head)
                # A reset would take the place of headers that have not left.
                client.ask("/")
                for stream in streams:
                    client.quic.reset_stream(stream, H3_REQUEST_CANCELLED)
        equal(client.closing(), H3_EXCESSIVE_LOAD, "the connection's end")
    expect(w.peer.counts()["floods"] > 0, "the flood was not counted")
    still_serves(w)


def header_list_too_large(w: World) -> None:
    with Client(w.peer.quic, w.peer.certificate) as client:
        answer = client.ask(ECHO, b"", GRPC | {f"x-{number}": "y" * 300 for number in range(60)})
        expect(answer.fields.get("grpc-status", "0") != "0" and not answer.body, f"no refusal: {answer}")
    still_serves(w)


def not_grpc(w: World) -> None:
    """One port serves gRPC and HTTP, so the request reaches the HTTP service, which names its path."""
    with Client(w.peer.quic, w.peer.certificate) as client:
        fields = client.ask(ECHO, b"", {"content-type": "text/plain"}).fields
        equal((fields.get("x-path"), fields.get("grpc-status")), (ECHO, None), "path and status")


# In the place of the cases that write HTTP/2's frames by hand.
BY_HAND = {case.__name__: case for case in (declared_gigabyte, rapid_reset, header_list_too_large, not_grpc)}


def failure(case: Callable[[World], None], world: World) -> str:
    try:
        case(world)
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    return ""


def interop_cases(report: Report, programs: str, only: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        certificate, key = self_signed(folder)
        peer = Peer(f"{programs}/grpcpeer", certificate, key, f"{folder}/grpc.sock")
        try:
            world = World(peer, *stubs(folder), Bridge(peer.quic, certificate).address)
            for case in CASES:
                if case.__name__.startswith(only) and not case.__name__.startswith(OF_TCP):
                    fault = failure(BY_HAND.get(case.__name__, case), world)
                    report.check(case.__name__, not fault, fault)
        finally:
            peer.process.kill()


def main() -> int:
    options, report = arguments(__doc__ or "", only=""), Report("gRPC over HTTP/3")
    interop_cases(report, options.bin, options.only)
    return report.finish()


if __name__ == "__main__":
    # grpcio's threads of cancelled calls would hold the interpreter.
    os._exit(main())
