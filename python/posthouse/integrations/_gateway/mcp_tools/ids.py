"""The ids that carry a client's state to any replica. They need no seal, as they can name only their user's jobs."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import json
import re
import secrets
from typing import NamedTuple

from mcp_types.version import HANDSHAKE_PROTOCOL_VERSIONS

from ..._assistant.jobs import Job
from ..streamable_http import Refusal


class SessionId(NamedTuple):
    revision: str
    has_forms: bool
    # The nonce has the form of a job's key.
    nonce: str

    @classmethod
    def new(cls, revision: str, has_forms: bool) -> SessionId:
        return cls(revision, has_forms, Job.new("").key)

    @classmethod
    def parse(cls, text: str) -> SessionId:
        parts = re.fullmatch(r"([0-9-]+)\.(forms|plain)\.([0-9a-f]{32})", text)
        if not parts or parts[1] not in HANDSHAKE_PROTOCOL_VERSIONS:
            raise Refusal(404, "this endpoint has no such session: begin a new one with initialize")
        return cls(parts[1], parts[2] == "forms", parts[3])

    def __str__(self) -> str:
        return f"{self.revision}.{'forms' if self.has_forms else 'plain'}.{self.nonce}"

    def key_of(self, request_id: object) -> str:
        """The key of the job that this request starts."""
        return self.nonce[:8] + hashlib.sha256(ascii((self.nonce, request_id)).encode()).hexdigest()[:24]


class FormId(NamedTuple):
    """The id of an elicitation. ``key`` comes from ``Replies.key``."""

    job: Job
    key: str
    nonce: str

    @classmethod
    def parse(cls, text: object) -> FormId | None:
        try:
            handle, nonce, key = str(text).split(" ", 2)
            return cls(Job.parse(handle), key, nonce)
        except ValueError:
            return None

    def __str__(self) -> str:
        return f"{self.job.handle} {self.nonce} {self.key}"


class Position(NamedTuple):
    """The state of a response that waits for a job. ``form`` is the last one that the client was sent."""

    request_id: int | str
    is_task: bool
    job: Job
    form: FormId | None

    @classmethod
    def parse(cls, event_id: str) -> Position:
        with contextlib.suppress(ValueError, RecursionError):
            match json.loads(base64.urlsafe_b64decode(event_id)):
                case [int() | str() as request_id, bool(is_task), str(handle), str(form), _]:
                    return cls(request_id, is_task, Job.parse(handle), FormId.parse(form))
        raise Refusal(400, "the header Last-Event-ID is not the id of an event of this endpoint")

    def new_event_id(self) -> str:
        fields = [self.request_id, self.is_task, self.job.handle, str(self.form or ""), secrets.token_hex(4)]
        return base64.urlsafe_b64encode(json.dumps(fields).encode()).decode()
