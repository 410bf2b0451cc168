#!/usr/bin/env python3
"""Three MLS libraries in one channel of a node: an agent of ours, the published skytale-sdk 0.3.0, and mls-rs 0.55
(agentvault-mls-rs-uniffi) on ChannelService. Each sends 1,000 paced messages and reads all of the others' in order."""

# /// rows
# [mls-talk]
# shows = "1,000 messages each way with skytale-sdk 0.3.0 and mls-rs in one channel"
# seconds = 120
# full = 120
# http3 = true
# ///

import contextlib
import os
import sys
import threading
import time
from collections.abc import Callable

import grpc
from harness.mls import NO_MLS_RS, client, rs
from harness.node import ROOT, Node, Publisher, Report, Stubs, arguments, bearer, dial, poll, read_channel
from harness.skytale_pair import Peer

CHANNEL = "acme/team/talk"


class Foreign:
    """A member that runs mls-rs, with the log for its mail."""

    def __init__(self, node: Node, token: str, host: Peer) -> None:
        own = client(b"mls-rs")
        welcome = host.do("add", package=own.generate_key_package_message().to_bytes().hex())["welcome"]
        self.group = own.join_group(None, rs.Message.from_bytes(bytes.fromhex(welcome))).group
        self.lock = threading.Lock()
        self.sent: set[bytes] = set()
        self.heard: list[str] = []
        self.publisher = Publisher(node.grpc, token)
        self.connection = dial(node.grpc)
        messages, services = Stubs.channel()
        after = max(entry.sequence for entry in read_channel(node.grpc, token, CHANNEL)) + 1
        self.log = services.ChannelServiceStub(self.connection).Read(
            messages.ReadRequest(channel=CHANNEL, from_sequence=after, follow=True), metadata=bearer(token)
        )
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        with contextlib.suppress(grpc.RpcError):  # how it ends
            for entry in self.log:
                with self.lock:
                    if entry.payload not in self.sent:
                        got = self.group.process_incoming_message(rs.Message.from_bytes(entry.payload))
                        self.heard.append(got.data.decode())

    def send(self, text: str) -> None:
        with self.lock:
            message = self.group.encrypt_application_message(text.encode()).to_bytes()
            self.sent.add(message)
        self.publisher.publish(CHANNEL, message)

    def close(self) -> None:
        self.publisher.finish()
        self.connection.close()


def paced(send: Callable[[str], object], name: str, count: int, pause: float) -> threading.Thread:
    def run() -> None:
        begin = time.monotonic()
        for number in range(count):
            time.sleep(max(0.0, begin + number * pause - time.monotonic()))
            send(f"{name} {number}")

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


def in_order(heard: list[str], names: list[str], count: int) -> str:
    """Nothing when it is all there, else what is wrong."""
    for name in names:
        found = [text for text in heard if text.startswith(name + " ")]
        wanted = [f"{name} {number}" for number in range(count)]
        if found != wanted:
            strange = next((text for text, other in zip(found, wanted, strict=False) if text != other), "none")
            return f"{len(found)} of {count} from {name}; the first out of place: {strange}"
    return "" if len(heard) == count * len(names) else f"{len(heard)} messages"


def main() -> int:
    a = arguments(__doc__, messages=1000)
    os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", f"{a.bin}/libposthouse_agent.so")
    os.environ["PYTHONPATH"] = str(ROOT / "python")
    report = Report("three libraries in a channel")
    if rs is None:
        return report.skip(NO_MLS_RS)
    count, pause = a.messages, 0.003 if a.counts == "ci" else 0.02
    with Node(a.bin, keep=a.keep) as node:
        key = node.create_tenant("acme")

        def peer(name: str, mode: str) -> Peer:
            return Peer(name, mode=mode, grpc=node.grpc, http=node.http, key=key, channel=CHANNEL)

        ours, skytale = peer("ours", "posthouse"), peer("skytale", "shim")
        ours.do("create")
        skytale.do("join", token=ours.do("invite")["token"], seconds=30)
        foreign = Foreign(node, node.token(key), ours)
        began = time.monotonic()
        senders = [
            paced(lambda text: ours.do("send", text=text), "ours", count, pause),
            paced(lambda text: skytale.do("send", text=text), "skytale", count, pause),
            paced(foreign.send, "mls-rs", count, pause),
        ]
        for sender in senders:
            sender.join(120)
        poll(60, lambda: len(foreign.heard) >= 2 * count)
        for who, got, others in (
            ("we read", ours.receive(2 * count, seconds=60), ["mls-rs", "skytale"]),
            ("skytale-sdk reads", skytale.receive(2 * count, seconds=60), ["ours", "mls-rs"]),
            ("mls-rs reads", foreign.heard, ["ours", "skytale"]),
        ):
            wrong = in_order(got, others, count)
            report.check(f"{who} every message of {' and '.join(others)} in order", not wrong, wrong)
        report.number(f"3 x {count:,} messages in {time.monotonic() - began:.1f} s")
        foreign.close()
        skytale.end()
        ours.end()
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
