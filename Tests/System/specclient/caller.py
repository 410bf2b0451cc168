"""The caller of callers.md."""

import asyncio
import math
import time

from . import forms
from .attachment import Attachment, cost
from .errors import CallError, Invalid, relay_error
from .notation import random_number
from .schema import Message, Request, Response
from .sealing import CallKeys, CallSession, ResultReader, call_keys
from .session import Session
from .trust import KeyChecker

# The longest lease, because this client's renewals wait behind its large pieces.
LEASE_MS = 120_000
WHOLE_REQUEST = 2**32 - 1


class Submission:
    """What the queue has answered about one call."""

    def __init__(self, keys: CallKeys) -> None:
        self.keys = keys
        self.tag = random_number()
        self.is_stored = False
        self.is_over = False
        self._error: CallError | None = None
        self._lease = 0
        self._reader = ResultReader(keys)

    def handle(self, response: Message) -> None:
        match response.kind:
            case Response.KIND_STORED:
                self.is_stored = response.count == WHOLE_REQUEST
            case Response.KIND_DATA:
                self._read(response.lease, response.piece)
            case Response.KIND_ENDED:
                self.is_over = True
                code = "call_lost" if response.code == "not_found" else response.code
                self._error = relay_error(code, response.reason)

    def _read(self, lease: int, piece: Message) -> None:
        if lease != self._lease:
            self._lease = lease
            self._reader = ResultReader(self.keys)
        if piece.index != self._reader.index:
            return
        self.is_over = piece.last
        try:
            self._reader.add(piece)
        except Invalid as error:
            self._error = CallError("damaged", str(error))

    def has_outcome(self) -> bool:
        return self.is_over or self._error is not None

    def result(self) -> object:
        if self._error:
            raise self._error
        pieces = self._reader.pieces
        if pieces[-1].kind == forms.FAILURE:
            raise forms.read_failure(pieces[-1].data)
        try:
            return forms.join(pieces)
        except Invalid as error:
            raise CallError("damaged", str(error)) from error


class Caller(Attachment):
    """Calls the skill whose queue is `tenant/skill`. Each call has its own call session."""

    def __init__(self, session: Session, queue: str) -> None:
        super().__init__(session)
        self._queue = queue
        self._checker = KeyChecker(session.credential, queue)
        self._config = Response().config
        self._calls: dict[int, Submission] = {}
        self._renew(Request.KIND_OPEN, queue=queue, revision=3, caller=random_number())

    async def call(self, value: object, key: str = "", timeout: float = 60) -> object:
        """Returns the result, or the list of a stream's parts. `key` is a strict idempotency key."""
        if self.session.credential.has_expired(time.time()):
            raise CallError("credential_expired", "the caller's certificate has expired")
        call = Submission(call_keys(self.session.credential, self._queue, key))
        self._calls[call.tag] = call
        try:
            async with asyncio.timeout(timeout):
                await self._submit(call, forms.split(value), time.time() + timeout)
                await self.until(call.has_outcome)
            return call.result()
        finally:
            give_up = Request.KIND_LEAVE if key else Request.KIND_CANCEL
            self.send(Request.KIND_FINISH if call.is_over else give_up, id=call.keys.id, tag=call.tag)
            self.forget_pieces(call.tag)
            del self._calls[call.tag]

    async def _checked_key(self) -> tuple[Message, bytes]:
        """Waits for an acceptable queue key, and returns it with its agreement key."""
        config = None

        def has_new_key() -> bool:
            return self._config is not config and bool(self._config.keys)

        while True:
            await self.until(has_new_key)
            config = self._config
            try:
                return config.keys[-1], self._checker.check(config.identity, config.keys[-1], int(time.time()))
            except CallError as error:
                if error.code != "unavailable":
                    raise

    async def _submit(self, call: Submission, pieces: list[forms.Piece], deadline: float) -> None:
        key, agreement_key = await self._checked_key()
        keyed = bool(call.keys.digest_key)
        sealed = CallSession(self.session.credential, self._queue, key, agreement_key).seal(
            call.keys.id,
            pieces,
            result_key=call.keys.result_keys[0],
            submission=(random_number() | 1 << 63) & ~7,
            submitted_unix=int(time.time()),
            deadline_unix=math.ceil(deadline),
            replay_limit_unix=math.ceil(deadline),
            reads_bundles=True,
        )
        for piece in sealed:
            await self.until(self.has_room)
            if call.is_stored or call.has_outcome():
                return
            self.send_piece(
                Request.KIND_SUBMIT,
                call.tag,
                piece,
                id=call.keys.id,
                key_id=key.id,
                milliseconds=max(0, int((deadline - time.time()) * 1000)),
                keyed=keyed,
                strict=keyed,
                digest=forms.digest(call.keys.digest_key, pieces) if keyed and piece.last else 0,
            )

    def handle(self, response: Message) -> None:
        if response.kind == Response.KIND_CONFIG:
            self._config = response.config
        elif (call := self._calls.get(response.tag)) and not call.has_outcome():
            call.handle(response)
            if response.kind == Response.KIND_DATA and not response.piece.last:
                self.send(Request.KIND_READ, id=call.keys.id, tag=call.tag, bytes=cost(response.piece))

    def tick(self) -> None:
        if self._calls:
            self._renew(Request.KIND_RENEW)

    def _renew(self, kind: int, **fields: object) -> None:
        self.send(kind, stamp=self.session.stamp(), milliseconds=LEASE_MS, **fields)
