"""``Idempotency-Key``: a job that may have started, or was cancelled, is never started again.

The relay gives the key of a job that it has failed or cancelled to the next submission, as the SDKs' ``key=`` says. So
the job's status decides whether a repeated request is submitted. Only a submission can compare its body with the first
one, so the bodies are not compared once the relay has ended the job."""

from __future__ import annotations

import dataclasses
import secrets

from ...._calls.calls import CallOptions
from ...._calls.payload import Encoded
from ....errors import PosthouseError
from ....handle import CallStatus
from ..offer import RELAY_SECONDS
from ..problems import from_relay
from .jobs import OPEN_STATES, Job

# A stand-in has the state `delayed` until the relay finds that its worker is gone, which takes about 15 s.
STAND_IN_SECONDS = 3_600.0
# Workers' addresses are random, so a new one names no worker.
_ADDRESS_BYTES = 8
# The code `too_large` does not tell a refused request from a result, so this detail of a status has to.
_REFUSED = "the worker has refused the call"


async def submit_once(job: Job, payload: Encoded, options: CallOptions) -> None:
    """Returns once the key has its job. Raises ``key_reused`` if the relay finds that this has another request."""
    agent = job.visit.agent
    skill = job.visit.skill
    status = await from_relay(agent.handle(skill, job.id).status(RELAY_SECONDS))
    if _may_submit(status):
        await agent._calls.submit(skill, payload, options)
    elif status.state in OPEN_STATES:
        try:
            await agent._calls.submit(skill, payload, _as_stand_in(options))
        except PosthouseError as error:
            # A node of version 0.3.0 has no addresses, so it cannot compare the bodies safely.
            if error.code != "unimplemented":
                raise


def _may_submit(status: CallStatus) -> bool:
    """Whether no handler has seen the job, or the relay stores the handler's own outcome and so starts no other job."""
    if status.state in ("unknown", "succeeded") or status.code == "call_failed" or status.detail == _REFUSED:
        return True
    # A stand-in is delayed, and then fails with `worker_gone`.
    return status.attempt == 0 and status.state not in ("delayed", "cancelled") and status.code != "worker_gone"


def _as_stand_in(options: CallOptions) -> CallOptions:
    """The submission joins the open job. If that job has just ended, the submission replaces it, but cannot run."""
    address = secrets.token_hex(_ADDRESS_BYTES)
    seconds = STAND_IN_SECONDS
    return dataclasses.replace(options, worker=address, delay=seconds, timeout=seconds, group=None, affinity=None)
