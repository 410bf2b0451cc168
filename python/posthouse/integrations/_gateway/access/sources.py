"""Where a request may come from. These checks shut out web pages (CSRF, DNS rebinding) and tunnels.

Without authentication, the user is ``local:anonymous``. A ``Host`` other than ``localhost`` or a loopback address
gets 421. A request gets 403 if a browser marks it as another site's, or if ``Forwarded``, ``X-Forwarded-For`` or a
similar header names an address beyond loopback. The gateway cannot notice a proxy or tunnel that adds no such
header."""

from __future__ import annotations

import re

from ..problems import Problem
from .addresses import is_loopback, split_origin
from .options import AccessOptions

# Proxies list the client's address, or the host that it asked for, in these headers.
_ADDRESS_HEADERS = (b"x-forwarded-for", b"x-forwarded-host", b"x-real-ip", b"cf-connecting-ip", b"true-client-ip")


def _forwarded_addresses(headers: dict[bytes, bytes]) -> list[bytes]:
    addresses = [address for name in _ADDRESS_HEADERS if name in headers for address in headers[name].split(b",")]
    if b"forwarded" in headers:
        addresses += re.findall(rb"(?i)(?:for|host)=([^;,]*)", headers[b"forwarded"])
    return addresses


class Sources:
    def __init__(self, options: AccessOptions, public_url: str) -> None:
        self._requires_token = options.requires_token
        self._origins = set(options.origins)
        self._public_origin = (split_origin(public_url) or (None,))[0]
        self._public_host = (self._public_origin or "").partition("://")[2]

    def check(self, headers: dict[bytes, bytes]) -> None:
        host = headers.get(b"host", b"").decode("latin-1")
        origin = headers.get(b"origin")
        if origin is not None and not self._allows(origin.decode("latin-1"), host):
            raise Problem(403, "forbidden", "the gateway's --allow-origin does not list the request's Origin")
        # A browser never adds a bearer token by itself, so a token makes the other checks needless.
        if self._requires_token:
            return
        if not is_loopback(host):
            raise Problem(421, "forbidden", "without authentication, the Host must be localhost or a loopback address")
        # Images, scripts and links send no Origin.
        if origin is None and headers.get(b"sec-fetch-site") in (b"cross-site", b"same-site"):
            raise Problem(403, "forbidden", "without authentication, requests from other sites' pages are refused")
        for address in _forwarded_addresses(headers):
            if not is_loopback(address.strip(b' \t"').decode("latin-1")):
                detail = "a proxy forwarded the request from beyond loopback, which requires authentication"
                raise Problem(403, "forbidden", f"{detail}: start the gateway with --tokens-file or --oidc-issuer")

    def _allows(self, origin: str, host: str) -> bool:
        if origin in self._origins or "*" in self._origins or origin == self._public_origin:
            return True
        # After DNS rebinding an Origin also equals the Host, so that counts only on loopback.
        origin_host = origin.partition("://")[2]
        return origin_host in (host, self._public_host) and is_loopback(origin_host)
