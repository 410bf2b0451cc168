"""One skill's main queue and lane for a simulated relay: just enough to pass calls between an agent's streams."""

import itertools
from collections.abc import Callable
from dataclasses import dataclass, field

from harness.node import Stubs
from harness.queue_proxy import response
from harness.session_frames import Message, kind_of

ALL_STORED = 2**32 - 1
REGION = "eu"


@dataclass
class Attachment:
    send: Callable[[Message], None]
    queue: str
    stamp: int = 0

    @property
    def is_lane(self) -> bool:
        return self.queue.endswith(f"/{REGION}")


@dataclass
class StoredCall:
    caller: Attachment
    submission: Message
    pieces: list[Message] = field(default_factory=list)
    attempt: int = 0


class SimulatedQueues:
    def __init__(self) -> None:
        self.listing = b""
        self._config = Stubs.queue().QueueConfig()
        self._attachments: list[Attachment] = []
        # By the name of their queue, by the tag of their submission, and by that of their lease.
        self._workers: dict[str, Attachment] = {}
        self._calls: dict[int, StoredCall] = {}
        self._leases: dict[int, StoredCall] = {}
        self._tags = itertools.count(1)
        self._progress = b""

    def receive(self, request: Message, sender: Attachment) -> None:
        sender.stamp = max(sender.stamp, request.stamp)
        match kind_of(request):
            case "OPEN":
                self._attachments.append(sender)
                if request.worker:
                    self._workers[sender.queue] = sender
                sender.send(response("NEAREST", lane=REGION))
                self._show_config(sender)
            case "CONFIGURE" if not sender.is_lane:
                self._config.MergeFrom(request.config)
                self.listing = request.listing or self.listing
                for attachment in self._attachments:
                    self._show_config(attachment)
            case "RENEW":
                sender.send(response("RENEWED", stamp=request.stamp, workers=1, fence=self._fence(sender)))
            case "SUBMIT":
                self._submit(request, sender)
            case "STATUS":
                stage = "QUEUE_STAGE_RUNNING"
                sender.send(response("STATUS", tag=request.tag, stage=stage, attempt=1, progress=self._progress))
            case "FOLLOW":
                sender.send(response("ENDED", tag=request.tag, code="overloaded", retry_after_ms=100))
            case _ if request.tag in self._leases:
                self._work(request, sender, self._leases[request.tag])

    @staticmethod
    def _fence(to: Attachment) -> dict[str, int]:
        return {"owner": 1, "stamp": to.stamp, "lease_ms": 1000}

    def _show_config(self, to: Attachment) -> None:
        to.send(response("CONFIG", config=self._config, revision=3, workers=1, lanes=[REGION], fence=self._fence(to)))

    def _submit(self, request: Message, caller: Attachment) -> None:
        call = self._calls.setdefault(request.tag, StoredCall(caller, request))
        call.pieces.append(request.piece)
        caller.send(response("STORED", tag=request.tag, count=ALL_STORED if request.piece.last else len(call.pieces)))
        if request.piece.last:
            self._lease(call)

    def _lease(self, call: StoredCall) -> None:
        worker = self._workers.get(call.caller.queue)
        if worker is None or call.attempt == 3:
            return call.caller.send(response("ENDED", tag=call.submission.tag, code="dead_letter"))
        call.attempt += 1
        tag = next(self._tags)
        self._leases[tag] = call
        grant = response("LEASE", tag=tag, id=call.submission.id, key_id=call.submission.key_id, piece=call.pieces[0])
        grant.MergeFrom(response("LEASE", stamp=worker.stamp, tenant="acme", milliseconds=5000, attempt=call.attempt))
        # A first grant has no budget, like one from a node of version 0.3.0.
        if call.attempt > 1:
            grant.MergeFrom(response("LEASE", budget={"limit": 5, "counted": 2, "starts": 2}, asks_first=True))
        worker.send(grant)
        for piece in call.pieces[1:]:
            worker.send(response("DATA", tag=tag, piece=piece))

    def _work(self, request: Message, worker: Attachment, call: StoredCall) -> None:
        self._progress = request.progress or self._progress
        match kind_of(request):
            case "BEGIN":
                worker.send(response("BEGUN", tag=request.tag))
            case "OUTPUT":
                worker.send(response("STORED", tag=request.tag, count=request.piece.index + 1))
                call.caller.send(response("DATA", tag=call.submission.tag, lease=request.tag, piece=request.piece))
            case "RETRY" | "RELEASE" | "REJECT":
                worker.send(response("ENDED", tag=request.tag, code="lease_lost"))
                # The lane closes, so the call moves to the main queue.
                if call.caller.is_lane:
                    call.caller.send(response("ENDED", tag=call.submission.tag, code="lane_closed", attempt=1))
                else:
                    self._lease(call)
