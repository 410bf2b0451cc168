"""The flow control of attachments.md, which callers and workers share."""

import abc
import asyncio
from collections.abc import Callable

from .errors import CallError
from .schema import Frame, Message, Request, Response, encode
from .session import Session

WINDOW = 8 << 20


def cost(piece: Message) -> int:
    return len(piece.data) + 256


class Attachment(abc.ABC):
    def __init__(self, session: Session) -> None:
        self.session = session
        self._number = session.attach(self)
        self._error: Exception | None = None
        self._changed = asyncio.Event()
        # The cost of each unconfirmed piece, by its tag and its index.
        self._unconfirmed: dict[tuple[int, int], int] = {}

    @abc.abstractmethod
    def handle(self, response: Message) -> None:
        """Acts on a response. A `CallError` ends the attachment."""

    @abc.abstractmethod
    def tick(self) -> None:
        """Runs at each heartbeat of the session."""

    def send(self, kind: int, **fields: object) -> None:
        if not self._error:
            self.session.send(Frame.KIND_MESSAGE, attachment=self._number, data=encode(Request(kind=kind, **fields)))

    def has_room(self) -> bool:
        return sum(self._unconfirmed.values()) < WINDOW

    def send_piece(self, kind: int, tag: int, piece: Message, **fields: object) -> None:
        self._unconfirmed[tag, piece.index] = cost(piece)
        self.send(kind, tag=tag, piece=piece, **fields)

    def forget_pieces(self, tag: int, below: int = 2**32) -> None:
        for owner, index in list(self._unconfirmed):
            if owner == tag and index < below:
                del self._unconfirmed[owner, index]
        self._changed.set()

    def receive(self, response: Message) -> None:
        if response.HasField("piece"):
            self.send(Request.KIND_CREDIT, bytes=cost(response.piece))
        if response.kind == Response.KIND_STORED:
            self.forget_pieces(response.tag, response.count)
        elif response.kind == Response.KIND_ENDED:
            self.forget_pieces(response.tag)
        try:
            self.handle(response)
        except CallError as error:
            self.detach(error)
        self._changed.set()

    async def until(self, condition: Callable[[], object]) -> None:
        """Waits until a response makes the condition true, or raises the error that has ended the attachment."""
        while not condition():
            if self._error:
                raise self._error
            self._changed.clear()
            await self._changed.wait()

    def detach(self, error: Exception) -> None:
        self.session.detach(self._number, error)

    def end(self, error: Exception) -> None:
        self._error = error
        self._changed.set()
