"""Errors of an agent. All are ``RuntimeError``; ``code`` is for programs, ``remedy`` says what to do."""

from __future__ import annotations

from typing import Any, Self


class PosthouseError(RuntimeError):
    """Any failure of an agent.

    Attributes:
        code: The error's name in the catalogue. ``posthouse errors lookup CODE`` explains it.
        remedy: What to do about the error. It may be empty.
        reason: Tells several causes of one code apart. It may be empty.
        key: The idempotency key of the call, if ``submit`` has raised the error.
        call_id: The id of the call that has failed, for ``posthouse queue call ID``. A traceback shows it. The message
            does not. An error from before the call exists, such as a wrong argument, has None.
        retry_after: With the code ``overloaded``, the seconds after which to call again. Otherwise None.
    """

    reason = ""
    key: str | None = None
    call_id: str | None = None
    retry_after: float | None = None

    def __init__(self, message: str, code: str = "internal", remedy: str = "") -> None:
        super().__init__(message)
        self.code = code
        self.remedy = remedy

    def _of_call(self, call_id: str | None) -> Self:
        """Names the error's call, unless it has one. The id goes into a note, as programs compare the message."""
        if call_id and not self.call_id:
            self.call_id = call_id
            self.add_note(f"call id: {call_id}")
        return self


SkytaleError = PosthouseError
"""The name that the base class has in ``skytale_sdk``."""


class AuthError(PosthouseError):
    """The relay refuses the key or the token, a role forbids the call, or a credential or key is not valid."""


class TransportError(PosthouseError):
    """The relay cannot be reached, or a call did not end in time."""


class ChannelError(PosthouseError):
    """A channel's name is wrong, the relay refuses a request about it, or messages of it were lost.

    The codes ``not_found``, ``bad_request`` and ``conflict`` from the relay have this class for skills and calls too.
    """


class UnknownChannelError(ChannelError, KeyError):
    """A manager was given the name of a channel that its agent is not in."""

    def __str__(self) -> str:
        # KeyError would put the text in quotes.
        return str(self.args[0])


class QuotaExceededError(PosthouseError):
    """The tenant has used up its quota for the day (UTC), or has reached its limit of stored bytes or of skills."""


class MlsError(PosthouseError):
    """A message or a change of a group cannot be encrypted, decrypted or accepted."""


class CallError(PosthouseError):
    """A call of a skill has ended without a result: its handler has raised, say, or all its attempts were lost.

    Attributes:
        type: The name of the class of the handler's exception, or empty.
        data: The data of the handler's ``HandlerError``, or None. For ``invalid_request`` and ``invalid_result``, it
            is a dict whose ``path`` names the field. For ``invalid_result``, its ``result`` is the plain result,
            or None if the result is malformed.
    """

    type: str = ""
    data: Any = None


_KINDS: dict[str, type[PosthouseError]] = {
    "auth error": AuthError,
    "transport error": TransportError,
    "invalid channel name": ChannelError,
    "MLS engine error": MlsError,
}
_CODES: dict[str, type[PosthouseError]] = {
    "quota_exceeded": QuotaExceededError,
    "not_found": ChannelError,
    "bad_request": ChannelError,
    "conflict": ChannelError,
    "channel_closed": ChannelError,
    "channel_taken": ChannelError,
    "messages_lost": ChannelError,
    "bad_credential": AuthError,
    "credential_expired": AuthError,
    "credential_outdated": AuthError,
    "unverified_skill": AuthError,
    "call_failed": CallError,
    "call_lost": CallError,
    "dead_letter": CallError,
    "invalid_request": CallError,
    "invalid_result": CallError,
    "key_reused": CallError,
    "no_free_slot": CallError,
    "overloaded": CallError,
    "question_closed": CallError,
    "stream_diverged": CallError,
    "worker_gone": CallError,
}


def make_error(kind: str, code: str, message: str, remedy: str) -> PosthouseError:
    """Makes the error for a fault of the library.

    Args:
        kind: The library's kind of error.
        code: The error's name in the catalogue.
        message: What has happened.
        remedy: What to do about the error.

    Returns:
        An error of the class that fits the code, or else the kind.
    """
    return (_CODES.get(code) or _KINDS.get(kind) or PosthouseError)(message, code, remedy)


def closed_error() -> PosthouseError:
    """Makes the error for the use of a closed agent.

    Returns:
        The error, with the code ``closed``.
    """
    return PosthouseError("runtime error: the agent was closed here", "closed")
