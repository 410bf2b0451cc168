"""The worker of workers.md: its configuration, its renewals and its idleness."""

import time
from typing import Self

from .attachment import Attachment
from .errors import CallError
from .lease import Handler, Lease
from .notation import random_number
from .queue_keys import Keyring
from .schema import Message, Request, Response
from .session import Session


class Worker(Attachment):
    """Serves one skill to verified callers of its own tenant. A handler that yields streams its result."""

    def __init__(self, session: Session, skill: str, handler: Handler, slots: int = 4, attempts: int = 5) -> None:
        self._keyring = Keyring(session.credential, skill)
        super().__init__(session)
        self.is_idle = False
        self.renewals = 0
        self._handler = handler
        self._slots = slots
        self._attempts = attempts
        self._seconds = 5 * session.heartbeat
        self._leases: dict[int, Lease] = {}
        self._rank = 0
        self._configured_at = 0.0
        self._is_serving = False
        self._last_renewed = Response()
        # The stamp of the last renewal without `idle`.
        self._busy_stamp = 0
        length = round(self._seconds * 1000)
        self._renew(
            Request.KIND_OPEN, queue=self._keyring.queue, revision=1, worker=random_number(), milliseconds=length
        )

    async def serving(self) -> Self:
        await self.until(lambda: self._is_serving)
        return self

    async def stop(self) -> None:
        """Finishes the running calls, and detaches."""
        self._slots = 0
        stamp = self._renew(Request.KIND_RENEW)
        await self.until(lambda: self._last_renewed.stamp >= stamp and not self._has_leases())
        self.detach(CallError("unavailable", "the worker has stopped"))

    def end(self, error: Exception) -> None:
        super().end(error)
        for lease in self._leases.values():
            lease.stop()

    def tick(self) -> None:
        now = int(time.time())
        if self._is_serving and self._keyring.needs_key(now) and time.monotonic() > self._configured_at + 1:
            self._configure()
        if not self.is_idle or not self._offered_slots():
            self._renew(Request.KIND_RENEW)

    def handle(self, response: Message) -> None:
        self.is_idle = response.kind == Response.KIND_RENEWED and response.idle and response.stamp > self._busy_stamp
        if response.kind == Response.KIND_CONFIG:
            self._take_config(response)
        elif response.kind == Response.KIND_RENEWED:
            self._last_renewed = response
            for lease in self._leases.values():
                lease.extend(response.stamp)
        elif response.kind == Response.KIND_LEASE:
            self._take_lease(response)
        elif response.tag in self._leases and self._leases[response.tag].handle(response):
            self._leases.pop(response.tag).stop()

    def _has_leases(self) -> bool:
        return bool(self._leases or self._last_renewed.count)

    def _offered_slots(self) -> int:
        is_unfit = self._keyring.is_outdated() or self.session.credential.has_expired(time.time())
        return 0 if is_unfit else self._slots

    def _renew(self, kind: int, **fields: object) -> int:
        stamp = self.session.stamp()
        slots = self._offered_slots()
        idle = self._is_serving and slots > 0 and not self._has_leases()
        if not idle:
            self._busy_stamp = stamp
        self.renewals += 1
        self.send(kind, stamp=stamp, leases=list(self._leases), slots=slots, idle=idle, **fields)
        return stamp

    def _take_config(self, response: Message) -> None:
        if response.config.identity not in (b"", self._keyring.identity):
            raise CallError("wrong_skill_secret", "the skill is served with another secret")
        self._rank = response.rank or self._rank
        self._keyring.update(response.config.keys)
        if self._keyring.is_outdated() and not self._is_serving:
            raise CallError("credential_outdated", "the skill is served with a later generation")
        if self._configured_at:
            self._is_serving = bool(response.config.keys)
        else:
            self._configure()

    def _configure(self) -> None:
        now = int(time.time())
        config = {
            "identity": self._keyring.identity,
            "keys": [self._keyring.make_key(now)] if self._keyring.needs_key(now) else [],
            "max_attempts": self._attempts,
            "keep_seconds": 3600,
        }
        self._configured_at = time.monotonic()
        self.send(Request.KIND_CONFIGURE, config=config, rank=self._rank)

    def _take_lease(self, grant: Message) -> None:
        running = sum(lease.holds_slot for lease in self._leases.values())
        lease = Lease(self, grant, self._seconds)
        self._leases[grant.tag] = lease
        if self._last_renewed.count:
            lease.extend(self._last_renewed.stamp)
        if running >= self._offered_slots():
            lease.give_back(Request.KIND_RELEASE)
        elif grant.tenant != self.session.credential.claims.tenant:
            lease.give_back(Request.KIND_RETRY, uncounted=True, milliseconds=1000)
        else:
            lease.start(self._keyring, self._handler)
