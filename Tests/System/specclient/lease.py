"""One lease of workers.md, from LEASE to the request that ends it."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NamedTuple

from . import forms
from .attachment import Attachment, cost
from .errors import CallError, Invalid
from .queue_keys import Keyring
from .schema import Message, Request, Response
from .sealing import Chain
from .trust import RequestReader


class Call(NamedTuple):
    """What a handler gets. The caller is always verified."""

    id: str
    input: object
    tenant: str
    caller: str
    attempt: int


Handler = Callable[[Call], Awaitable[object] | AsyncIterator[object]]


class Lease:
    def __init__(self, attachment: Attachment, grant: Message, seconds: float) -> None:
        self.holds_slot = True
        self._attachment = attachment
        self._grant = grant
        self._seconds = seconds
        self._end = 0.0
        self._may_begin = not grant.asks_first
        self._last_index: int | None = None
        # The call's credit bounds this queue.
        self._pieces: asyncio.Queue[Message] = asyncio.Queue()
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self.extend(grant.stamp)

    def extend(self, stamp: int) -> None:
        since = min(stamp / 1e6, time.monotonic())
        self._end = max(self._end, since + 0.95 * self._seconds - 0.2)

    def start(self, keyring: Keyring, handler: Handler) -> None:
        if time.monotonic() >= self._end or not self._grant.milliseconds:
            self.give_back(Request.KIND_RELEASE)
            return
        self._task = asyncio.create_task(self._run(keyring, handler))
        self._watch()

    def _watch(self) -> None:
        left = self._end - time.monotonic()
        if left > 0:
            self._timer = asyncio.get_running_loop().call_later(left, self._watch)
        elif self.holds_slot:
            self.give_back(Request.KIND_RETRY, reason="the lease has expired")

    def stop(self) -> None:
        self.holds_slot = False
        if self._task:
            self._task.cancel()
        if self._timer:
            self._timer.cancel()

    def give_back(self, kind: int, **fields: object) -> None:
        self._attachment.send(kind, tag=self._grant.tag, **fields)
        self.stop()

    def handle(self, response: Message) -> bool:
        """Returns whether the response confirms the end of the lease."""
        match response.kind:
            case Response.KIND_DATA:
                self._pieces.put_nowait(response.piece)
            case Response.KIND_BEGUN:
                self._may_begin = True
            case Response.KIND_STORED:
                return self._last_index is not None and response.count > self._last_index
            case Response.KIND_ENDED:
                return True
        return False

    async def _run(self, keyring: Keyring, handler: Handler) -> None:
        grant = self._grant
        try:
            request = RequestReader(keyring, grant, int(time.time()))
            chain = Chain(grant.id, request.head.result_key)
            if not request.is_verified or request.head.wants_secret:
                refusal = CallError("unverified_caller", "the worker does not trust the caller")
                await self._fail(chain, refusal, "QUEUE_OUTCOME_REFUSAL")
                return
            value = await self._read(request)
        except Invalid as error:
            self.give_back(Request.KIND_REJECT, reason=str(error))
            return
        if grant.asks_first:
            self._attachment.send(Request.KIND_BEGIN, tag=grant.tag)
        await self._attachment.until(lambda: self._may_begin)
        await self._answer(chain, handler, Call(grant.id.hex(), value, grant.tenant, request.head.agent, grant.attempt))

    async def _read(self, request: RequestReader) -> object:
        piece = self._grant.piece
        is_complete = piece.last
        while not is_complete:
            self._attachment.send(Request.KIND_READ, tag=self._grant.tag, bytes=cost(piece))
            piece = await self._pieces.get()
            is_complete = request.add(piece)
        return forms.join(request.pieces)

    async def _answer(self, chain: Chain, handler: Handler, call: Call) -> None:
        try:
            result = handler(call)
            if isinstance(result, AsyncIterator):
                async for part in result:
                    await self._output(chain, forms.split(part, forms.STREAMED))
                await self._finish(chain, forms.Piece(forms.STREAMED))
            else:
                *pieces, last = forms.split(await result)
                await self._output(chain, pieces)
                await self._finish(chain, last)
        except Exception as error:
            await self._fail(chain, CallError("call_failed", str(error), type(error).__name__), "QUEUE_OUTCOME_ERROR")

    async def _output(self, chain: Chain, pieces: list[forms.Piece], last: bool = False, **fields: object) -> None:
        for piece in pieces:
            await self._attachment.until(self._attachment.has_room)
            self._attachment.send_piece(Request.KIND_OUTPUT, self._grant.tag, chain.seal(piece, last), **fields)

    async def _finish(self, chain: Chain, piece: forms.Piece, **fields: object) -> None:
        self._last_index = chain.index
        await self._output(chain, [piece], True, **fields)
        self.holds_slot = False

    async def _fail(self, chain: Chain, error: CallError, outcome: str) -> None:
        await self._finish(chain, forms.write_failure(error), outcome=outcome, reason=error.code)
