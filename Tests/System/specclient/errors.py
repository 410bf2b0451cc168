"""The errors of errors.md."""

import re

SEALED_ONLY = {"call_failed", "unverified_caller", "invalid_request", "invalid_result"}
PERMISSION_DENIED = 7
UNAUTHENTICATED = 16


class Invalid(ValueError):
    """Bytes break a rule of the specification."""


class CallError(Exception):
    """An error with a code. Only a sealed failure has a `type` and `json`."""

    def __init__(self, code: str, text: str, type: str = "", json: str = "") -> None:
        super().__init__(f"{code}: {text}")
        self.code = code
        self.text = text
        self.type = type
        self.json = json


def require(condition: object, problem: str) -> None:
    if not condition:
        raise Invalid(problem)


def relay_error(code: str, text: str, status: int = 0) -> CallError:
    """Returns an error of the relay, which must not pass for one of a worker."""
    if not code:
        code = "unauthorized" if status in (PERMISSION_DENIED, UNAUTHENTICATED) else "unavailable"
    elif code in SEALED_ONLY or not re.fullmatch("[a-z_]*", code):
        code = "internal"
    return CallError(code, text)
