"""Finds an AES-128-GCM that uses the processor's instructions, which the module's own cannot."""

from __future__ import annotations

import contextlib
import ctypes
import importlib
import sys
import weakref
from collections.abc import Callable

KEY_BYTES = 16
NONCE_BYTES = 12
TAG_BYTES = 16
# Test case 2 of the GCM specification, in which the key, the nonce and 16 bytes of data are zero.
_SEALED_ZEROS = bytes.fromhex("0388dace60b6a392f328c2b971b2fe78ab6e47d42cec13bdf53a67b21257bddf")
# OpenSSL's EVP_CTRL_AEAD_GET_TAG and EVP_CTRL_AEAD_SET_TAG.
_GET_TAG = 0x10
_SET_TAG = 0x11

# Gets whether to seal, the key, the nonce, the associated data, and the data with its tag, which it changes in place.
# Returns False for a wrong tag. One thread at a time may call it.
Gcm = Callable[[int, bytes, bytes, bytes, memoryview], bool]


def _loaded_openssl() -> ctypes.PyDLL:
    """The library under Python's ``ssl``. No search path is used, and no other library is loaded."""
    extension = importlib.import_module("_ssl")
    if sys.platform == "win32":
        find = ctypes.WINFUNCTYPE(ctypes.c_void_p, ctypes.c_wchar_p)(("GetModuleHandleW", ctypes.windll.kernel32))
        major = extension.OPENSSL_VERSION_INFO[0]
        for suffix in ("", "-x64", "-arm64"):
            name = f"libcrypto-{'1_1' if major == 1 else major}{suffix}.dll"
            if handle := find(name):
                return ctypes.PyDLL(name, handle=handle)
        raise OSError("Python's OpenSSL has an unknown name")
    else:
        # The lookup of a symbol goes on in the extension's dependencies.
        return ctypes.PyDLL(extension.__file__)


def of_openssl() -> Gcm:
    """Raises if OpenSSL is linked into Python statically."""
    library = _loaded_openssl()
    pointer = ctypes.c_void_p
    number = ctypes.c_int
    begin = ctypes.PYFUNCTYPE(number, *[pointer] * 5, number)(("EVP_CipherInit_ex", library))
    update = ctypes.PYFUNCTYPE(number, *[pointer] * 4, number)(("EVP_CipherUpdate", library))
    finish = ctypes.PYFUNCTYPE(number, *[pointer] * 3)(("EVP_CipherFinal_ex", library))
    control = ctypes.PYFUNCTYPE(number, pointer, number, number, pointer)(("EVP_CIPHER_CTX_ctrl", library))
    free = ctypes.PYFUNCTYPE(None, pointer)(("EVP_CIPHER_CTX_free", library))
    clear_errors = ctypes.PYFUNCTYPE(None)(("ERR_clear_error", library))
    cipher = ctypes.PYFUNCTYPE(pointer)(("EVP_aes_128_gcm", library))()
    context = ctypes.PYFUNCTYPE(pointer)(("EVP_CIPHER_CTX_new", library))()
    written = ctypes.byref(number())

    def run(seals: int, key: bytes, nonce: bytes, associated: bytes, data: memoryview) -> bool:
        start = ctypes.addressof(ctypes.c_char.from_buffer(data))
        count = len(data) - TAG_BYTES
        tag = start + count
        if (
            begin(context, None, None, key, nonce, seals) == 1
            and (not associated or update(context, None, written, associated, len(associated)) == 1)
            and update(context, start, written, start, count) == 1
            and (seals or control(context, _SET_TAG, TAG_BYTES, tag) == 1)
            and finish(context, tag, written) == 1
            and (not seals or control(context, _GET_TAG, TAG_BYTES, tag) == 1)
        ):
            return True
        # TLS on this thread would take these errors for its own.
        clear_errors()
        data[:] = bytes(len(data))
        if seals:
            raise OSError("OpenSSL cannot encrypt")
        return False

    weakref.finalize(run, free, context).atexit = False
    if not context or begin(context, cipher, None, None, None, 1) != 1:
        clear_errors()
        raise OSError("OpenSSL has no AES-GCM")
    return run


def of_cryptography() -> Gcm:
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    def run(seals: int, key: bytes, nonce: bytes, associated: bytes, data: memoryview) -> bool:
        if seals:
            data[:] = AESGCM(key).encrypt(nonce, data[:-TAG_BYTES], associated)
            return True
        try:
            data[:-TAG_BYTES] = AESGCM(key).decrypt(nonce, data, associated)
        except InvalidTag:
            return False
        return True

    return run


def find_gcm() -> Gcm | None:
    """The first that is there and gives a known answer."""
    for make in (of_openssl, of_cryptography):
        with contextlib.suppress(Exception):
            run = make()
            data = memoryview(bytearray(len(_SEALED_ZEROS)))
            if run(1, bytes(KEY_BYTES), bytes(NONCE_BYTES), b"", data) and data == _SEALED_ZEROS:
                return run
    return None
