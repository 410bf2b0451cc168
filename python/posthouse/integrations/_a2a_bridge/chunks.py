"""Streams a job's result as the chunks of one artifact."""

from __future__ import annotations

from a2a import types

from .wire import Message

# A stream holds at most so many bytes of its chunks for the closing update.
REPEATED_BYTES = 1 << 20


class Chunks:
    """The updates of one artifact in one stream, for one attempt of the job.

    The update with ``last_chunk`` has the whole artifact, and replaces the chunks before it. That is right for every
    client of A2A, and Google's ADK stores nothing but that update."""

    def __init__(self, ids: dict[str, str]) -> None:
        self._ids = ids
        self._has_begun = False
        # The chunks so far, which decode as one artifact. It is None if no closing update will follow.
        self._encoded: bytearray | None = bytearray()

    def add(self, chunk: Message, *, is_last: bool) -> Message:
        """The first chunk does not append, so it replaces those of an earlier attempt or stream at the client."""
        appends = self._has_begun
        self._has_begun = True
        is_whole = is_last and not appends
        if is_whole or self._encoded is None or len(self._encoded) + chunk.ByteSize() > REPEATED_BYTES:
            self._encoded = None
        else:
            self._encoded += chunk.SerializeToString()
        return self._update(chunk, append=appends, last_chunk=is_whole)

    def closing_update(self) -> Message:
        """Returns None if the artifact is empty, has come in one update, or is too large to repeat."""
        if not self._encoded:
            return None
        return self._update(types.Artifact.FromString(bytes(self._encoded)), append=False, last_chunk=True)

    def _update(self, artifact: Message, **flags: bool) -> Message:
        return types.StreamResponse(artifact_update={**self._ids, "artifact": artifact, **flags})
