"""The functions that the module calls during a turn."""

from __future__ import annotations

import errno
import functools
import hmac
import json
import sys

from .claims import Claims
from .files import Files
from .gcm import KEY_BYTES, NONCE_BYTES, TAG_BYTES, Gcm, find_gcm

# `hmac.new` wraps this function of CPython in objects that cost as much as hashing a small message.
_new_hmac = getattr(sys.modules.get("_hashlib"), "hmac_new", hmac.new)
_HMAC_BYTES = 32
_LAST_WORDS_CHARACTERS = 4_096
# These numbers have two names.
_CODES = {**errno.errorcode, errno.EAGAIN: "EWOULDBLOCK", errno.EDEADLK: "EDEADLK"}


class Imports:
    """The arguments are addresses and lengths in ``memory``."""

    NAMES = ("answer", "ask", "gcm", "hmac", "print", "withdraw")

    def __init__(self, claims: Claims) -> None:
        self.memory = memoryview(b"")
        self.files = Files()
        self.last_words = ""
        self._claims = claims
        self._answer = b""

    @functools.cached_property
    def _gcm(self) -> Gcm | None:
        return find_gcm()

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
        memory = self.memory
        state = _new_hmac(memory[key : key + key_bytes].tobytes(), memory[head : head + head_bytes], "sha256")
        state.update(memory[data : data + data_bytes])
        memory[out : out + _HMAC_BYTES] = state.digest()

    def gcm(self, seals: int, key: int, nonce: int, extra: int, extra_bytes: int, data: int, data_bytes: int) -> int:
        if not (run := self._gcm):
            return -1
        view = self.memory[data : data + data_bytes + TAG_BYTES]
        associated = self._read(extra, extra_bytes)
        return run(seals, self._read(key, KEY_BYTES), self._read(nonce, NONCE_BYTES), associated, view)

    def print(self, text: int, text_bytes: int) -> None:
        words = self.last_words + self._read(text, text_bytes).decode(errors="replace")
        self.last_words = words[-_LAST_WORDS_CHARACTERS:]
