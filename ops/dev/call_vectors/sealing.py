"""Requests and results, as in docs/specification/sealing.md."""

import base64
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from .agents import CALLER, DAY, NOW, OTHER_ROOT_SEED, PLAIN, QUEUE, ROTATED, WORKER, Agent, queue_key
from .notation import (
    Case,
    altered,
    ed25519_public,
    encode,
    export,
    fixed,
    labelled,
    mac,
    seal,
    sha,
    sign,
    x25519_public,
)

CALL_ID = fixed("call id", 16)
RESULT_KEY = fixed("result key", 16)
# Each piece's form and data. The split text is cut inside a character.
Pieces = Sequence[tuple[int, bytes]]
TEXT: Pieces = ((0x02, b"hello"),)
SPLIT_TEXT: Pieces = ((0x82, b"caf\xc3"), (0x02, b"\xa9"))
STREAM: Pieces = ((0x43, b"1"), (0x43, b'{"a":2}'), (0x40, b""))


def chain(name: str, key: bytes, pieces: Pieces, authentication: Sequence[bytes] = ()) -> list[Case]:
    """`authentication` has a key for each of the first pieces. The others get a nonce that stands for a random one."""
    sealed = b""
    cases = []
    for index, (form, body) in enumerate(pieces):
        last = index == len(pieces) - 1
        plain = bytes([form]) + body
        associated = CALL_ID + index.to_bytes(4) + bytes([last]) + sealed[-16:]
        nonce = fixed(f"{name} {index}", 12)
        if index < len(authentication):
            nonce = mac(authentication[index], len(CALL_ID).to_bytes(8) + associated + plain)[:12]
        sealed = seal(key, nonce, associated, plain)
        cases.append(Case(associated=associated, last=last, data=sealed))
    return cases


def opened(pieces: Pieces) -> list[Case]:
    return [Case(form=form, data=data) for form, data in pieces]


@dataclass
class Request:
    name: str
    verdict: str
    caller: Agent = CALLER
    worker: Agent = WORKER
    pieces: Pieces = TEXT
    # The lease's lane, tenant and agent.
    lane: str = ""
    tenant: str = "acme"
    bound_agent: str = ""
    # Departures from an ordinary request.
    head: Case = field(default_factory=Case)
    head_length: int | None = None
    agrees: bool = True
    authenticated_pieces: int | None = None
    purpose: str = "call session"

    def session(self) -> tuple[Case, Case]:
        """Returns the session's intermediate values, and its fields of the head."""
        key = queue_key(self.worker)
        public = x25519_public(key["private"])
        first = export(public, "posthouse call", fixed(f"{self.name}: first export"))
        content = sha(first["encapsulated"]) + sha(public) + f"{QUEUE} {self.caller.agent}".encode()
        process_key = fixed("process key")
        values = Case(process_key=process_key, export=first, session_key=first["secret"][:16], content=content)
        head = Case(agent=self.caller.agent, public_key=ed25519_public(process_key), agreement=b"")
        head["signature"] = sign(process_key, labelled("posthouse call", content))
        if self.agrees and self.caller.has_credential:
            second = export(key["agreement_key"], "posthouse call authentication", fixed(f"{self.name}: second export"))
            values["authentication"] = second
            head["agreement"] = second["encapsulated"]
        values |= self.caller.prove(self.purpose, [content, head["public_key"], head["agreement"]])
        head["proof"] = values.pop("proof")
        return values, head

    def case(self) -> Case:
        session, fields = self.session()
        fields |= Case(
            result_key=RESULT_KEY,
            submission=0x8123456789ABCDE8,
            submitted_unix=NOW,
            deadline_unix=NOW + 60,
            replay_limit_unix=NOW + 60 + 7 * DAY,
            lane=self.lane,
        )
        head = encode("CallHead", **fields | self.head)
        (form, data), *rest = self.pieces
        bodies = [(form, (self.head_length or len(head)).to_bytes(4) + head + data), *rest]
        keys = [session["authentication"]["secret"]] * len(bodies) if "authentication" in session else []
        pieces = chain(self.name, session["session_key"], bodies, keys[: self.authenticated_pieces])
        pieces[0]["data"] = session["export"]["encapsulated"] + pieces[0]["data"]
        case = Case(name=self.name, verdict=self.verdict, worker=self.worker.name, lane=self.lane)
        case |= Case(tenant=self.tenant, agent=self.bound_agent, id=CALL_ID, pieces=pieces)
        if self.verdict != "rejected":
            case |= Case(session=session, head=head, opened=opened(self.pieces))
        return case


def requests() -> list[Case]:
    expired = replace(CALLER, expires=NOW - 61)
    made = [
        Request("one piece", "verified", bound_agent=CALLER.agent),
        Request("a split text in a lane", "verified", pieces=SPLIT_TEXT, lane="eu"),
        Request("a stream to generation 3", "verified", worker=ROTATED, pieces=STREAM),
        Request("submitted before its certificate expired", "verified", expired, head=Case(submitted_unix=NOW - 100)),
        Request("plain API keys", "unverified", PLAIN, PLAIN),
        Request("an expired certificate", "unverified", expired),
        Request("another root", "unverified", replace(CALLER, root=OTHER_ROOT_SEED)),
        Request("a lease that names another tenant", "unverified", tenant="globex"),
        Request("no agreement", "unverified", agrees=False),
        Request("a random nonce", "rejected", authenticated_pieces=0),
        Request("a random nonce in the second piece", "rejected", pieces=SPLIT_TEXT, authenticated_pieces=1),
        Request("sealed for another queue of the skill", "rejected", head=Case(lane="eu")),
        Request("a token of another agent", "rejected", bound_agent="shop"),
        Request("a name outside the certificate", "rejected", replace(CALLER, agent="shop")),
        Request("a proof for another purpose", "rejected", purpose="member"),
        Request("a wrong signature", "rejected", head=Case(signature=sign(fixed("process key"), b""))),
        Request("a short result key", "rejected", head=Case(result_key=RESULT_KEY[:15])),
        Request("a head beyond the piece", "rejected", head_length=0xFFFFFFFF),
        Request("past the replay limit", "rejected", head=Case(replay_limit_unix=NOW - 61)),
    ]
    return [one.case() for one in made] + [Request("another call's id", "rejected").case() | Case(id=altered(CALL_ID))]


def bundle(pieces: Pieces, extra: bytes = b"") -> Pieces:
    return [(0x05, b"".join(bytes([form]) + len(data).to_bytes(2) + data for form, data in pieces) + extra)]


def results() -> list[Case]:
    def case(name: str, pieces: Pieces, **expected: object) -> Case:
        return Case(name=name, id=CALL_ID, result_key=RESULT_KEY, pieces=chain(name, RESULT_KEY, pieces)) | expected

    failing = [(0x42, b"a"), (0x04, b"call_failed no such day")]
    valid = {"one piece": TEXT, "a split text": SPLIT_TEXT, "a stream": STREAM, "a stream that fails": failing}
    malformed = {
        "an empty bundle": bundle([]),
        "a bundle of 33 pieces": bundle([(0x42, b"")] * 33),
        "a bundle with a byte left over": bundle(STREAM, b"\x40"),
        "a bundled piece that is not streamed": bundle(TEXT),
        "a bundled failure": bundle([(0x44, b"call_failed x")]),
    }
    first, second, third = chain("a stream", RESULT_KEY, STREAM)
    tampered = {
        "a dropped piece": [first, third],
        "swapped pieces": [second, first, third],
        "an early end": [first, second | Case(last=True)],
        "pieces of two attempts": [chain("another attempt", RESULT_KEY, STREAM)[0], second, third],
        "an altered tag": [first, second, third | Case(data=altered(third["data"]))],
        "a piece without a form": [first | Case(data=seal(RESULT_KEY, bytes(12), first["associated"], b""))],
    }
    cases = [case(name, pieces, opened=opened(pieces)) for name, pieces in valid.items()]
    cases.append(case("a bundle", bundle(STREAM), opened=opened(STREAM)))
    cases += [case(name, pieces, error="damaged") for name, pieces in malformed.items()]
    return cases + [case(name, [], error="damaged") | Case(pieces=pieces) for name, pieces in tampered.items()]


def failures() -> list[Case]:
    def case(name: str, head: str, code: str, kind: str = "", json: str = "") -> Case:
        text = "no such day; try another"
        if kind:
            head += "".join(";" + base64.b64encode(part.encode()).decode() for part in (kind, json))
        return Case(name=name, data=f"{head} {text}".encode(), code=code, type=kind, json=json, text=text)

    return [
        case("a type", "call_failed", "call_failed", "ValueError"),
        case("a type and data", "invalid_request", "invalid_request", "BadDay", '{"path":"???>>>"}'),
        case("a refusal", "unverified_caller", "unverified_caller"),
        case("an unknown code", "forbidden", "call_failed"),
        case("fields that are not Base64", "call_failed;!;!;more", "call_failed"),
    ]


def progress() -> list[Case]:
    common = Case(id=CALL_ID, result_key=RESULT_KEY)
    associated = CALL_ID + b"progress" + bytes(4) + b"\1"
    report = seal(RESULT_KEY, fixed("progress", 12), associated, b"\x030.5")
    piece = chain("one piece", RESULT_KEY, TEXT)[0]
    return [
        Case(name="a report", **common, associated=associated, progress=report, form=3, data=b"0.5"),
        Case(name="a piece of the result", **common, progress=piece["data"], error="ignored"),
    ]


def digest(key: bytes, pieces: Pieces) -> bytes:
    block = bytearray(sha(b"posthouse request digest" + key))
    kind = 0

    def end_block() -> None:
        block[:] = sha(bytes([*block, kind]))

    for form, data in pieces:
        if form & 0x0F == 0:
            continue
        if kind not in (0, form & 0x0F):
            end_block()
        kind = form & 0x0F
        for byte in data:
            block.append(byte)
            if len(block) == 65536:
                end_block()
        if kind == 3 and not form & 0x80:
            end_block()
    end_block()
    return bytes(block[:8])


def digests() -> list[Case]:
    def case(name: str, pieces: Pieces, repeat: int = 1) -> Case:
        key = fixed("digest key", 16)
        value = digest(key, [(form, data * repeat) for form, data in pieces])
        return Case(name=name, digest_key=key, pieces=opened(pieces), repeat=repeat, digest=value)

    return [
        case("a text", [(0x02, "café".encode())]),
        case("the same text, split", SPLIT_TEXT),
        case("a split JSON value", [(0x83, b"1"), (0x03, b"2")]),
        case("a stream of JSON values", STREAM),
        case("three kinds", [(0x41, b"a"), (0x43, b"1"), (0x42, b"b"), (0x40, b"")]),
        case("an empty stream", [(0x40, b"")]),
        case("exactly one block", [(0x01, b"a")], 65536 - 32),
        case("several blocks", [(0x81, b"ab"), (0x01, b"c")], 50_000),
    ]
