"""Bearer tokens (RFC 6750) in headers and in files."""

from __future__ import annotations

import codecs


def token_of(authorization: bytes) -> bytes:
    """The token in an Authorization header. Another scheme gives no bytes."""
    scheme, _, token = authorization.partition(b" ")
    return token.strip() if scheme.lower() == b"bearer" else b""


def text_of(saved: bytes) -> str:
    """The text of a file in UTF-8, or in the UTF-16 that Windows PowerShell writes."""
    encoding = "utf-16" if saved.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"
    return saved.decode(encoding, "replace")
