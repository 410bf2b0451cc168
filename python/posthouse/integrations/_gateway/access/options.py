"""The flags that say who may use the gateway, and how much."""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

from ..._commands import between, word
from .addresses import is_loopback, is_secure, split_origin


def _issuer(text: str) -> str:
    if not (split_origin(text) and is_secure(text) and re.fullmatch("[!-~]{1,255}", text)) or re.search("[?#]", text):
        raise argparse.ArgumentTypeError("an issuer is an https URL without a query, as in its tokens' claim iss")
    return text


def _scopes(text: str) -> list[str]:
    # The characters are those of RFC 6749 section 3.3.
    if not re.fullmatch(r"[ !#-\[\]-~]+", word(text)):
        raise argparse.ArgumentTypeError(f"{text!r} is not an OAuth scope")
    return text.split()


def _claim(text: str) -> tuple[str, str]:
    name, _, value = (part.strip() for part in text.partition("="))
    if not name or not value or "*" in value[:-1]:
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=VALUE, where a * can only end the value")
    return name, value


def _origin(text: str) -> str:
    if text == "*":
        return text
    parts = split_origin(text.strip())
    if parts is None or parts[1]:
        raise argparse.ArgumentTypeError(f"{text!r} is not an origin, such as https://app.example.org")
    return parts[0]


@dataclass(frozen=True, kw_only=True)
class AccessOptions:
    """``add_arguments`` explains the fields."""

    tokens_file: str | None = None
    issuer: str | None = None
    audiences: Sequence[str] = ()
    scopes: Sequence[str] = ()
    claims: Sequence[tuple[str, str]] = ()
    issuer_ca_file: str | None = None
    origins: Sequence[str] = ()
    user_rate: int = 200
    # A user with 1,000 streams can still answer and cancel their jobs.
    user_requests: int = 1_200
    body_timeout_seconds: int = 30
    body_memory_bytes: int = 256 << 20

    @property
    def requires_token(self) -> bool:
        return self.tokens_file is not None or self.issuer is not None

    @classmethod
    def add_arguments(cls, parser: argparse.ArgumentParser) -> None:
        add = parser.add_argument_group("authentication (required beyond loopback)").add_argument
        text = "accept the bearer tokens in this file, whose lines are USER TOKEN; changes apply without a restart"
        add("--tokens-file", type=word, metavar="FILE", help=text)
        text = "accept the JWT access tokens whose iss is exactly this URL; requires --public-url and --oidc-claim"
        add("--oidc-issuer", type=_issuer, metavar="URL", help=text)
        text = "admit only tokens with this claim, such as groups=staff; each name must have one of its values"
        add("--oidc-claim", type=_claim, action="append", default=[], metavar="NAME=VALUE", help=text)
        text = "accept this audience for the whole gateway, besides the public URL; can be repeated"
        add("--oidc-audience", type=word, action="append", default=[], metavar="AUDIENCE", help=text)
        text = (
            "advertise and require this scope, such as call, or RESOURCE/call for Entra ID (an issuer at one of "
            "Microsoft's own domains); can be repeated"
        )
        add("--oidc-scope", type=_scopes, action="extend", default=[], metavar="SCOPE", help=text)
        text = "trust only these CAs, in PEM, for the issuer's certificate"
        add("--oidc-ca-file", type=word, metavar="FILE", help=text)
        text = "let web pages of this origin send requests (CORS); '*' requires authentication; can be repeated"
        add("--allow-origin", type=_origin, action="append", default=[], metavar="ORIGIN", help=text)

        add = parser.add_argument_group("limits of requests, in each replica").add_argument
        text = "a user's requests a second, with bursts of ten times as many (default: %(default)s)"
        add("--user-rate", type=between(1, 10**9), default=cls.user_rate, metavar="N", help=text)
        text = "a user's open requests and streams (default: %(default)s)"
        add("--user-requests", type=between(1, 10**6), default=cls.user_requests, metavar="N", help=text)
        text = "the time for a request's body to arrive (default: %(default)s)"
        add("--body-timeout", type=between(1, 3_600), default=cls.body_timeout_seconds, metavar="SECONDS", help=text)
        text = "the total size of open requests' bodies, of which a user gets a quarter (default: %(default)s)"
        add("--body-memory-mib", type=between(1, 10**6), default=cls.body_memory_bytes >> 20, metavar="MIB", help=text)

    @classmethod
    def from_arguments(cls, parser: argparse.ArgumentParser, given: argparse.Namespace) -> AccessOptions:
        options = cls(
            tokens_file=given.tokens_file,
            issuer=given.oidc_issuer,
            audiences=given.oidc_audience,
            scopes=given.oidc_scope,
            claims=given.oidc_claim,
            issuer_ca_file=given.oidc_ca_file,
            origins=given.allow_origin,
            user_rate=given.user_rate,
            user_requests=given.user_requests,
            body_timeout_seconds=given.body_timeout,
            body_memory_bytes=given.body_memory_mib << 20,
        )
        if conflict := options.conflict(given.listen[0], given.public_url):
            parser.error(conflict)
        return options

    def conflict(self, host: str, public_url: str | None) -> str | None:
        """The reason why a gateway must not start with these options."""
        if self.issuer is None:
            if self.audiences or self.scopes or self.claims or self.issuer_ca_file:
                return "the other --oidc flags require --oidc-issuer"
        elif not split_origin(public_url or ""):
            return "--oidc-issuer requires --public-url, which is the audience of the tokens"
        elif not self.claims:
            return (
                "--oidc-issuer requires --oidc-claim, such as groups=staff, because a public issuer gives tokens to "
                "everybody; 'sub=*' admits all its users"
            )
        if self.requires_token:
            return None
        remedy = "requires authentication: add --tokens-file or --oidc-issuer"
        if not is_loopback(host):
            return f"--listen beyond loopback {remedy}"
        if public_url and not is_loopback(urlsplit(public_url).netloc):
            return f"--public-url beyond loopback {remedy}"
        if "*" in self.origins:
            return f"--allow-origin '*' {remedy}"
        return None
