"""The TLS certificate, which follows its files.

``--cert`` serves TLS 1.2 and 1.3. Its files are read every 2 s. While they are unusable, the previous certificate
stays in use."""

from __future__ import annotations

import asyncio
import logging
import ssl
from typing import NoReturn

CHECK_SECONDS = 2
FILE_BYTES = 1 << 20

_log = logging.getLogger("posthouse.gateway")


def _read(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return file.read(FILE_BYTES)
    except OSError as error:
        raise ValueError(f"cannot read {path}: {error.strerror}") from None


class Certificate:
    """Each new connection gets the current ``context``. Unusable files are a ValueError only at the start."""

    def __init__(self, chain: str, key: str) -> None:
        self._chain = chain
        self._key = key
        self._contents = (_read(chain), _read(key))
        self.context: ssl.SSLContext = self._load()

    def _refuse_password(self) -> NoReturn:
        raise ValueError(f"the key {self._key} is encrypted: --key requires a key without a password")

    def _load(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.set_alpn_protocols(["http/1.1"])
        try:
            context.load_cert_chain(self._chain, self._key, self._refuse_password)
        except OSError as error:
            reason = getattr(error, "reason", error.strerror) or "a certificate and a private key in PEM are required"
            if reason in ("KEY_VALUES_MISMATCH", "NO_CERTIFICATE_ASSIGNED"):
                reason = "the key belongs to another certificate"
            raise ValueError(f"cannot use the certificate {self._chain} with the key {self._key}: {reason}") from None
        return context

    def _reload(self) -> None:
        contents = (_read(self._chain), _read(self._key))
        if contents != self._contents:
            self.context = self._load()
            self._contents = contents
            _log.info("reloaded the certificate %s", self._chain)

    async def follow(self) -> NoReturn:
        reported = ""
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            try:
                await asyncio.to_thread(self._reload)
                reported = ""
            except ValueError as error:
                if str(error) != reported:
                    _log.warning("%s; the previous certificate stays in use", error)
                reported = str(error)
