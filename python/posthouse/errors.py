"""Errors of an agent. All are ``RuntimeError``; ``code`` is for programs, ``remedy`` says what to do."""

from __future__ import annotations


class SkytaleError(RuntimeError):
    """Any failure of an agent."""

    def __init__(self, message: str, code: str = "internal", remedy: str = "") -> None:
        super().__init__(message)
        self.code = code
        self.remedy = remedy


class AuthError(SkytaleError):
    """The relay refuses the key or the token, a role forbids the call, or a key is not verified."""


class TransportError(SkytaleError):
    """The relay cannot be reached, or a call did not end in time."""


class ChannelError(SkytaleError):
    """A channel's name is wrong, the relay refuses a request about it, or messages of it were lost."""


class UnknownChannelError(ChannelError, KeyError):
    """A manager was given the name of a channel that its agent is not in."""

    def __str__(self) -> str:
        # KeyError would put the text in quotes.
        return str(self.args[0])


class QuotaExceededError(SkytaleError):
    """The tenant's messages of this month are used up."""


class MlsError(SkytaleError):
    """A message or a change of a group cannot be encrypted, decrypted or accepted."""


class CallError(SkytaleError):
    """A call of a skill has ended without a result: its handler has raised, say, or all its attempts were lost."""


_KINDS: dict[str, type[SkytaleError]] = {
    "auth error": AuthError,
    "transport error": TransportError,
    "invalid channel name": ChannelError,
    "MLS engine error": MlsError,
}
_CODES: dict[str, type[SkytaleError]] = {
    "quota_exceeded": QuotaExceededError,
    "not_found": ChannelError,
    "bad_request": ChannelError,
    "conflict": ChannelError,
    "channel_closed": ChannelError,
    "channel_taken": ChannelError,
    "messages_lost": ChannelError,
    "call_failed": CallError,
    "call_lost": CallError,
    "dead_letter": CallError,
    "stream_diverged": CallError,
}


def make_error(kind: str, code: str, message: str, remedy: str) -> SkytaleError:
    """The error of the class that fits."""
    return (_CODES.get(code) or _KINDS.get(kind) or SkytaleError)(message, code, remedy)
