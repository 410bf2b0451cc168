"""TLS for the module's sockets: whom to trust, and the names of failures."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import ssl
import sys
import threading

# The bundles of Debian, Fedora, openSUSE, and Alpine or macOS. A Python with its own OpenSSL may know none of them.
_BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
_RECORD_BYTES = 16 << 10
# A dial's thread holds this lock while it loads CAs, so that dials to several nodes load them once.
_LOADING = threading.Lock()
# An exit waits this long for the lock at most. Under emulation, loading lasts seconds.
_LOADING_SECONDS = 30.0
# The first pattern that OpenSSL's words match gives the reason. Python has no names for some of these errors.
_REASONS = (
    ("wrong version number|packet length too long|record layer failure", "not_tls"),
    ("no application protocol", "no_shared_protocol"),
    ("alert .*(certificate|unknown ca)", "certificate_refused"),
    ("alert|unrecognized name", "tls_alert"),
)


def _new_context() -> ssl.SSLContext:
    """Requires TLS 1.2 and the server's name. Like the native library, it is without ``VERIFY_X509_STRICT``."""
    # A program may have replaced the class with truststore's, which trusts the system's CAs beside a private one.
    plain: type[ssl.SSLContext] = next(kind for kind in ssl.SSLContext.__mro__ if kind.__module__ == "ssl")
    context = plain(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(["http/1.1"])
    return context


@functools.lru_cache(32)
def _private_context(ca: str) -> ssl.SSLContext:
    context = _new_context()
    context.load_verify_locations(cadata=ca)
    return context


def _find_bundle() -> str:
    """Windows stores a public CA only once it has used it, and python.org's build for macOS has none."""
    if sys.platform in ("win32", "darwin"):
        with contextlib.suppress(ImportError):
            import certifi

            return certifi.where()
    # On Windows, any user could create these paths.
    return next(filter(os.path.isfile, _BUNDLES), "") if sys.platform != "win32" else ""


@functools.lru_cache(4)
def _system_context(more_ca: str, directories: str) -> ssl.SSLContext:
    """OpenSSL checks the chain on every system. The check of truststore accepts an unknown CA in Wine."""
    context = _new_context()
    for directory in filter(None, directories.split(os.pathsep)):
        context.load_verify_locations(capath=directory)
    if not directories:
        # A source that cannot be read adds no CA.
        with contextlib.suppress(OSError):
            context.load_default_certs()
        loaded = os.path.realpath(ssl.get_default_verify_paths().cafile or os.devnull)
        if (bundle := _find_bundle()) and os.path.realpath(bundle) != loaded:
            with contextlib.suppress(OSError):
                context.load_verify_locations(bundle)
    if more_ca:
        context.load_verify_locations(cadata=more_ca)
    return context


def stop_loading() -> None:
    """Waits for a dial that loads CAs, and lets no other begin. OpenSSL's exit handler frees what they would use."""
    _LOADING.acquire(timeout=_LOADING_SECONDS)


def check_ca(ca: str) -> None:
    try:
        _private_context(ca)
    except (ssl.SSLError, TypeError) as error:
        raise ValueError(_words(error)) from None


def _words(error: Exception) -> str:
    """The error's text without Python's tag and source line."""
    return re.sub(r"^\[.*?\] | \(_ssl\.c:\d+\)$", "", str(error.args[-1]) if error.args else repr(error))


def describe(error: ssl.SSLError) -> dict[str, str]:
    """The fields of the record ``CLOSED``."""
    text = _words(error)
    if isinstance(error, ssl.SSLCertVerificationError):
        return {"text": text, "reason": "untrusted_certificate"}
    return {"text": text, "reason": next((name for words, name in _REASONS if re.search(words, text)), "tls_failed")}


class Session:
    """One connection's TLS, over buffers: an ``SSLSocket`` would make system calls for each record."""

    def __init__(self, settings: dict[str, str]) -> None:
        with _LOADING:
            if "ca" in settings:
                context = _private_context(settings["ca"])
            else:
                context = _system_context(settings.get("more_ca", ""), os.environ.get("SSL_CERT_DIR", ""))
        self.incoming = ssl.MemoryBIO()
        self.outgoing = ssl.MemoryBIO()
        self._state = context.wrap_bio(self.incoming, self.outgoing, server_hostname=settings["name"])

    def shake_hands(self) -> bool:
        """Whether the handshake has ended."""
        try:
            self._state.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True

    def encrypt(self, data: memoryview) -> bytes:
        while data:
            data = data[self._state.write(data) :]
        return self.outgoing.read()

    def decrypt(self, parts: list[bytes]) -> None:
        """Appends the whole records of ``incoming``. Raises EOFError after the peer's last one."""
        try:
            while self.incoming.pending:
                if not (part := self._state.read(_RECORD_BYTES)):
                    raise EOFError
                parts.append(part)
        except ssl.SSLWantReadError:
            return
        except ssl.SSLZeroReturnError:
            raise EOFError from None
