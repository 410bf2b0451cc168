"""What a language model may do with encrypted channels; each framework wraps these functions in its own way."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterator

from ... import _arguments
from ..._channels.message import Message
from ...errors import PosthouseError
from ...skytale.manager import SkytaleChannelManager
from .skill_tools import error_text

SEND = "Send an end-to-end encrypted message to the agents of a channel (org/namespace/service)."
RECEIVE = (
    "Read messages that came to a channel since the last look; waits up to `timeout` seconds for one. "
    'Each line is one message: [channel] sender: "text as a JSON string".'
)
CHANNELS = "List this agent's encrypted channels."

# Seconds for which a tool waits for the relay, and at most for a message.
WAIT_SECONDS = 30.0
LONGEST_RECEIVE = 600.0
# One look gives so many messages, and stops at the first beyond so many bytes; the rest stays unread.
MESSAGES = 100
MESSAGE_BYTES = 64 << 10
# What a model's arguments or the relay can cause.
FAILURES = (PosthouseError, ValueError, TypeError)


def one_line(text: str) -> str:
    """Escapes line breaks of any kind, and characters that do not show."""
    if text.isprintable():
        return text
    return "".join(letter if letter.isprintable() else json.dumps(letter)[1:-1] for letter in text)


def _quoted(text: str) -> str:
    """A message is a JSON string on one line, so that one sender cannot forge another sender's line."""
    return one_line(json.dumps(text, ensure_ascii=False))


def _line(channel: str, message: Message) -> str:
    """Neither a name nor a text can end its field or begin another line."""
    sender = message.sender if re.fullmatch(r"[\w.@/-]+", message.sender, re.ASCII) else _quoted(message.sender)
    return f"[{channel}] {sender}: {_quoted(message.decode(errors='replace'))}"


def explain(error: Exception) -> str:
    """A failure as text for a model."""
    if getattr(error, "call_id", None):
        return one_line(error_text(error))
    code = getattr(error, "code", "")
    advice = {
        "timeout": " The call may still take effect.",
        "messages_lost": " Call the tool again for the messages behind them.",
    }
    return one_line(f"Error{f' ({code})' if code else ''}: {error}.{advice.get(code, '')}")


@contextlib.contextmanager
def explained(kind: type[Exception]) -> Iterator[None]:
    """Raises a failure as the exception whose text a framework shows to the model."""
    try:
        yield
    except FAILURES as error:
        raise kind(explain(error)) from error


class ChannelTools:
    def __init__(self, manager: SkytaleChannelManager) -> None:
        self.manager = manager

    def send(self, channel: str, message: str) -> str:
        self.manager.send(channel, message, WAIT_SECONDS)
        return f"Message sent to {channel}"

    def receive(self, channel: str, timeout: float = 5.0) -> str:
        seconds = min(_arguments.seconds(timeout), LONGEST_RECEIVE)
        return self.show(channel, self.manager._take(channel, seconds, MESSAGES, MESSAGE_BYTES))

    async def receive_async(self, channel: str, timeout: float = 5.0) -> str:
        return self.show(channel, await self.take_async(channel, min(_arguments.seconds(timeout), LONGEST_RECEIVE)))

    async def take_async(self, channel: str, seconds: float) -> list[Message]:
        own = self.manager._channel(channel)
        messages = await own._inbox.take_async(seconds, MESSAGES, MESSAGE_BYTES)
        if not messages:
            self.manager._check_channel(own)
        return messages

    def show(self, channel: str, messages: list[Message]) -> str:
        if not messages:
            now = self.manager.connection_state()
            problem = f" (the relay {now.address} is {now.state}: {now.error})"
            return one_line(f"No new messages on {channel}{problem if now.error and now.state != 'connected' else ''}")
        lines = [_line(channel, message) for message in messages]
        if len(messages) == MESSAGES or sum(map(len, messages)) >= MESSAGE_BYTES:
            lines.append("More messages may wait: look again.")
        return "\n".join(lines)

    def channels(self) -> str:
        return ", ".join(self.manager.list_channels()) or "No active channels"
