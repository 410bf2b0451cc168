"""The origins to which an isolated caller may have push notifications sent."""

from __future__ import annotations

import re
from collections.abc import Iterable

# The grammar is narrow, so that no HTTP library can read another host in a URL that fits it.
_HOST = r"(https?)://([a-z0-9._-]+|\[[0-9a-f:]+\])"
_ORIGIN = re.compile(_HOST + r"(?::(\d{1,5}|\*))?/?", re.ASCII | re.IGNORECASE)
_URL = re.compile(_HOST + r"(?::(\d{1,5}))?(?:/[!-~]*)?", re.ASCII | re.IGNORECASE)


def _origin_of(found: re.Match[str]) -> tuple[str, str, str]:
    scheme = found[1].lower()
    return scheme, found[2].lower(), found[3] or ("443" if scheme == "https" else "80")


class PushOrigins:
    def __init__(self, origins: Iterable[str]) -> None:
        if isinstance(origins, str):
            raise TypeError("push_origins must be a list of origins, not one string")
        self._origins: set[tuple[str, str, str]] = set()
        for origin in origins:
            if not (found := _ORIGIN.fullmatch(origin)):
                raise ValueError(f"invalid push origin {origin!r}: expected https://HOST, optionally with :PORT or :*")
            self._origins.add(_origin_of(found))

    def __bool__(self) -> bool:
        return bool(self._origins)

    def allows(self, url: str) -> bool:
        if not (found := _URL.fullmatch(url)):
            return False
        scheme, host, port = _origin_of(found)
        return (scheme, host, port) in self._origins or (scheme, host, "*") in self._origins
