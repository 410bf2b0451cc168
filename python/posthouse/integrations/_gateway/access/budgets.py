"""Each user's rate, open requests and memory for bodies. The caller supplies the time.

Each replica counts for itself. A user beyond ``--user-rate``, ``--user-requests`` or a quarter of
``--body-memory-mib`` gets 429, although one body of the largest size always fits. A request gets 503 if that memory
is full, or if 100,000 other users have come in the last 10 seconds. A body that is too large gets 413, a late one
408, and one with ``Content-Encoding`` 415. Bodies count by their size on the wire, beyond the first 8 KiB of each.
Parsed JSON can take many times as much memory.

All users are one caller to the relay, and take turns within its fair share. One user can still fill a skill's
backlog, so lower ``--user-rate`` and ``--user-requests`` for users whom you trust less."""

from __future__ import annotations

from dataclasses import dataclass

from ..problems import Problem
from .options import AccessOptions

# A user's token bucket holds the requests of this many seconds.
BURST_SECONDS = 10
# Further users get 503 until others are idle.
MOST_USERS = 100_000
# One user's bodies fill at most one of this many parts of the memory.
MEMORY_SHARES = 4


def _later(status: int, code: str, detail: str) -> Problem:
    # Even the lowest rate allows a request after one second.
    return Problem(status, code, detail, headers={"Retry-After": "1"})


@dataclass(slots=True)
class Usage:
    # The bucket held this many requests at the time ``counted_at``.
    allowance: float
    counted_at: float
    requests: int = 0
    body_bytes: int = 0


class Budgets:
    def __init__(self, options: AccessOptions, max_request_bytes: int) -> None:
        self._rate = options.user_rate
        self._burst = options.user_rate * BURST_SECONDS
        self._requests = options.user_requests
        # The largest body always fits an idle gateway.
        self._free_bytes = max(options.body_memory_bytes, max_request_bytes)
        self._user_bytes = max(options.body_memory_bytes // MEMORY_SHARES, max_request_bytes)
        self._users: dict[str, Usage] = {}

    def open(self, user: str, now: float) -> Usage:
        """Counts a request until ``close``, or raises a Problem."""
        usage = self._users.get(user)
        if usage is None:
            if len(self._users) >= MOST_USERS:
                raise _later(503, "overloaded", f"the gateway has {MOST_USERS} active users")
            usage = self._users[user] = Usage(self._burst, now)
        usage.allowance = min(self._burst, usage.allowance + (now - usage.counted_at) * self._rate)
        usage.counted_at = now
        if usage.allowance < 1:
            raise _later(429, "rate_limited", f"the user's rate of {self._rate} a second is exceeded (--user-rate)")
        if usage.requests >= self._requests:
            raise _later(429, "rate_limited", f"the user has {self._requests} open requests (--user-requests)")
        usage.allowance -= 1
        usage.requests += 1
        return usage

    def reserve(self, usage: Usage, count: int) -> None:
        if usage.body_bytes + count > self._user_bytes:
            raise _later(429, "rate_limited", f"the user's open requests exceed {self._user_bytes} bytes of bodies")
        if count > self._free_bytes:
            raise _later(503, "overloaded", "the gateway's memory for bodies is full (--body-memory-mib)")
        usage.body_bytes += count
        self._free_bytes -= count

    def close(self, usage: Usage, reserved_bytes: int) -> None:
        usage.requests -= 1
        usage.body_bytes -= reserved_bytes
        self._free_bytes += reserved_bytes

    def forget_idle(self, now: float) -> None:
        """Drops the users whose buckets are full again."""
        since = now - BURST_SECONDS
        self._users = {user: usage for user, usage in self._users.items() if usage.requests or usage.counted_at > since}
