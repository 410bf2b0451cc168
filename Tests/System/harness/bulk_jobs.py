"""Submits and answers millions of numbered jobs in the queue's own protocol.

Their requests and results are random bytes of the size that sealing gives, which a relay cannot tell from real ones.
The worker also opens the jobs of real agents in the same queue, and echoes them."""

import contextlib
import random
import sys
import time
from collections.abc import Iterator

from harness.batch_stream import BatchStream, prefixed
from harness.node import ROOT, Node
from harness.relay import Tenant

sys.path.append(str(ROOT / "Tests/System"))

from specclient import Credential, forms  # noqa: E402
from specclient.attachment import cost  # noqa: E402
from specclient.carrier import sign_in  # noqa: E402
from specclient.notation import random_number  # noqa: E402
from specclient.queue_keys import DAY, Keyring  # noqa: E402
from specclient.schema import Message, Request, Response, encode  # noqa: E402
from specclient.sealing import CallSession, Chain  # noqa: E402
from specclient.trust import RequestReader  # noqa: E402

PAYLOAD_BYTES = 100
IN_FLIGHT = 256
LEASE_MS = 120_000
STALL_SECONDS = 120
PROGRESS_SECONDS = 20
# A job's id is its number times this odd factor. So ids look random, and the inverse gives the number back.
ID_FACTOR = 0x9E3779B97F4A7C15F39CC0605CEDC835
ID_RANGE = 1 << 128
ID_INVERSE = pow(ID_FACTOR, -1, ID_RANGE)
# Payloads are slices of this. It is far larger than a block of the store, so compression gains nothing.
NOISE = random.Random(0).randbytes(8 << 20)

ID_BLANK = b"I" * 16
NUMBER_BLANK = b"N" * 8
BLANK_NUMBER = int.from_bytes(NUMBER_BLANK)


def _id(number: int) -> bytes:
    return (number * ID_FACTOR % ID_RANGE).to_bytes(16)


def _payload(number: int, size: int) -> bytes:
    start = number * 1021 % (len(NOISE) - size)
    return NOISE[start : start + size]


def _template(kind: int, size: int = 0, **fields: object) -> bytes:
    """Encodes a request once, with `%b` for its tag, its blank fields and its piece of `size` bytes."""
    blanks = [ID_BLANK, NUMBER_BLANK]
    if size:
        blanks.append(b"D" * size)
        fields["piece"] = {"data": blanks[-1], "last": True}
    template = prefixed(encode(Request(kind=kind, tag=BLANK_NUMBER, **fields))).replace(b"%", b"%%")
    for blank in blanks:
        template = template.replace(blank, b"%b")
    return template


class _Attachment(BatchStream):
    """An `Attach` stream that renews its lease and returns credit. With `slots`, it is a worker's."""

    def __init__(self, node: Node, keyring: Keyring, slots: int = 0) -> None:
        token = sign_in(f"http://{node.http}", keyring.credential.fields.api_key, None)
        super().__init__(node.grpc, "/posthouse.v1.QueueService/Attach", token)
        self.slots = slots
        self.leases: set[int] = set()
        self._renewed_at = 0.0
        self._answered_at = time.monotonic()
        self._reported_at = time.monotonic()
        role = {"worker" if slots else "caller": random_number()}
        self.renew(Request.KIND_OPEN, queue=keyring.queue, revision=1, **role)
        self.config = self.wait_for(Response.KIND_CONFIG).config

    def send(self, kind: int, **fields: object) -> None:
        self.output += prefixed(encode(Request(kind=kind, **fields)))

    def renew(self, kind: int = Request.KIND_RENEW, **fields: object) -> int:
        self._renewed_at = time.monotonic()
        stamp = time.monotonic_ns()
        self.send(kind, stamp=stamp, milliseconds=LEASE_MS, slots=self.slots, leases=self.leases, **fields)
        return stamp

    def responses(self, progress: str = "") -> Iterator[Message]:
        """Yields the next batch. A call that the queue ends is an error."""
        now = time.monotonic()
        if now > self._answered_at + STALL_SECONDS:
            raise TimeoutError(f"the queue has stalled for {STALL_SECONDS} s: {progress}")
        if now > self._renewed_at + 1:
            self.renew()
        if progress and now > self._reported_at + PROGRESS_SECONDS:
            self._reported_at = now
            print(f"     {progress}", flush=True)
        ended = Response.KIND_ENDED
        credit = 0
        for response in map(Response.FromString, self.exchange(1)):
            # A renewal can name a lease that has just ended.
            if response.kind == ended and response.code != "lease_lost":
                raise RuntimeError(f"{response.code}: {response.reason}; {progress}")
            if response.tag:
                self._answered_at = now
            if response.HasField("piece"):
                credit += cost(response.piece)
            yield response
        if credit:
            self.send(Request.KIND_CREDIT, bytes=credit)

    def wait_for(self, kind: int) -> Message:
        while not (found := [response for response in self.responses() if response.kind == kind]):
            pass
        return found[0]


class BulkJobs:
    """The jobs of one skill, which an agent has served before. They are numbered from 1."""

    def __init__(self, tenant: Tenant, skill: str) -> None:
        self.submitted = 0
        self.answered = 0
        self._is_answered = bytearray(1)
        self._keyring = Keyring(Credential(tenant.credential, "agent-bulk"), skill)
        now = int(time.time())
        key = self._keyring.make_key(now)
        piece = forms.Piece(forms.BYTES, bytes(PAYLOAD_BYTES))
        head = dict.fromkeys(("submission", "submitted_unix", "deadline_unix", "replay_limit_unix"), now)
        session = CallSession(self._keyring.credential, self._keyring.queue, key, key.public_key)
        self.request_bytes = len(session.seal(_id(1), [piece], result_key=bytes(16), **head)[0].data)
        self.result_bytes = len(Chain(_id(1), bytes(16)).seal(piece, True).data)

    def submit(self, node: Node, count: int) -> None:
        """Returns once the queue has stored so many further jobs."""
        goal = self.submitted + count
        self._is_answered += bytes(count)
        with contextlib.closing(_Attachment(node, self._keyring)) as caller:
            terms = {"key_id": caller.config.keys[-1].id, "milliseconds": DAY * 1000, "keyed": True}
            submit = _template(Request.KIND_SUBMIT, self.request_bytes, id=ID_BLANK, digest=BLANK_NUMBER, **terms)
            leave = _template(Request.KIND_LEAVE, id=ID_BLANK)
            stored = Response.KIND_STORED
            sent = self.submitted
            while self.submitted < goal:
                for _ in range(min(goal, self.submitted + IN_FLIGHT) - sent):
                    sent += 1
                    data = _payload(sent, self.request_bytes)
                    caller.output += submit % (_id(sent), sent.to_bytes(8, "little"), data, data[-8:])
                for response in caller.responses(f"{self.submitted:,} jobs are stored"):
                    if response.kind == stored:
                        self.submitted += 1
                        caller.output += leave % (_id(response.tag), response.tag.to_bytes(8, "little"))

    def work(self, node: Node, count: int) -> None:
        """Answers at least so many jobs, with those of real agents. It fails if one is damaged or comes twice."""
        with contextlib.closing(_Attachment(node, self._keyring, IN_FLIGHT)) as worker:
            self._keyring.update(worker.config.keys)
            config = {"identity": self._keyring.identity, "max_attempts": 5, "keep_seconds": DAY}
            worker.send(Request.KIND_CONFIGURE, config=config)
            output = _template(Request.KIND_OUTPUT, self.result_bytes)
            leased = Response.KIND_LEASE
            stored = Response.KIND_STORED
            goal = self.answered + count
            stop_stamp = 0
            has_stopped = False
            while not has_stopped or worker.leases:
                for response in worker.responses(f"{self.answered:,} jobs are answered"):
                    if response.kind == leased:
                        self._answer(worker, response, output)
                    elif response.kind == stored:
                        worker.leases.discard(response.tag)
                    elif 0 < stop_stamp <= response.stamp:
                        has_stopped = True
                if self.answered >= goal and worker.slots:
                    worker.slots = 0
                    stop_stamp = worker.renew()

    def _answer(self, worker: _Attachment, lease: Message, output: bytes) -> None:
        self.answered += 1
        worker.leases.add(lease.tag)
        number = int.from_bytes(lease.id) * ID_INVERSE % ID_RANGE
        if number > self.submitted:
            request = RequestReader(self._keyring, lease, int(time.time()))
            echo = Chain(lease.id, request.head.result_key).seal(request.pieces[0], True)
            worker.send(Request.KIND_OUTPUT, tag=lease.tag, piece=echo)
            return
        if lease.piece.data != _payload(number, self.request_bytes):
            raise RuntimeError(f"job {number} has a wrong request")
        if self._is_answered[number]:
            raise RuntimeError(f"job {number} runs a second time")
        self._is_answered[number] = True
        worker.output += output % (lease.tag.to_bytes(8, "little"), _payload(number, self.result_bytes))

    def wrong_results(self, node: Node, count: int) -> list[int]:
        """Fetches the results of so many random jobs, and returns the numbers of those that differ."""
        wrong = []
        with contextlib.closing(_Attachment(node, self._keyring)) as caller:
            for number in random.sample(range(1, self.submitted + 1), min(count, self.submitted)):
                caller.send(Request.KIND_FOLLOW, id=_id(number), tag=number, bytes=4 << 20)
                if caller.wait_for(Response.KIND_DATA).piece.data != _payload(number, self.result_bytes):
                    wrong.append(number)
                caller.send(Request.KIND_FINISH, id=_id(number), tag=number)
        return wrong
