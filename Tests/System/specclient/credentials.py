"""The credentials, certificates, proofs and secrets of credentials.md."""

import base64
import binascii
import re

from .errors import Invalid, require
from .notation import fingerprint, mac, sha256, sign, signing_public, u8, verifies
from .schema import Certificate, Claims, CredentialFields, Message, Proof, decode, encode


def is_pattern(text: str) -> bool:
    return 1 <= len(text.encode()) <= 1024 and re.fullmatch(r"[^\x00-\x1f\x7f*]*\*?", text) is not None


def matches(pattern: str, name: str) -> bool:
    return name.startswith(pattern[:-1]) if pattern.endswith("*") else name == pattern


def check_certificate(data: bytes) -> Message:
    """Returns the claims of a valid certificate."""
    require(len(data) <= 3072, "the certificate is too large")
    certificate = decode(Certificate, data)
    claims = decode(Claims, certificate.claims)
    signed = b"posthouse certificate\0" + certificate.claims
    require(verifies(claims.root_key, certificate.signature, signed), "the root has not signed the certificate")
    require(re.fullmatch("[a-z0-9-]{1,63}", claims.tenant) and len(claims.key) == 32, "a malformed tenant or key")
    require(1 <= claims.generation <= 1_000_000, "the generation is out of range")
    require(0 <= claims.issued_unix < 2**33 and 0 <= claims.expires_unix < 2**33, "a time is out of range")
    require(all(map(is_pattern, [claims.agent, *claims.skills])), "a malformed pattern")
    return claims


def _statement(purpose: str, certificate: bytes, parts: list[bytes]) -> bytes:
    return f"posthouse {purpose}\0".encode() + b"".join(map(sha256, [certificate, *parts]))


def check_proof(data: bytes, purpose: str, parts: list[bytes]) -> Message:
    """Returns the claims of a valid proof's certificate."""
    proof = decode(Proof, data)
    claims = check_certificate(proof.certificate)
    require(verifies(claims.key, proof.signature, _statement(purpose, proof.certificate, parts)), "a wrong proof")
    return claims


def _leaf(pattern: str, secret: bytes, name: str) -> bytes:
    if not pattern.endswith("*"):
        return secret
    for byte in name.removeprefix(pattern[:-1]).encode():
        secret = mac(secret, u8(byte))
    return mac(secret, b"leaf")


def _decode_text(text: str) -> Message:
    text = re.sub(r"""[\s"']""", "", text)
    require(len(text) <= 96 << 10 and re.fullmatch("phc1_[A-Za-z0-9_-]+", text), "the text is no credential")
    try:
        data = base64.urlsafe_b64decode(text.removeprefix("phc1_") + "==")
    except binascii.Error as error:
        raise Invalid("the credential is cut off") from error
    require(sha256(data[:-4])[:4] == data[-4:], "the credential's checksum is wrong")
    return decode(CredentialFields, data[:-4])


class Credential:
    """A checked credential. `agent` chooses the name if the certificate has a prefix."""

    def __init__(self, text: str, agent: str = "") -> None:
        self.fields = _decode_text(text)
        self.claims = check_certificate(self.fields.certificate)
        self.agent: str = agent or self.claims.agent
        # The present generation comes first.
        self.accepted = range(self.claims.generation, self.fields.oldest_generation - 1, -1)
        self._generations = {generation.number: generation for generation in self.fields.generations}
        self._roots = {root.tenant: root.fingerprint for root in self.fields.trusted}
        self._roots[self.claims.tenant] = fingerprint(self.claims.root_key)
        self._check()

    def _check(self) -> None:
        seed = self.fields.seed
        require(len(seed) == 32 and signing_public(seed) == self.claims.key, "the seed is not the certificate's")
        numbers = [generation.number for generation in self.fields.generations]
        require(1 <= len(self.accepted) <= 8 and numbers == sorted({1, *self.accepted}), "the generations are wrong")
        for generation in self.fields.generations:
            lengths = [len(secret) for secret in [generation.agent_secret, *generation.skill_secrets]]
            require(lengths == [32] * (1 + len(self.claims.skills)), "a secret is missing")
        require(matches(self.claims.agent, self.agent), "the certificate does not cover the agent's name")
        require(not self.fields.imported_secret, "this client does not support imported secrets")

    def prove(self, purpose: str, parts: list[bytes]) -> bytes:
        signature = sign(self.fields.seed, _statement(purpose, self.fields.certificate, parts))
        return encode(Proof(certificate=self.fields.certificate, signature=signature))

    def caller_secret(self, generation: int) -> bytes:
        return _leaf(self.claims.agent, self._generations[generation].agent_secret, self.agent)

    def queue_secret(self, skill: str, generation: int) -> bytes:
        for pattern, secret in zip(self.claims.skills, self._generations[generation].skill_secrets, strict=True):
            if matches(pattern, skill):
                return _leaf(pattern, secret, skill)
        raise Invalid(f"the credential may not serve {skill}")

    def has_expired(self, now: float) -> bool:
        return bool(now > self.claims.expires_unix)

    def distrusts(self, public: bytes) -> bool:
        return fingerprint(public) in self.fields.distrusted

    def trusts(self, claims: Message, tenant: str) -> bool:
        """Returns whether trust.md judges the certificate as verified. This client refuses unknown roots too."""
        if claims.tenant != tenant.partition("@")[0] or self.distrusts(claims.root_key) or self.distrusts(claims.key):
            return False
        return bool(self._roots.get(tenant) == fingerprint(claims.root_key))
