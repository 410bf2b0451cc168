"""The checks of trust.md."""

from . import notation as n
from .credentials import Credential, check_proof, matches
from .errors import CallError, require
from .forms import Piece
from .queue_keys import DAY, Keyring, key_content, trusted_endorsement
from .schema import CallHead, Message, decode
from .sealing import Chain, session_content


def has_passed(moment: int, now: int) -> bool:
    return now - moment > 60


class KeyChecker:
    """Checks the queue keys that a caller is shown for one skill."""

    def __init__(self, credential: Credential, queue: str) -> None:
        self._credential = credential
        self._queue = queue
        self._newest = (0, 0)

    def check(self, identity: bytes, key: Message, now: int) -> bytes:
        """Returns the agreement key of an acceptable queue key."""
        if not n.verifies(identity, key.signature, n.labelled("posthouse queue key", key_content(key, self._queue))):
            raise CallError("key_changed", "the skill has not signed its key")
        endorsed = trusted_endorsement(self._credential, self._queue, identity, key)
        if not endorsed or self._credential.distrusts(identity):
            raise CallError("unverified_skill", "no trusted credential has endorsed the skill's key")
        if has_passed(endorsed.expires, now) or (endorsed.claims.generation, key.created_unix) < self._newest:
            raise CallError("unavailable", "the skill's key has expired or was replaced")
        self._newest = (endorsed.claims.generation, min(key.created_unix, now))
        return endorsed.agreement_key


class RequestReader:
    """Opens and checks the request of a lease in a main queue. It raises `Invalid` if the worker must reject it."""

    def __init__(self, keyring: Keyring, lease: Message, now: int) -> None:
        require(lease.key_id in keyring.unwrapped, "the worker lacks the queue key")
        key = keyring.unwrapped[lease.key_id]
        encapsulated = lease.piece.data[:32]
        sealed = lease.piece.data[32:]
        session_key = n.import_secret(key.private, encapsulated, "posthouse call")[:16]
        self._chain = Chain(lease.id, session_key)
        form, body = self._chain.open(sealed, lease.piece.last)
        end = 4 + int.from_bytes(body[:4])
        require(end <= len(body), "the head lies beyond the piece")
        self.head = decode(CallHead, body[4:end])
        self.pieces = [Piece(form, body[end:])]
        if self.head.agreement:
            # The authentication key comes from the head, so the first piece is opened again to check its nonce.
            secret = n.import_secret(key.agreement_private, self.head.agreement, "posthouse call authentication")
            self._chain = Chain(lease.id, session_key, secret)
            self._chain.open(sealed, lease.piece.last)
        self._check_head(lease, now)
        content = session_content(encapsulated, n.dh_public(key.private), keyring.queue, self.head.agent)
        self.is_verified = self._verify_caller(keyring.credential, content, lease.tenant, now)

    def _check_head(self, lease: Message, now: int) -> None:
        head = self.head
        require(len(head.result_key) == 16, "a malformed result key")
        require(not head.lane, "the request is for a lane")
        require("\0" not in head.agent and lease.agent in ("", head.agent), "the token is another agent's")
        require(not head.submission or not has_passed(head.replay_limit_unix, now), "the replay limit has passed")

    def _verify_caller(self, credential: Credential, content: bytes, tenant: str, now: int) -> bool:
        head = self.head
        require(n.verifies(head.public_key, head.signature, n.labelled("posthouse call", content)), "a wrong signature")
        if not head.proof:
            return False
        claims = check_proof(head.proof, "call session", [content, head.public_key, head.agreement])
        require(matches(claims.agent, head.agent), "the certificate does not cover the caller's name")
        return (
            credential.trusts(claims, tenant)
            and not credential.distrusts(head.public_key)
            and not has_passed(claims.expires_unix, max(head.submitted_unix, now - 14 * DAY))
            and bool(head.agreement)
        )

    def add(self, piece: Message) -> bool:
        """Opens a later piece, and returns whether that completes the request."""
        if piece.index != self._chain.index:
            return False
        self.pieces.append(self._chain.open(piece.data, piece.last))
        return bool(piece.last)
