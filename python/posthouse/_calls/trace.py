"""OpenTelemetry spans of calls, in programs that have imported that library.

Each start of a handler has its own span, which a question does not mark as an error. A caller's span lacks the call's
id if the call is abandoned before any reply."""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import Iterator
from typing import Any

from .._backend.events import Event
from .._backend.frames import PieceEvent
from .._optional import imported
from ..call import Call
from .handler_errors import is_question
from .port import Exchange

CALL_ID = "posthouse.call_id"

_MODULE = "opentelemetry.trace"
_NO_SPAN = contextlib.nullcontext()


def _library() -> Any:  # noqa: ANN401 - an optional module
    """``opentelemetry.trace``; None if the program has not imported it."""
    trace = imported(_MODULE)
    return trace if trace and hasattr(trace, "get_current_span") else None


def _propagator() -> Any:  # noqa: ANN401
    return importlib.import_module("opentelemetry.trace.propagation.tracecontext").TraceContextTextMapPropagator()


def _start(trace: Any, skill: str, kind: str, parent: object = None) -> Any:  # noqa: ANN401
    attributes = {"rpc.system": "posthouse", "rpc.method": skill}
    return trace.get_tracer("posthouse").start_span(skill, parent, trace.SpanKind[kind], attributes)


def _baggage_propagator() -> Any:  # noqa: ANN401
    """None if the program propagates no baggage, as with ``OTEL_PROPAGATORS=tracecontext``."""
    if "baggage" not in importlib.import_module("opentelemetry.propagate").get_global_textmap().fields:
        return None
    return importlib.import_module("opentelemetry.baggage.propagation").W3CBaggagePropagator()


class ClientSpan:
    def __init__(self) -> None:
        # The W3C headers for the call.
        self.carrier: dict[str, str] = {}
        # The call's exchange, or the piece that is its whole result. The span gets the call's id when it ends.
        self.call: Exchange | Event | None = None

    @property
    def call_id(self) -> str:
        if isinstance(self.call, Event):
            return PieceEvent(self.call.fields).call_id
        return self.call.call_id if self.call else ""


def calling(skill: str) -> contextlib.AbstractContextManager[ClientSpan | None]:
    """A caller's span. It is not the current span: a stream's consumer runs meanwhile."""
    return _client_span(trace, skill) if _MODULE in sys.modules and (trace := _library()) else _NO_SPAN


@contextlib.contextmanager
def _client_span(trace: Any, skill: str) -> Iterator[ClientSpan]:  # noqa: ANN401
    client = ClientSpan()
    span = _start(trace, skill, "CLIENT")
    _propagator().inject(client.carrier, trace.set_span_in_context(span))
    if (baggage := imported("opentelemetry.baggage")) and baggage.get_all() and (propagator := _baggage_propagator()):
        propagator.inject(client.carrier)
    try:
        yield client
    except Exception as error:
        if not is_question(error):
            span.set_status(trace.StatusCode.ERROR, str(getattr(error, "code", type(error).__name__)))
        raise
    finally:
        if span.is_recording() and (call_id := client.call_id):
            span.set_attribute(CALL_ID, call_id)
        span.end()


def answering(call: Call) -> contextlib.AbstractContextManager[None]:
    """A handler's span. It is the current one while the handler runs, and so is the caller's baggage."""
    return _server_span(trace, call) if _MODULE in sys.modules and (trace := _library()) else _NO_SPAN


@contextlib.contextmanager
def _server_span(trace: Any, call: Call) -> Iterator[None]:  # noqa: ANN401
    parent = _propagator().extract({"traceparent": call.traceparent, "tracestate": call.tracestate})
    current = None
    if call.baggage and (propagator := _baggage_propagator()):
        # Samplers and span processors read the baggage from the parent.
        parent = propagator.extract({"baggage": call.baggage}, parent)
        current = propagator.extract({"baggage": call.baggage})
    span = _start(trace, call.skill, "SERVER", parent)
    span.set_attribute(CALL_ID, call.id)
    contexts = importlib.import_module("opentelemetry.context")
    token = contexts.attach(trace.set_span_in_context(span, current))
    try:
        yield
    except Exception as error:
        if span.is_recording() and not is_question(error):
            span.record_exception(error)
            span.set_status(trace.StatusCode.ERROR, f"{type(error).__name__}: {error}")
        raise
    finally:
        contexts.detach(token)
        span.end()
