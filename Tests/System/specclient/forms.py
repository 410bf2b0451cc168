"""The contents of pieces in sealing.md: payloads, failures, bundles and digests."""

import base64
import binascii
import json
from typing import NamedTuple

from .errors import CallError, Invalid, require
from .notation import sha256, short, u8

NOTHING, BYTES, TEXT, JSON, FAILURE, BUNDLE = range(6)
STREAMED = 0x40
CONTINUED = 0x80
MIB = 1 << 20
FAILURE_CODES = {"call_failed", "invalid_request", "too_large", "unverified_caller"}


class Piece(NamedTuple):
    form: int
    data: bytes = b""

    @property
    def kind(self) -> int:
        return self.form & 0x0F


def split(value: object, flags: int = 0) -> list[Piece]:
    """Returns the pieces of one payload."""
    if isinstance(value, bytes):
        kind, data = BYTES, value
    elif isinstance(value, str):
        kind, data = TEXT, value.encode()
    else:
        kind, data = JSON, json.dumps(value, allow_nan=False, separators=(",", ":")).encode()
    chunks = [data[start : start + MIB] for start in range(0, len(data) or 1, MIB)]
    return [Piece(kind | flags | CONTINUED, chunk) for chunk in chunks[:-1]] + [Piece(kind | flags, chunks[-1])]


def join(pieces: list[Piece]) -> object:
    """Returns the payload of a whole request or result, or the list of a stream's parts."""
    payloads = []
    chunks = []
    for piece in pieces:
        if piece.kind == NOTHING:
            continue
        chunks.append(piece.data)
        if not piece.form & CONTINUED:
            payloads.append(_decode(piece.kind, b"".join(chunks)))
            chunks = []
    require(not chunks, "the last payload is incomplete")
    if pieces[0].form & STREAMED:
        return payloads
    require(len(payloads) == 1, "only a stream can have no payload, or several")
    return payloads[0]


def _decode(kind: int, data: bytes) -> object:
    require(kind in (BYTES, TEXT, JSON), "an unknown kind of payload")
    if kind == BYTES:
        return data
    try:
        return data.decode() if kind == TEXT else json.loads(data.decode())
    except ValueError as error:
        raise Invalid("a malformed payload") from error


def write_failure(error: CallError) -> Piece:
    fields = [error.code.encode()]
    if error.type or error.json:
        fields += [base64.b64encode(error.type.encode()[:256]), base64.b64encode(error.json.encode())]
    return Piece(FAILURE, b";".join(fields) + b" " + error.text.encode(errors="replace")[:8192])


def read_failure(data: bytes) -> CallError:
    fields, _, text = data.partition(b" ")
    name, *details = fields.split(b";")
    code = name.decode(errors="replace")
    if code not in FAILURE_CODES:
        code = "call_failed"
    return CallError(code, text.decode(errors="replace"), *map(_read_detail, details[:2]))


def _read_detail(field: bytes) -> str:
    try:
        return base64.b64decode(field, validate=True).decode(errors="replace")
    except binascii.Error:
        return ""


def unbundle(piece: Piece) -> list[Piece]:
    if piece.form != BUNDLE:
        return [piece]
    pieces: list[Piece] = []
    rest = piece.data
    while rest and len(pieces) < 32:
        length = int.from_bytes(rest[1:3])
        inner = Piece(rest[0], rest[3 : 3 + length])
        require(length <= min(1024, len(rest) - 3), "a bundled piece has a wrong length")
        require(inner.form & STREAMED and inner.kind < FAILURE, "a bundled piece has a wrong form")
        pieces.append(inner)
        rest = rest[3 + length :]
    require(pieces and not rest, "a bundle needs 1 to 32 pieces")
    return pieces


def digest(digest_key: bytes, pieces: list[Piece]) -> int:
    block = sha256(b"posthouse request digest" + digest_key)
    kind = NOTHING
    for piece in pieces:
        if piece.kind == NOTHING:
            continue
        if kind not in (NOTHING, piece.kind):
            block = sha256(block + u8(kind))
        kind = piece.kind
        block += piece.data
        while len(block) >= 65536:
            block = sha256(block[:65536] + u8(kind)) + block[65536:]
        if kind == JSON and not piece.form & CONTINUED:
            block = sha256(block + u8(kind))
    return short(sha256(block + u8(kind)))
