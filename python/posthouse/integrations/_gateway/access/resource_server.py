"""The gateway as an OAuth resource server, by MCP's authorization specification.

A token is a JWT with ``sub`` and ``exp``, signed with RS, PS or ES 256 to 512, or Ed25519. The user is
``ISSUER#SUBJECT``, which must be printable and have 512 bytes at most. The gateway has no introspection, so it
refuses opaque tokens and does not notice a sign-out before ``exp``. It ignores the claim ``cnf``.

- The audience is the public URL. With a path, it is valid for that path and those below, except that ``/mcp`` does
  not include the bridged servers. Do not give ``--oidc-audience`` the id of a client that signs users in, as its ID
  tokens would pass.
- Each ``--oidc-scope`` must be in ``scope`` or ``scp``. Entra ID requires a full scope, such as
  ``https://skills.example.com/mcp/call``. For ``RESOURCE/NAME``, its ``scp`` with ``NAME`` suffices, if ``RESOURCE``
  is an accepted audience or begins with ``api://``.
- A value of ``--oidc-claim`` matches the claim or one item of a list, and a final ``*`` matches any suffix. The name
  can be a JSON pointer, such as ``/realm_access/roles``. ``email`` counts only with ``email_verified``. ``'sub=*'``
  admits every user of the issuer.
- ``WWW-Authenticate`` names ``PUBLIC-URL/.well-known/oauth-protected-resource/PATH``, the RFC 9728 document for the
  request's path."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Sequence
from typing import Any, NamedTuple
from urllib.parse import quote, unquote, urlsplit

import jwt

from ..problems import Problem
from .addresses import split_origin
from .grant import USER_BYTES, Grant, InsufficientScope, InvalidToken, is_user_name
from .issuer_keys import IssuerKeys, Key
from .options import AccessOptions

METADATA_PATH = "/.well-known/oauth-protected-resource"
# The issuer's clock may be this far ahead.
SKEW_SECONDS = 60
# A token that has left the cache is verified again.
CACHED_TOKENS = 10_000
# Other types, such as logout+jwt, are signed by the same keys for other purposes.
TYPES = ("jwt", "at+jwt", "jose")
# The issuers of Entra ID in the global cloud, the US government's and China's, and those of External ID and B2C.
ENTRA_DOMAINS = (
    "login.microsoftonline.com",
    "sts.windows.net",
    "login.microsoftonline.us",
    "login.partner.microsoftonline.cn",
    "sts.chinacloudapi.cn",
    "ciamlogin.com",
    "b2clogin.com",
)


class _Verified(NamedTuple):
    grant: Grant
    # The token's audiences are these paths of the gateway. The empty path is the whole gateway.
    paths: list[str]


def _values(claims: dict[str, Any], name: str) -> list[str]:
    """The texts of a claim, whose name can be a JSON pointer (RFC 6901)."""
    steps = [step.replace("~1", "/").replace("~0", "~") for step in name.split("/")[1:]] if name[0] == "/" else [name]
    value: Any = claims
    for step in steps:
        value = value.get(step) if isinstance(value, dict) else None
    # Many issuers let a user type any address.
    if steps == ["email"] and _values(claims, "email_verified") != ["true"]:
        return []
    if steps in (["scope"], ["scp"]) and isinstance(value, str):
        return value.split(" ")
    items = value if isinstance(value, list) else [value]
    return [item if isinstance(item, str) else json.dumps(item) for item in items if isinstance(item, str | int)]


def _admits(rules: Sequence[tuple[str, str]], claims: dict[str, Any]) -> bool:
    matched = {
        name
        for name, wanted in rules
        for value in _values(claims, name)
        if value and (value.startswith(wanted[:-1]) if wanted.endswith("*") else value == wanted)
    }
    return all(name in matched for name, _ in rules)


def _covers(resource: str, path: str) -> bool:
    """A resource includes the paths below it, but those below /mcp are other MCP servers."""
    return path.rstrip("/") == resource or (resource != "/mcp" and path.startswith(resource + "/"))


def is_entra_id(issuer: str) -> bool:
    """Only the host counts, as other issuers have paths like those of Entra ID."""
    host = urlsplit(issuer).hostname or ""
    return any(host == domain or host.endswith(f".{domain}") for domain in ENTRA_DOMAINS)


class ResourceServer:
    """All its URLs come from ``--public-url``: a client that chose the Host would also choose the audience."""

    def __init__(self, issuer: str, options: AccessOptions, public_url: str) -> None:
        self.keys = IssuerKeys(issuer, options.issuer_ca_file)
        self._issuer = issuer
        self._options = options
        self._url = "".join(split_origin(public_url) or ())
        self._verified: dict[bytes, _Verified] = {}

    def metadata(self, path: str) -> dict[str, Any]:
        """The document of RFC 9728. Every path has one, so it does not tell which skills exist."""
        return {
            "resource": self._url + quote(path, "/@:"),
            "authorization_servers": [self._issuer],
            "bearer_methods_supported": ["header"],
            **({"scopes_supported": list(self._options.scopes)} if self._options.scopes else {}),
        }

    def challenge(self, path: str) -> list[str]:
        """The parameters of WWW-Authenticate that tell a client where to get a token."""
        parameters = [f'resource_metadata="{self._url}{METADATA_PATH}{quote(path.rstrip("/"), "/@:")}"']
        if self._options.scopes:
            parameters.append(f'scope="{" ".join(self._options.scopes)}"')
        return parameters

    async def grant(self, token: bytes, digest: bytes, path: str) -> Grant:
        verified = self._verified.get(digest)
        if verified is None or time.time() >= verified.grant.expiry or not verified.grant.is_valid():
            verified = await self._verify(token)
            if len(self._verified) >= CACHED_TOKENS:
                del self._verified[next(iter(self._verified))]
            self._verified[digest] = verified
        if not any(_covers(resource, path) for resource in verified.paths):
            raise InvalidToken("the token's audience is another path of this gateway")
        return verified.grant

    async def _verify(self, token: bytes) -> _Verified:
        header, claims = self._read(token)
        key = self._signer(token, header)
        if key is None and not await self.keys.refresh():
            raise Problem(503, "unavailable", "cannot fetch the issuer's keys", headers={"Retry-After": "5"})
        signer = key or self._signer(token, header)
        if signer is None:
            raise InvalidToken("no key of the issuer verifies the token")
        expiry = int(claims["exp"])
        if time.time() >= expiry:
            raise InvalidToken("the token has expired")
        paths = [path for audience in _values(claims, "aud") if (path := self._path_of(audience)) is not None]
        if not paths:
            raise InvalidToken(f"the token's audience is not {self._url}")
        user = f"{self._issuer}#{claims['sub']}"
        if not (isinstance(claims["sub"], str) and claims["sub"] and is_user_name(user)):
            raise InvalidToken(f"the token's issuer and subject must be printable text of at most {USER_BYTES} bytes")
        if not all(self._has_scope(claims, scope) for scope in self._options.scopes):
            raise InsufficientScope(f"the token requires the scopes {' '.join(self._options.scopes)}")
        if not _admits(self._options.claims, claims):
            raise Problem(403, "forbidden", "the token lacks a claim that the gateway's --oidc-claim requires")
        return _Verified(Grant(user, lambda: self.keys.has(signer), expiry), paths)

    def _has_scope(self, claims: dict[str, Any], scope: str) -> bool:
        """Entra ID grants a scope that is requested as RESOURCE/NAME, and writes only NAME into the text ``scp``.

        That name is relative to the token's audience, so it counts only for a resource that can be this gateway. At
        another issuer, NAME is a scope of its own, which may give fewer rights."""
        if scope in _values(claims, "scope") + _values(claims, "scp"):
            return True
        if not is_entra_id(self._issuer):
            return False
        resource, _, name = scope.rpartition("/")
        is_own_resource = resource.startswith("api://") or self._path_of(resource) is not None
        return is_own_resource and isinstance(claims.get("scp"), str) and name in claims["scp"].split()

    def _read(self, token: bytes) -> tuple[dict[str, Any], dict[str, Any]]:
        """The header and claims, not yet verified. A token that fails here causes no fetch of keys."""
        checks: Any = {"verify_signature": False, "verify_exp": True, "verify_nbf": True, "require": ["exp", "sub"]}
        try:
            header = jwt.get_unverified_header(token)
            claims = jwt.decode(token, options=checks, leeway=SKEW_SECONDS)
        except jwt.ExpiredSignatureError:
            raise InvalidToken("the token has expired") from None
        except jwt.ImmatureSignatureError:
            raise InvalidToken("the token is not valid yet") from None
        except jwt.MissingRequiredClaimError as error:
            raise InvalidToken(f"the token lacks the claim {error.claim}") from None
        except (jwt.PyJWTError, OverflowError, RecursionError, TypeError, ValueError):
            raise InvalidToken("the token is unknown, and is not a valid JWT") from None
        if claims.get("iss") != self._issuer:
            raise InvalidToken(f"the token's issuer is not {self._issuer}")
        if str(header.get("typ", "jwt")).lower().removeprefix("application/") not in TYPES or "events" in claims:
            raise InvalidToken("the token is not an access token")
        return header, claims

    def _signer(self, token: bytes, header: dict[str, Any]) -> Key | None:
        for key in self.keys.current:
            if header.get("kid") in (None, key.id) and header.get("alg") in key.algorithms:
                with contextlib.suppress(jwt.PyJWTError):
                    jwt.api_jws.decode(token, key.public, key.algorithms)
                    return key
        return None

    def _path_of(self, audience: str) -> str | None:
        if audience in self._options.audiences:
            return ""
        url = "".join(split_origin(audience) or ())
        return unquote(url.removeprefix(self._url)) if f"{url}/".startswith(f"{self._url}/") else None
