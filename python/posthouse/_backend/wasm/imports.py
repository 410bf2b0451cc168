"""The functions that the module calls during a turn."""

from __future__ import annotations

import errno
import functools
import hmac
import json
from collections.abc import Callable

from .claims import Claims
from .files import Files

_KEY_BYTES = 16
_NONCE_BYTES = 12
_TAG_BYTES = 16
_LAST_WORDS_CHARACTERS = 4_096
# These numbers have two names.
_CODES = {**errno.errorcode, errno.EAGAIN: "EWOULDBLOCK", errno.EDEADLK: "EDEADLK"}

# Gets whether to seal, the key, the nonce, the associated data, and the data with its tag. False: the tag is wrong.
_Gcm = Callable[[int, bytes, bytes, bytes, memoryview], bool]


@functools.cache
def _find_gcm() -> _Gcm | None:
    """AES-GCM with the processor's instructions, if the package ``cryptography`` is installed and works."""
    try:
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        # Old versions accept no views.
        AESGCM(bytes(_KEY_BYTES)).encrypt(bytes(_NONCE_BYTES), memoryview(b"probe"), None)
    except Exception:
        return None

    def run(seals: int, key: bytes, nonce: bytes, associated: bytes, data: memoryview) -> bool:
        if seals:
            data[:] = AESGCM(key).encrypt(nonce, data[:-_TAG_BYTES], associated)
            return True
        try:
            data[:-_TAG_BYTES] = AESGCM(key).decrypt(nonce, data, associated)
        except InvalidTag:
            return False
        return True

    return run


class Imports:
    """The arguments are addresses and lengths in ``memory``."""

    NAMES = ("answer", "ask", "gcm", "hmac", "print", "withdraw")

    def __init__(self, claims: Claims) -> None:
        self.memory = memoryview(b"")
        self.files = Files()
        self.last_words = ""
        self._claims = claims
        self._answer = b""

    def _read(self, address: int, count: int) -> bytes:
        return self.memory[address : address + count].tobytes()

    def ask(self, text: int, text_bytes: int, data: int, data_bytes: int) -> int:
        try:
            self._answer = self.files.answer(json.loads(self._read(text, text_bytes)), self._read(data, data_bytes))
            return len(self._answer)
        except OSError as error:
            failure = {"code": _CODES.get(error.errno or 0, "EIO"), "text": error.strerror or str(error)}
        except (ValueError, OverflowError) as error:
            # A path has a NUL, for example.
            failure = {"code": "EINVAL", "text": str(error)}
        self._answer = json.dumps(failure).encode()
        return -len(self._answer)

    def answer(self, out: int) -> None:
        self.memory[out : out + len(self._answer)] = self._answer
        self._answer = b""

    def withdraw(self, lease: float) -> int:
        return self._claims.withdraw(int(lease))

    def hmac(self, key: int, key_bytes: int, head: int, head_bytes: int, data: int, data_bytes: int, out: int) -> None:
        state = hmac.new(self._read(key, key_bytes), self._read(head, head_bytes), "sha256")
        state.update(self.memory[data : data + data_bytes])
        self.memory[out : out + state.digest_size] = state.digest()

    def gcm(self, seals: int, key: int, nonce: int, extra: int, extra_bytes: int, data: int, data_bytes: int) -> int:
        if not (run := _find_gcm()):
            return -1
        view = self.memory[data : data + data_bytes + _TAG_BYTES]
        associated = self._read(extra, extra_bytes)
        return run(seals, self._read(key, _KEY_BYTES), self._read(nonce, _NONCE_BYTES), associated, view)

    def print(self, text: int, text_bytes: int) -> None:
        words = self.last_words + self._read(text, text_bytes).decode(errors="replace")
        self.last_words = words[-_LAST_WORDS_CHARACTERS:]
