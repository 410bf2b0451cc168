"""An issuer's public keys. One task fetches them, so requests cannot make the gateway flood the issuer.

The gateway finds the issuer's keys by OpenID Connect discovery or RFC 8414, and follows no redirects. It fetches
them every five minutes, and at most every two seconds for a token that no key verifies. While 64 requests wait for
that, further ones get 503. A withdrawn key's tokens are revoked.

If the issuer is down, the gateway starts and logs the cause. Keys that it has fetched stay valid for 24 hours, and a
token that they do not verify gets 503."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import ssl
import time
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import httpx
import jwt

from .addresses import is_loopback, is_secure

logger = logging.getLogger("posthouse.gateway")

REFRESH_SECONDS = 300.0
# The shortest time between two fetches.
PAUSE_SECONDS = 2.0
FETCH_SECONDS = 10.0
# The keys of an issuer that is down stay valid for this long.
STALE_SECONDS = 86_400.0
DOCUMENT_BYTES = 1 << 20
MOST_KEYS = 100
# Anyone can make a request wait for a fetch, and each one counts toward --max-connections.
MOST_WAITING = 64
SMALLEST_RSA_BITS = 2_048
# The algorithms by a key's curve, or else its type. Symmetric ones are absent, as a published secret proves nothing.
ALGORITHMS = {
    "RSA": ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    "P-256": ("ES256",),
    "P-384": ("ES384",),
    "P-521": ("ES512",),
    "Ed25519": ("EdDSA",),
}


class Key(NamedTuple):
    # The JWK's public numbers identify it across fetches, as an issuer can reuse an id.
    numbers: str
    id: object
    algorithms: list[str]
    public: Any


def _signing_key(jwk: dict[str, Any]) -> Key | None:
    try:
        algorithms = [name for name in ALGORITHMS[jwk.get("crv") or jwk["kty"]] if jwk.get("alg") in (None, name)]
        if jwk.get("use") not in (None, "sig") or "d" in jwk:
            return None
        public = jwt.PyJWK(jwk, algorithms[0]).key
        if jwk["kty"] == "RSA" and public.key_size < SMALLEST_RSA_BITS:
            return None
    except (jwt.PyJWTError, AttributeError, LookupError, TypeError, ValueError):
        return None
    return Key(repr([jwk.get(name) for name in "nexy"]), jwk.get("kid"), algorithms, public)


async def _document(client: httpx.AsyncClient, url: str) -> dict[str, Any]:
    body = bytearray()
    async with client.stream("GET", url, headers={"Accept-Encoding": "identity"}) as response:
        if response.status_code != 200:
            raise ValueError(f"{url!r} has the status {response.status_code}")
        async for chunk in response.aiter_raw():
            body += chunk
            if len(body) > DOCUMENT_BYTES:
                raise ValueError(f"{url!r} has more than {DOCUMENT_BYTES} bytes")
    with contextlib.suppress(ValueError):
        if isinstance(document := json.loads(body), dict):
            return document
    raise ValueError(f"{url!r} is not a JSON object")


class IssuerKeys:
    def __init__(self, issuer: str, ca_file: str | None) -> None:
        self._issuer = issuer
        try:
            self._tls = ssl.create_default_context(cafile=ca_file) if ca_file else httpx.create_ssl_context()
        except OSError as error:
            raise ValueError(f"cannot read the CA certificates in {ca_file or 'SSL_CERT_FILE'}: {error}") from None
        self.current: list[Key] = []
        self._numbers: set[str] = set()
        self._fetched_at = 0.0
        self._failure: str | None = None
        self._wanted = asyncio.Event()
        self._waiting = asyncio.Semaphore(MOST_WAITING)
        # This event is set at the end of the next fetch that begins.
        self._next_fetch = asyncio.Event()

    def has(self, key: Key) -> bool:
        return key.numbers in self._numbers

    async def refresh(self) -> bool:
        """Waits for keys that are newer than this call. Returns False if the issuer is down, or too many wait."""
        if self._waiting.locked():
            return False
        if self._failure is None:
            self._wanted.set()
            async with self._waiting:
                await self._next_fetch.wait()
        return self._failure is None

    async def watch(self) -> None:
        while True:
            fetched = self._next_fetch
            self._next_fetch = asyncio.Event()
            self._wanted.clear()
            await self._update()
            fetched.set()
            await asyncio.sleep(PAUSE_SECONDS)
            if self._failure is None:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(REFRESH_SECONDS):
                        await self._wanted.wait()

    async def _update(self) -> None:
        try:
            async with asyncio.timeout(FETCH_SECONDS):
                self.current = await self._fetch()
        except Exception as error:
            # No response of the issuer may stop this task.
            failure = str(error)[:500] or type(error).__name__
            if failure != self._failure:
                logger.error("cannot fetch the keys of the issuer %s: %s", self._issuer, failure)
            self._failure = failure
            if time.monotonic() - self._fetched_at > STALE_SECONDS:
                self.current = []
        else:
            if self._failure is not None:
                logger.info("the issuer %s is up again", self._issuer)
            if not self.current and (self._numbers or not self._fetched_at):
                logger.error("the issuer %s publishes no signing key that the gateway supports", self._issuer)
            self._failure = None
            self._fetched_at = time.monotonic()
        self._numbers = {key.numbers for key in self.current}

    async def _fetch(self) -> list[Key]:
        is_remote = not is_loopback(urlsplit(self._issuer).netloc)
        async with httpx.AsyncClient(verify=self._tls, trust_env=is_remote, timeout=None) as client:
            url = str((await self._discover(client)).get("jwks_uri"))
            if not (url.startswith("https://") if is_remote else is_secure(url)):
                raise ValueError("its jwks_uri is not an https URL")
            listed = (await _document(client, url)).get("keys")
        if not isinstance(listed, list):
            raise ValueError(f"{url!r} is not a JWK set")
        return [key for jwk in listed[:MOST_KEYS] if isinstance(jwk, dict) and (key := _signing_key(jwk))]

    async def _discover(self, client: httpx.AsyncClient) -> dict[str, Any]:
        """Tries the places of OpenID Connect Discovery and of RFC 8414, which MCP's clients also try."""
        parts = urlsplit(self._issuer.rstrip("/"))
        paths = (
            f"{parts.path}/.well-known/openid-configuration",
            f"/.well-known/oauth-authorization-server{parts.path}",
            f"/.well-known/openid-configuration{parts.path}",
        )
        errors: list[ValueError] = []
        for path in dict.fromkeys(paths):
            try:
                metadata = await _document(client, f"{parts.scheme}://{parts.netloc}{path}")
            except ValueError as error:
                errors.append(error)
                continue
            if metadata.get("issuer") != self._issuer:
                raise ValueError(f"its metadata names the issuer {metadata.get('issuer')!r}: correct --oidc-issuer")
            return metadata
        raise errors[0]
