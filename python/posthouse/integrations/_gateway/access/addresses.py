"""Hosts and origins, as they appear in flags and headers. No name is ever resolved."""

from __future__ import annotations

import functools
import ipaddress
import re
from urllib.parse import urlsplit

_HOST_AND_PORT = re.compile(r"(?:\[([0-9a-f:.]+)\]|([a-z0-9._-]+))(?::[0-9]{1,5})?")
_DEFAULT_PORTS = {"http": ":80", "https": ":443"}


@functools.lru_cache(maxsize=64)
def is_loopback(address: str) -> bool:
    """Whether a host, with or without a port, is ``localhost`` or a loopback address."""
    match = _HOST_AND_PORT.fullmatch(address.lower())
    host = (match[1] or match[2]) if match else address
    try:
        parsed = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    return "%" not in host and (getattr(parsed, "ipv4_mapped", None) or parsed).is_loopback


def split_origin(url: str) -> tuple[str, str] | None:
    """A URL's origin as browsers write it, and the rest without a final slash. Other text gives None."""
    match = re.fullmatch(r"([A-Za-z][A-Za-z0-9+.-]*)://([^/?#]+)(.*)", url)
    if not match or not _HOST_AND_PORT.fullmatch(match[2].lower()):
        return None
    scheme = match[1].lower()
    return f"{scheme}://{match[2].lower().removesuffix(_DEFAULT_PORTS.get(scheme, ''))}", match[3].rstrip("/")


def is_secure(url: str) -> bool:
    """Whether nobody on the network can forge the URL's response."""
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    return parts.scheme == "https" or (parts.scheme == "http" and is_loopback(parts.netloc))
