"""Opens and seals requests with a queue's private key, as docs/specification/sealing.md describes them."""

import dataclasses
import hashlib
import hmac
import os
import struct

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from harness.node import Stubs
from harness.session_frames import Message

# RFC 9180: DHKEM(X25519, HKDF-SHA256), HKDF-SHA256, AES-128-GCM.
KEM = b"HPKE-v1KEM\x00\x20"
SUITE = b"HPKE-v1HPKE\x00\x20\x00\x01\x00\x01"
NONCE_BYTES = 12


def _mac(key: bytes, data: bytes) -> bytes:
    return hmac.digest(key, data, "sha256")


def _hash(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def _expand(key: bytes, info: bytes, count: int = 32) -> bytes:
    """One block of HKDF-Expand. HPKE and MLS both put the length before the rest of the info."""
    return _mac(key, struct.pack(">H", count) + info + b"\x01")[:count]


def _expand_with_label(key: bytes, label: bytes, context: bytes = b"", count: int = 32) -> bytes:
    """RFC 9420 section 8, for labels and contexts of less than 64 bytes."""
    return _expand(key, b"".join(bytes([len(part)]) + part for part in (b"MLS 1.0 " + label, context)), count)


def queue_secret(skill_secret: str, queue: str) -> bytes:
    return _expand_with_label(_mac(b"", skill_secret.encode()), b"queue", _hash(queue.encode()))


def unwrap(key: Message, secret: bytes, queue: str) -> X25519PrivateKey:
    signed = struct.pack(">QQq", key.id, key.number, key.created_unix) + _hash(key.public_key) + queue.encode()
    wrapping = AESGCM(_expand_with_label(secret, b"queue wrap", count=16))
    private = wrapping.decrypt(key.wrapped[:NONCE_BYTES], key.wrapped[NONCE_BYTES:], signed)
    return X25519PrivateKey.from_private_bytes(private)


def _session_key(encapsulated: bytes, key: X25519PrivateKey) -> bytes:
    """The export of an HPKE context in base mode, RFC 9180 sections 4.1, 5.1 and 5.3."""
    extracted = _mac(b"", KEM + b"eae_prk" + key.exchange(X25519PublicKey.from_public_bytes(encapsulated)))
    shared = _expand(extracted, KEM + b"shared_secret" + encapsulated + key.public_key().public_bytes_raw())
    context = b"\x00" + _mac(b"", SUITE + b"psk_id_hash") + _mac(b"", SUITE + b"info_hash")
    exporter = _expand(_mac(shared, SUITE + b"secret"), SUITE + b"exp" + context)
    return _expand(exporter, SUITE + b"sec" + b"posthouse call")[:16]


def _associated(call: bytes, piece: Message, before: bytes = b"") -> bytes:
    return call + struct.pack(">I?", piece.index, piece.last) + before[-16:]


@dataclasses.dataclass
class OpenRequest:
    """The first piece of a SUBMIT in the clear. Change `head` or `data`, and `seal` it again in the same session."""

    submission: Message
    cipher: AESGCM
    nonce: bytes
    form: bytes
    head: Message
    data: bytes

    def seal(self) -> Message:
        head = self.head.SerializeToString()
        plain = self.form + struct.pack(">I", len(head)) + head + self.data
        made = Stubs.queue().QueueRequest()
        made.CopyFrom(self.submission)
        sealed = self.cipher.encrypt(self.nonce, plain, _associated(made.id, made.piece))
        made.piece.data = made.piece.data[:32] + self.nonce + sealed
        return made

    def second_piece(self, data: bytes) -> Message:
        """A last piece that follows the original first one."""
        piece = Stubs.queue().QueuePiece(index=1, last=True)
        nonce = os.urandom(NONCE_BYTES)
        associated = _associated(self.submission.id, piece, self.submission.piece.data)
        piece.data = nonce + self.cipher.encrypt(nonce, bytes([self.form[0] & 0x0F]) + data, associated)
        return piece


def open_request(submission: Message, key: X25519PrivateKey) -> OpenRequest:
    sealed = submission.piece.data
    cipher = AESGCM(_session_key(sealed[:32], key))
    nonce = sealed[32 : 32 + NONCE_BYTES]
    plain = cipher.decrypt(nonce, sealed[32 + NONCE_BYTES :], _associated(submission.id, submission.piece))
    end = 5 + int.from_bytes(plain[1:5])
    return OpenRequest(
        submission, cipher, nonce, plain[:1], Stubs.queue().CallHead.FromString(plain[5:end]), plain[end:]
    )
