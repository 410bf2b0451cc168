#!/usr/bin/env python3
"""One tenant publishes as fast as it can, far over its limits, on a 450 MB volume for a minute: another tenant sees no
error. Needs root (tmpfs)."""

# /// rows
# [tenant-flood]
# shows = "a tenant floods a 450 MB volume for a minute; another sees no error"
# cores = 1.5
# seconds = 240
# ///

import argparse
import contextlib
import json
import multiprocessing
import os
import sys
import time
from collections.abc import Iterator
from multiprocessing.sharedctypes import Synchronized

import grpc
from harness.disks import free_mib, small
from harness.node import Node, Report, Stubs, arguments, bearer, dial, poll, read_channel

SECONDS = 60
VOLUME_BYTES = 450_000_000


def flood(address: str, token: str, is_skytale: bool, end: float, offered: Synchronized) -> None:
    """Publishes until `end`, and opens a new stream whenever one ends. In a process of its own."""
    payload = os.urandom(1 << 20 if is_skytale else 60_000)
    messages, services = Stubs.dataplane() if is_skytale else Stubs.channel()

    def requests() -> Iterator[object]:
        while time.time() < end:
            room = str(offered.value % 7)
            if is_skytale:
                request = messages.Message()
                name = request.publish.header.destination.str_name
                name.str_component_0, name.str_component_1, name.str_component_2 = "flood", "skytale", room
                request.publish.session.session_type, request.publish.session.session_message_type = 2, 1
                request.publish.msg.app_payload.blob = payload
            else:
                request = messages.PublishRequest(channel=f"flood/service/{room}", payload=payload)
            with offered.get_lock():
                offered.value += len(payload)
            yield request

    with dial(address) as link:
        method = (
            services.DataPlaneServiceStub(link).OpenChannel if is_skytale else services.ChannelServiceStub(link).Publish
        )
        while time.time() < end:
            with contextlib.suppress(grpc.RpcError):
                for _ in method(requests(), metadata=bearer(token), timeout=end - time.time()):
                    pass


def one_round(node: Node, key: str, number: int) -> str:
    """Gets a token, publishes and reads back. The error; empty: none."""
    messages, services = Stubs.channel()
    status, answer = node.call("POST", "/v1/tokens", {}, key)
    if status >= 300:
        return f"token: {answer}"
    request = messages.PublishRequest(channel="quiet/a/b", payload=os.urandom(4096))
    try:
        with dial(node.grpc) as link:
            call = services.ChannelServiceStub(link).Publish(
                iter([request]), metadata=bearer(answer["token"]), timeout=10
            )
            if code := next(call).refusal.code:
                return code
        read = list(read_channel(node.grpc, answer["token"], "quiet/a/b", start=number, timeout=10))
    except grpc.RpcError as error:
        return error.details()
    return "" if len(read) == 1 else f"{len(read)} messages read"


def run(a: argparse.Namespace, report: Report, mount: str) -> None:
    with Node(a.bin, data=os.path.join(mount, "data"), keep=a.keep) as node:
        token, key = node.token(node.create_tenant("flood")), node.create_tenant("quiet")
        node.posthouse("tenant", "quota", "flood", "--stored", f"{a.limit_mib}MiB", "--calls", "50")
        context = multiprocessing.get_context("spawn")
        end, offered = time.time() + SECONDS, context.Value("q", 0)
        flooders = [
            context.Process(target=flood, args=(node.grpc, token, is_skytale, end, offered), daemon=True)
            for is_skytale in (False, False, True)
        ]
        for flooder in flooders:
            flooder.start()
        results: list[str] = []
        times, free = [0.0], [free_mib(mount)]

        def is_over() -> bool:
            began = time.monotonic()
            results.append(one_round(node, key, results.count("") + 1))
            times.append(time.monotonic() - began)
            free.append(free_mib(mount))
            return time.time() >= end

        poll(SECONDS + 30, is_over, 0.1)
        for flooder in flooders:
            flooder.join(10)
            flooder.kill()
        errors = [result for result in results if result]
        report.check("the flood is larger than the volume", offered.value > VOLUME_BYTES, offered.value)
        report.check("the other tenant sees no error", results and not errors, (len(errors), errors[:3]))
        report.check("the node is ready", node.get("/readyz")[0] == 200)
        stored = json.loads(node.posthouse("tenant", "show", "flood", "-o", "json").stdout).get("stored_bytes", 0)
        report.check("the tenant has reached its limit", stored >= a.limit_mib << 20, stored)
        report.number(
            f"offered {offered.value >> 20} MiB, stored {stored >> 20} MiB, at least {min(free):.0f} MiB free; "
            f"{len(results)} rounds of the other tenant, the slowest {max(times):.2f} s"
        )


def main() -> int:
    a = arguments(__doc__, limit_mib=16)  # with --limit-mib 0 the test fails
    report = Report("tenant-flood")
    if os.geteuid() != 0:
        return report.skip("NOT RUN: needs root to mount a small file system")
    small(str(VOLUME_BYTES), lambda mount: run(a, report, mount))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
