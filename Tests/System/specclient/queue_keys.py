"""The keys of queue-keys.md."""

import contextlib
from typing import NamedTuple

from . import notation as n
from .credentials import Credential, check_proof, matches
from .errors import Invalid
from .schema import Endorsement, Message, QueueKey, decode, encode

DAY = 86_400


class Endorsed(NamedTuple):
    claims: Message
    expires: int
    agreement_key: bytes


class Unwrapped(NamedTuple):
    private: bytes
    agreement_private: bytes
    generation: int


def key_content(key: Message, queue: str) -> bytes:
    return n.u64(key.id) + n.u64(key.number) + n.u64(key.created_unix) + n.sha256(key.public_key) + queue.encode()


def trusted_endorsement(credential: Credential, queue: str, identity: bytes, key: Message) -> Endorsed | None:
    """Returns the key's endorsement if that is valid and has a verified certificate."""
    try:
        endorsement = decode(Endorsement, key.endorsement)
        parts = [key_content(key, queue), identity, n.u64(endorsement.expires_unix), endorsement.agreement_key]
        claims = check_proof(endorsement.proof, "queue key", parts)
    except Invalid:
        return None
    tenant, skill = queue.split("/")
    if not credential.trusts(claims, tenant) or not any(matches(pattern, skill) for pattern in claims.skills):
        return None
    return Endorsed(claims, min(endorsement.expires_unix, claims.expires_unix), endorsement.agreement_key)


class Keyring:
    """A worker's keys for one skill."""

    def __init__(self, credential: Credential, skill: str) -> None:
        self.credential = credential
        self.queue = f"{credential.claims.tenant}/{skill}"
        self._skill = skill
        self._identity_private = self._derive(1, "queue identity", 32)
        self.identity = n.signing_public(self._identity_private)
        self.unwrapped: dict[int, Unwrapped] = {}
        self._count = 0
        self._newest = QueueKey()
        self._endorsed: Endorsed | None = None

    def _derive(self, generation: int, label: str, length: int) -> bytes:
        return n.expand(self.credential.queue_secret(self._skill, generation), label, b"", length)

    def _agreement_private(self, generation: int) -> bytes:
        return n.derive_key(self._derive(generation, "queue agreement", 32))

    def update(self, keys: list[Message]) -> None:
        """Takes the keys of a CONFIG, and forgets all others."""
        self._count = len(keys)
        self._newest = keys[-1] if keys else QueueKey()
        self._endorsed = trusted_endorsement(self.credential, self.queue, self.identity, self._newest)
        self.unwrapped = {}
        for key in keys:
            for generation in self.credential.accepted:
                with contextlib.suppress(Invalid):
                    wrapping_key = self._derive(generation, "queue wrap", 16)
                    private = n.unseal(wrapping_key, key_content(key, self.queue), key.wrapped)
                    self.unwrapped[key.id] = Unwrapped(private, self._agreement_private(generation), generation)

    def is_outdated(self) -> bool:
        return self._endorsed is not None and self._endorsed.claims.generation > self.credential.claims.generation

    def needs_key(self, now: int) -> bool:
        own = self.credential.claims
        if self.is_outdated() or self.credential.has_expired(now):
            return False
        unwrapped = self.unwrapped.get(self._newest.id)
        if not self._endorsed or not unwrapped or unwrapped.generation != own.generation:
            return True
        issued = self._endorsed.claims.issued_unix
        return bool(
            (now - self._newest.created_unix > DAY and self._count < 56)
            or self._endorsed.expires < now
            or issued < own.issued_unix
            or (issued == own.issued_unix and self._endorsed.expires < min(now + 15 * DAY, own.expires_unix))
        )

    def make_key(self, now: int) -> Message:
        generation = self.credential.claims.generation
        private = n.random(32)
        key = QueueKey(id=n.random_number(), number=self._newest.number + 1, public_key=n.dh_public(private))
        key.created_unix = min(max(now, self._newest.created_unix), now + 3600)
        content = key_content(key, self.queue)
        key.signature = n.sign(self._identity_private, n.labelled("posthouse queue key", content))
        key.wrapped = n.seal(self._derive(generation, "queue wrap", 16), n.random(12), content, private)
        expires = now + 31 * DAY
        agreement_key = n.dh_public(self._agreement_private(generation))
        proof = self.credential.prove("queue key", [content, self.identity, n.u64(expires), agreement_key])
        key.endorsement = encode(Endorsement(expires_unix=expires, agreement_key=agreement_key, proof=proof))
        return key
