"""The functions of docs/specification/notation.md."""

import functools
import hashlib
import hmac
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

# One test vector. Its bytes are written as hexadecimal digits.
Case = dict[str, Any]
Scalar = int | str | bytes

REPOSITORY = Path(__file__).resolve().parents[3]
SCHEMAS = ("v1/queue.proto", "v1/catalogue.proto", "credential/v1/credential.proto")
KEM = b"HPKE-v1KEM\0\x20"
SUITE = b"HPKE-v1HPKE\0\x20\0\1\0\1"


@functools.cache
def fields_of(message: str) -> dict[str, tuple[int, str]]:
    """Returns the number and the type of each field."""
    text = "".join((REPOSITORY / "Proto/schema/posthouse" / name).read_text() for name in SCHEMAS)
    body = text.split(f"\nmessage {message} {{")[1].split("\n}")[0]
    return {name: (int(number), kind) for kind, name, number in re.findall(r"(\S+) (\w+) = (\d+);", body)}


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(message: str, /, **values: Scalar | Sequence[Scalar]) -> bytes:
    """Encodes the fields in the order of their numbers, and leaves defaults out."""
    fields = fields_of(message)
    encoded = b""
    for name in sorted(values, key=fields.__getitem__):
        number, kind = fields[name]
        given = values[name]
        listed: Sequence[Scalar] = [given] if isinstance(given, (int, str, bytes)) else given
        for value in listed:
            if not value:
                continue
            if isinstance(value, int) and kind == "fixed64":
                encoded += varint(number << 3 | 1) + value.to_bytes(8, "little")
            elif isinstance(value, int):
                encoded += varint(number << 3) + varint(value)
            else:
                data = value.encode() if isinstance(value, str) else value
                encoded += varint(number << 3 | 2) + varint(len(data)) + data
    return encoded


def sha(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def mac(key: bytes, data: bytes) -> bytes:
    return hmac.digest(key, data, "sha256")


def fixed(name: str, length: int = 32) -> bytes:
    """Stands in for random bytes."""
    return sha(name.encode())[:length]


def altered(data: bytes) -> bytes:
    return data[:-1] + bytes([data[-1] ^ 1])


def sign(key: bytes, data: bytes) -> bytes:
    return Ed25519PrivateKey.from_private_bytes(key).sign(data)


def ed25519_public(key: bytes) -> bytes:
    return Ed25519PrivateKey.from_private_bytes(key).public_key().public_bytes_raw()


def x25519_public(key: bytes) -> bytes:
    return X25519PrivateKey.from_private_bytes(key).public_key().public_bytes_raw()


def seal(key: bytes, nonce: bytes, associated: bytes, plain: bytes) -> bytes:
    return nonce + AESGCM(key).encrypt(nonce, plain, associated)


def vector(data: bytes) -> bytes:
    if len(data) < 64:
        return bytes([len(data)]) + data
    if len(data) < 16384:
        return (0x4000 | len(data)).to_bytes(2) + data
    return (0x80000000 | len(data)).to_bytes(4) + data


def labelled(label: str, content: bytes) -> bytes:
    return vector(f"MLS 1.0 {label}".encode()) + vector(content)


def expand(secret: bytes, label: str, context: bytes = b"", length: int = 32) -> bytes:
    return mac(secret, length.to_bytes(2) + labelled(label, context) + b"\1")[:length]


def hpke_expand(key: bytes, suite: bytes, label: bytes, info: bytes) -> bytes:
    return mac(key, b"\0\x20" + suite + label + info + b"\1")


def derive_key(material: bytes) -> bytes:
    return hpke_expand(mac(b"", KEM + b"dkp_prk" + material), KEM, b"sk", b"")


def export(receiver: bytes, label: str, ephemeral: bytes) -> Case:
    encapsulated = x25519_public(ephemeral)
    dh = X25519PrivateKey.from_private_bytes(ephemeral).exchange(X25519PublicKey.from_public_bytes(receiver))
    shared = hpke_expand(mac(b"", KEM + b"eae_prk" + dh), KEM, b"shared_secret", encapsulated + receiver)
    schedule = b"\0" + mac(b"", SUITE + b"psk_id_hash") + mac(b"", SUITE + b"info_hash")
    exporter = hpke_expand(mac(shared, SUITE + b"secret"), SUITE, b"exp", schedule)
    secret = hpke_expand(exporter, SUITE, b"sec", label.encode())
    return Case(ephemeral=ephemeral, encapsulated=encapsulated, dh=dh, shared=shared, exporter=exporter, secret=secret)


def signatures() -> list[Case]:
    key = fixed("signer")
    cases = []
    for length in (0, 63, 64, 16383, 16384):
        signed = labelled("test", bytes(length))
        case = Case(name=f"{length} zero bytes", private=key, label="test", length=length)
        cases.append(case | Case(prefix=signed[: len(signed) - length], signature=sign(key, signed)))
    return cases


def exports() -> list[Case]:
    private = fixed("receiver")
    common = Case(private=private, label="test")
    return [
        Case(name="an export") | common | export(x25519_public(private), "test", fixed("ephemeral")),
        Case(name="a point of small order", error="refused", encapsulated=bytes(32)) | common,
    ]
