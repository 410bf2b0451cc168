"""OpenTelemetry spans of calls, in programs that have imported that library."""

from __future__ import annotations

import contextlib
import importlib
from collections.abc import Iterator
from typing import Any

from .._optional import imported

_NO_SPAN = contextlib.nullcontext(("", ""))


def _library() -> Any:  # noqa: ANN401 - an optional module
    """``opentelemetry.trace``; None if the program has not imported it."""
    trace = imported("opentelemetry.trace")
    return trace if hasattr(trace, "get_current_span") else None


def _propagator() -> Any:  # noqa: ANN401
    return importlib.import_module("opentelemetry.trace.propagation.tracecontext").TraceContextTextMapPropagator()


def _start(trace: Any, skill: str, kind: str, parent: object = None) -> Any:  # noqa: ANN401
    attributes = {"rpc.system": "posthouse", "rpc.method": skill}
    return trace.get_tracer("posthouse").start_span(skill, parent, trace.SpanKind[kind], attributes)


def calling(skill: str) -> contextlib.AbstractContextManager[tuple[str, str]]:
    """A caller's span; yields its ``traceparent`` and ``tracestate``. It is not the current span: a stream's
    consumer runs meanwhile."""
    return _client_span(trace, skill) if (trace := _library()) else _NO_SPAN


@contextlib.contextmanager
def _client_span(trace: Any, skill: str) -> Iterator[tuple[str, str]]:  # noqa: ANN401
    span = _start(trace, skill, "CLIENT")
    carrier: dict[str, str] = {}
    _propagator().inject(carrier, trace.set_span_in_context(span))
    try:
        yield carrier.get("traceparent", ""), carrier.get("tracestate", "")
    except Exception as error:
        span.set_status(trace.StatusCode.ERROR, getattr(error, "code", type(error).__name__))
        raise
    finally:
        span.end()


def answering(skill: str, traceparent: str, tracestate: str) -> contextlib.AbstractContextManager[object]:
    """A handler's span, which is the current one while it runs."""
    if not (trace := _library()):
        return _NO_SPAN
    parent = _propagator().extract({"traceparent": traceparent, "tracestate": tracestate})
    manager: contextlib.AbstractContextManager[object] = trace.use_span(_start(trace, skill, "SERVER", parent), True)
    return manager
