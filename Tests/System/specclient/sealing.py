"""The encryption in sealing.md: chains of pieces, call sessions, and the keys of one call."""

import contextlib
import hmac
from collections.abc import Callable
from typing import NamedTuple

from . import notation as n
from .credentials import Credential
from .errors import Invalid, require
from .forms import Piece, unbundle
from .schema import CallHead, Message, QueuePiece, encode


class Chain:
    """Seals or opens the pieces of one request, or of one attempt's result."""

    def __init__(self, call_id: bytes, key: bytes, authentication_key: bytes = b"") -> None:
        self.index = 0
        self._id = call_id
        self._key = key
        self._authentication_key = authentication_key
        self._previous = b""

    def _associated(self, last: bool) -> bytes:
        return self._id + n.u32(self.index) + n.u8(last) + self._previous

    def _nonce(self, last: bool, plain: bytes) -> bytes:
        return n.mac(self._authentication_key, n.u64(len(self._id)) + self._associated(last) + plain)[:12]

    def _advance(self, sealed: bytes) -> None:
        self.index += 1
        self._previous = sealed[-16:]

    def seal(self, piece: Piece, last: bool) -> Message:
        plain = n.u8(piece.form) + piece.data
        nonce = self._nonce(last, plain) if self._authentication_key else n.random(12)
        sealed = QueuePiece(index=self.index, last=last, data=n.seal(self._key, nonce, self._associated(last), plain))
        self._advance(sealed.data)
        return sealed

    def open(self, sealed: bytes, last: bool) -> Piece:
        require(len(sealed) >= 29, "the piece is too short")
        plain = n.unseal(self._key, self._associated(last), sealed)
        if self._authentication_key:
            require(hmac.compare_digest(sealed[:12], self._nonce(last, plain)), "the piece is not authentic")
        self._advance(sealed)
        return Piece(plain[0], plain[1:])


class CallKeys(NamedTuple):
    id: bytes
    result_keys: list[bytes]
    digest_key: bytes = b""


def call_keys(credential: Credential, address: str, idempotency_key: str) -> CallKeys:
    if not idempotency_key:
        return CallKeys(n.random(16), [n.random(16)])
    agent = credential.agent
    context = n.sha256(f"{address} {len(agent.encode())} {agent}{idempotency_key}".encode())
    keys = {g: n.expand(credential.caller_secret(g), "call", context, 32) for g in (1, *credential.accepted)}
    return CallKeys(keys[1][:16], [keys[g][16:] for g in credential.accepted], keys[1][16:])


class ResultReader:
    """Opens one attempt's result, under the result key that fits its first piece."""

    def __init__(self, keys: CallKeys) -> None:
        self.pieces: list[Piece] = []
        self._chains = [Chain(keys.id, key) for key in keys.result_keys]

    @property
    def index(self) -> int:
        return self._chains[0].index

    def add(self, piece: Message) -> None:
        self.pieces += unbundle(self._open(piece))

    def _open(self, piece: Message) -> Piece:
        for chain in self._chains:
            with contextlib.suppress(Invalid):
                opened = chain.open(piece.data, piece.last)
                self._chains = [chain]
                return opened
        raise Invalid("the result does not decrypt")


def session_content(encapsulated: bytes, public_key: bytes, queue: str, agent: str) -> bytes:
    return n.sha256(encapsulated) + n.sha256(public_key) + f"{queue} {agent}".encode()


class CallSession:
    """Seals requests to one queue key. `random` supplies the process key, and then both ephemeral keys."""

    def __init__(
        self,
        credential: Credential,
        queue: str,
        key: Message,
        agreement_key: bytes,
        random: Callable[[int], bytes] = n.random,
    ) -> None:
        process_key = random(32)
        self._encapsulated, self._secret = n.export_secret(key.public_key, "posthouse call", random(32))
        agreement, self._authentication = n.export_secret(agreement_key, "posthouse call authentication", random(32))
        content = session_content(self._encapsulated, key.public_key, queue, credential.agent)
        public_key = n.signing_public(process_key)
        self._head_fields = {
            "agent": credential.agent,
            "public_key": public_key,
            "signature": n.sign(process_key, n.labelled("posthouse call", content)),
            "proof": credential.prove("call session", [content, public_key, agreement]),
            "agreement": agreement,
        }

    def seal(self, call_id: bytes, pieces: list[Piece], **head_fields: object) -> list[Message]:
        head = encode(CallHead(**self._head_fields, **head_fields))
        pieces = [Piece(pieces[0].form, n.u32(len(head)) + head + pieces[0].data), *pieces[1:]]
        chain = Chain(call_id, self._secret[:16], self._authentication)
        sealed = [chain.seal(piece, number == len(pieces)) for number, piece in enumerate(pieces, 1)]
        sealed[0].data = self._encapsulated + sealed[0].data
        return sealed
