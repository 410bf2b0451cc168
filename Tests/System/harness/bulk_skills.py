"""Creates and abandons very many skills in the queue's own protocol.

Their keys and signatures have the real sizes, but are not valid. A relay does not check them."""

import contextlib
import os
import sys
import time
from collections.abc import Sequence

from harness.batch_stream import BatchStream, prefixed
from harness.node import ROOT, Node
from harness.relay import Tenant

sys.path.append(str(ROOT / "Tests/System"))

from specclient import Credential  # noqa: E402
from specclient.carrier import sign_in  # noqa: E402
from specclient.notation import random_number  # noqa: E402
from specclient.queue_keys import DAY, Keyring  # noqa: E402
from specclient.schema import Frame, Request, Response, encode  # noqa: E402

IN_FLIGHT = 64
STALL_SECONDS = 120


def description_of(number: int) -> str:
    return f"Answers questions about topic{number}."


def _message(*values: bytes) -> bytes:
    """Encodes a protobuf message whose fields 1, 2, ... are bytes, each below 16 KiB."""
    encoded = b""
    for number, value in enumerate(values, 1):
        high, low = divmod(len(value), 128)
        length = [low | 128, high] if high else [low]
        encoded += bytes([number << 3 | 2, *length]) + value
    return encoded


class _Publisher(BatchStream):
    def __init__(self, node: Node, tenant: Tenant) -> None:
        credential = Credential(tenant.credential, "agent-bulk")
        token = sign_in(f"http://{node.http}", credential.fields.api_key, None)
        super().__init__(node.grpc, "/posthouse.v1.QueueService/Session", token)
        self._tenant = tenant.name
        self._key = Keyring(credential, "bulk").make_key(int(time.time()))
        self._proof = credential.prove("bulk", [])
        self._attachments = 0
        self.unconfirmed: set[int] = set()
        self._send_frame(Frame.KIND_PING, stamp=1)

    def _send_frame(self, kind: int, **fields: object) -> None:
        self.output += prefixed(encode(Frame(kind=kind, **fields)))

    def publish(self, number: int) -> None:
        queue = f"{self._tenant}/s{number}"
        identity = os.urandom(32)
        # A SkillRecord in a SignedSkillRecord in a SkillListing, as in catalogue.proto.
        record = _message(queue.encode(), description_of(number).encode())
        listing = _message(_message(record, identity, os.urandom(64), self._proof[:-64] + os.urandom(64)))
        config = {"identity": identity, "keys": [self._key], "max_attempts": 5, "keep_seconds": DAY}
        worker = {"worker": random_number(), "stamp": 1, "milliseconds": 10_000, "slots": 16}
        self._attachments += 1
        self.unconfirmed.add(self._attachments)
        for request in (
            Request(kind=Request.KIND_OPEN, queue=queue, revision=1, **worker),
            Request(kind=Request.KIND_CONFIGURE, config=config, listing=listing),
        ):
            self._send_frame(Frame.KIND_MESSAGE, attachment=self._attachments, data=encode(request))

    def confirm(self, leaving: int) -> None:
        """Detaches from the skills that the node has stored, until at most so many are unconfirmed."""
        deadline = time.monotonic() + STALL_SECONDS
        while len(self.unconfirmed) > leaving:
            if time.monotonic() > deadline:
                raise TimeoutError(f"the node has not stored a skill within {STALL_SECONDS} s")
            for frame in map(Frame.FromString, self.exchange(1)):
                if frame.attachment not in self.unconfirmed:
                    continue
                if frame.kind == Frame.KIND_DETACH:
                    raise RuntimeError(f"the node refuses a skill: {frame.code}: {frame.reason}")
                if Response.FromString(frame.data).config.identity:
                    self.unconfirmed.remove(frame.attachment)
                    self._send_frame(Frame.KIND_DETACH, attachment=frame.attachment)


def abandon_skills(node: Node, tenant: Tenant, numbers: Sequence[int]) -> None:
    """Creates the skill sN for each number N."""
    with contextlib.closing(_Publisher(node, tenant)) as publisher:
        for count, number in enumerate(numbers, 1):
            publisher.publish(number)
            publisher.confirm(leaving=IN_FLIGHT)
            if count % 10_000 == 0:
                print(f"     {tenant.name} has {count:,} skills", flush=True)
        publisher.confirm(leaving=0)
