"""Posthouse's rule for bundling the parts of a result (`ResultBundler`), for the worker on JetStream."""

import asyncio
import struct
from collections.abc import Callable, Iterator

PAUSE_SECONDS = 0.005
MOST_PARTS = 32
MOST_PART_BYTES = 1024
_LENGTH = struct.Struct("H")


class Bundler:
    """A part leaves at once unless it closely follows the last departure. Then it waits for further small parts."""

    def __init__(self, on_due: Callable[[bytes], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._on_due = on_due
        self._held: list[bytes] = []
        self._departed_at = 0.0
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_full(self) -> bool:
        return len(self._held) == MOST_PARTS

    def hold(self, part: bytes) -> bool:
        """Returns False if the part has to leave now, behind those that are held."""
        follows_closely = self._loop.time() - self._departed_at < PAUSE_SECONDS
        if len(part) > MOST_PART_BYTES or not (self._held or follows_closely):
            return False
        if not self._held:
            self._timer = self._loop.call_later(PAUSE_SECONDS, lambda: self._on_due(self.release()))
        self._held.append(_LENGTH.pack(len(part)) + part)
        return True

    def release(self) -> bytes:
        """Notes a departure, and returns the bundle of the held parts, which may be empty."""
        self._departed_at = self._loop.time()
        if not self._held:
            return b""
        self._timer.cancel()
        bundle = b"".join(self._held)
        self._held.clear()
        return bundle


def split(bundle: bytes) -> Iterator[bytes]:
    end = 0
    while end < len(bundle):
        start = end + _LENGTH.size
        end = start + _LENGTH.unpack_from(bundle, end)[0]
        yield bundle[start:end]
