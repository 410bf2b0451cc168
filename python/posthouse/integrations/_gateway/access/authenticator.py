"""Finds the user of a request's bearer token (RFC 6750)."""

from __future__ import annotations

import hashlib

from ... import _bearer
from ..problems import Problem
from .grant import Grant, InsufficientScope, InvalidToken
from .options import AccessOptions
from .resource_server import ResourceServer
from .tokens_file import TokensFile


class Authenticator:
    def __init__(self, options: AccessOptions, public_url: str) -> None:
        self.file = TokensFile(options.tokens_file) if options.tokens_file else None
        self.oauth = ResourceServer(options.issuer, options, public_url) if options.issuer else None

    async def grant(self, authorization: bytes, path: str) -> Grant:
        token = _bearer.token_of(authorization)
        if not token:
            detail = "the request requires the header `Authorization: Bearer TOKEN`"
            raise Problem(401, "unauthorized", detail, headers=self._challenge(path))
        digest = hashlib.sha256(token).digest()
        if self.file and (grant := self.file.grant(digest)):
            return grant
        if self.oauth is None:
            raise self.refusal("the token is unknown", path)
        try:
            return await self.oauth.grant(token, digest, path)
        except InvalidToken as error:
            raise self.refusal(str(error), path) from None
        except InsufficientScope as error:
            headers = self._challenge(path, 'error="insufficient_scope"')
            raise Problem(403, "forbidden", str(error), headers=headers) from None

    def refusal(self, detail: str, path: str) -> Problem:
        return Problem(401, "unauthorized", detail, headers=self._challenge(path, 'error="invalid_token"'))

    def _challenge(self, path: str, *errors: str) -> dict[str, str]:
        parameters = self.oauth.challenge(path) if self.oauth else ['realm="posthouse"']
        return {"WWW-Authenticate": "Bearer " + ", ".join([*errors, *parameters])}
