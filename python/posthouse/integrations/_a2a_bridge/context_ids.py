"""Context ids that show whose they are, so that no table of owners is needed.

An id contains a hash of its owner. The hash need not be secret, because only the worker applies it: another owner's
id counts as one that the client has chosen, and gets the client's own hash as well.
"""

from __future__ import annotations

import base64
import hashlib
import re
import uuid

_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_PACKED_UUID = re.compile(r"[\w-]{22}_", re.ASCII)
# A generated id begins with so many bytes of its seed. The rest has 70 bits of the hash.
_SEED_BYTES = 7
# The SQL stores of a2a-sdk allow 36 characters: a packed UUID, a separator and this suffix.
_SUFFIX_CHARACTERS = 13


def _digest(owner: str, part: str | bytes) -> bytes:
    return hashlib.sha256(ascii((owner, part)).encode()).digest()


def generate(owner: str, seed: uuid.UUID) -> str:
    """A UUID that the client and the agent both see."""
    head = uuid.UUID(bytes=seed.bytes, version=4).bytes[:_SEED_BYTES]
    return str(uuid.UUID(bytes=(head + _digest(owner, head))[:16], version=4))


def for_agent(owner: str, context_id: str) -> str:
    """The agent's id for a context that this client has named."""
    if not _UUID.fullmatch(context_id):
        head = context_id + "-"
    elif generate(owner, uuid.UUID(context_id)) == context_id:
        return context_id
    else:
        head = base64.urlsafe_b64encode(uuid.UUID(context_id).bytes).decode().rstrip("=") + "_"
    return head + base64.urlsafe_b64encode(_digest(owner, head)).decode()[:_SUFFIX_CHARACTERS]


def for_client(owner: str, context_id: str) -> str | None:
    """Reverses ``for_agent``. Returns None if the context is not this owner's."""
    head = context_id[:-_SUFFIX_CHARACTERS]
    chosen = head[:-1]
    if _PACKED_UUID.fullmatch(head):
        chosen = str(uuid.UUID(bytes=base64.urlsafe_b64decode(chosen + "==")))
    return next((one for one in (context_id, chosen) if for_agent(owner, one) == context_id), None)
