"""The functions of notation.md."""

import hashlib
import hmac
import secrets

from cryptography.exceptions import InvalidSignature, InvalidTag
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from .errors import Invalid


def u8(number: int) -> bytes:
    return number.to_bytes(1)


def u16(number: int) -> bytes:
    return number.to_bytes(2)


def u32(number: int) -> bytes:
    return number.to_bytes(4)


def u64(number: int) -> bytes:
    return number.to_bytes(8, signed=number < 0)


def random(length: int) -> bytes:
    return secrets.token_bytes(length)


def random_number() -> int:
    return secrets.randbits(64) or 1


def sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def mac(key: bytes, data: bytes) -> bytes:
    return hmac.digest(key, data, "sha256")


def fingerprint(public: bytes) -> str:
    return sha256(public).hex()


def short(digest: bytes) -> int:
    return int.from_bytes(digest[:8]) or 1


def signing_public(private: bytes) -> bytes:
    return Ed25519PrivateKey.from_private_bytes(private).public_key().public_bytes_raw()


def sign(private: bytes, data: bytes) -> bytes:
    return Ed25519PrivateKey.from_private_bytes(private).sign(data)


def verifies(public: bytes, signature: bytes, data: bytes) -> bool:
    try:
        Ed25519PublicKey.from_public_bytes(public).verify(signature, data)
    except (InvalidSignature, ValueError):
        return False
    return True


def dh_public(private: bytes) -> bytes:
    return X25519PrivateKey.from_private_bytes(private).public_key().public_bytes_raw()


def dh(private: bytes, public: bytes) -> bytes:
    try:
        return X25519PrivateKey.from_private_bytes(private).exchange(X25519PublicKey.from_public_bytes(public))
    except ValueError as error:
        raise Invalid("an unusable X25519 key") from error


def seal(key: bytes, nonce: bytes, associated: bytes, plain: bytes) -> bytes:
    """Returns the nonce, followed by the result of `Encrypt`."""
    return nonce + AESGCM(key).encrypt(nonce, plain, associated)


def unseal(key: bytes, associated: bytes, sealed: bytes) -> bytes:
    try:
        return AESGCM(key).decrypt(sealed[:12], sealed[12:], associated)
    except (InvalidTag, ValueError) as error:
        raise Invalid("the data does not decrypt") from error


def vector(data: bytes) -> bytes:
    if len(data) < 64:
        return u8(len(data)) + data
    if len(data) < 16384:
        return u16(0x4000 | len(data)) + data
    return u32(0x80000000 | len(data)) + data


def labelled(label: str, content: bytes) -> bytes:
    return vector(b"MLS 1.0 " + label.encode()) + vector(content)


def expand(secret: bytes, label: str, context: bytes, length: int) -> bytes:
    return mac(secret, u16(length) + labelled(label, context) + b"\1")[:length]


KEM = b"HPKE-v1KEM" + u16(32)
SUITE = b"HPKE-v1HPKE" + u16(32) + u16(1) + u16(1)


def _hpke_expand(key: bytes, suite: bytes, label: bytes, info: bytes) -> bytes:
    return mac(key, u16(32) + suite + label + info + b"\1")


def _hpke_secret(agreed: bytes, encapsulated: bytes, receiver: bytes, label: str) -> bytes:
    shared = _hpke_expand(mac(b"", KEM + b"eae_prk" + agreed), KEM, b"shared_secret", encapsulated + receiver)
    schedule = b"\0" + mac(b"", SUITE + b"psk_id_hash") + mac(b"", SUITE + b"info_hash")
    exporter = _hpke_expand(mac(shared, SUITE + b"secret"), SUITE, b"exp", schedule)
    return _hpke_expand(exporter, SUITE, b"sec", label.encode())


def export_secret(receiver: bytes, label: str, ephemeral: bytes) -> tuple[bytes, bytes]:
    encapsulated = dh_public(ephemeral)
    return encapsulated, _hpke_secret(dh(ephemeral, receiver), encapsulated, receiver, label)


def import_secret(private: bytes, encapsulated: bytes, label: str) -> bytes:
    return _hpke_secret(dh(private, encapsulated), encapsulated, dh_public(private), label)


def derive_key(material: bytes) -> bytes:
    return _hpke_expand(mac(b"", KEM + b"dkp_prk" + material), KEM, b"sk", b"")
