"""What the tests of children, last turns and lists share."""

from collections.abc import Callable
from typing import Any

from harness.node import poll
from harness.package import SOON
from posthouse import Ask, BlockingAgent, BlockingCallHandle, Call


def serve(agent: BlockingAgent, skill: str, handler: Callable[..., object], **options: Any) -> BlockingAgent:
    agent.skill(skill, **options)(handler)
    agent.start()
    return agent


def approve(call: Call[Any]) -> list[object]:
    """Parks its call with its request as the question and the state."""
    if call.answer is None:
        raise Ask(call.input, state=call.input)
    return [call.input, call.answer]


def only_job(caller: BlockingAgent, skill: str) -> BlockingCallHandle:
    """Waits for the caller's first job of the skill. A child is a job of its parent's worker."""
    [job] = poll(SOON, lambda: caller.jobs(skill))
    return job.handle


def await_status(job: BlockingCallHandle, **fields: str) -> None:
    """Waits until the job's status has these values."""

    def shown() -> dict[str, str]:
        status = job.status()
        return {name: getattr(status, name) for name in fields}

    assert poll(SOON, lambda: shown() == fields), job.status()
