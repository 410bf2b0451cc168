"""The support desk's worker. A few rules stand in for a language model, and printed lines for a ledger."""

import asyncio
import random
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import NoReturn

import posthouse

STAFF_APPROVAL_EUROS = 100

agent = posthouse.Agent("desk")


@dataclass
class Message:
    text: str
    file: posthouse.File | None = None


@dataclass
class Order:
    number: int
    euros: int


@dataclass
class Decision:
    is_approved: bool
    by: str | None


def record(call: posthouse.Call, action: str, order: Order) -> None:
    """Handlers and hooks may run more than once, so a real ledger uses the call's id as an idempotency key."""
    print(f"{action} {order.euros} euros for order {order.number} (call id: {call.id})", flush=True)


async def release(call: posthouse.Call) -> None:
    """Runs on any worker if a turn is stopped, expires or fails, after its children have been cancelled.

    Stop can come just after the payment, so a real ledger releases only an amount that is still reserved."""
    if order := call.state_as(Order):
        record(call, "released", order)


@agent.skill("chat", on_abort=release)
async def chat(call: posthouse.Call[Message]) -> AsyncIterator[str]:
    """Tells a story, looks at a file, or refunds an order."""
    if "refund" not in call.input.text.lower():
        for word in reply_to(call.input).split(" "):
            yield word + " "
            await asyncio.sleep(0.08)
        return

    # After each wait, the handler starts again from its first line, with the saved order.
    order = call.state_as(Order)
    if order is None:
        order = find_order(call.input.text)
        yield f"I have found your order {order.number}. "
        if order.euros > STAFF_APPROVAL_EUROS:
            yield "Our staff have to approve this amount. "
        await call.save(order)
    record(call, "reserved", order)

    if order.euros > STAFF_APPROVAL_EUROS:
        decision = await call.call("inbox", order, name="staff", result_type=Decision, on_question=wait_for_staff)
        yield f"{decision.by} has {'approved' if decision.is_approved else 'declined'} it. "
        if not decision.is_approved:
            await release(call)
            return

    # This child's question climbs to the user.
    if await call.call("refund", order, name="payment"):
        yield f"I have refunded order {order.number}."
    else:
        await release(call)
        yield "I have made no refund."


async def wait_for_staff(_: posthouse.Question) -> NoReturn:
    """Keeps the question from the user, and frees the worker. The child goes on waiting.

    If the question climbed, users would approve their own refunds."""
    raise posthouse.Retry(after=3, counts=False)


@agent.skill("inbox")
async def inbox(call: posthouse.Call[Order]) -> Decision:
    """Waits for a decision of the desk's staff."""
    if call.answer is None:
        raise posthouse.Ask(f"May order {call.input.number} get {call.input.euros} euros back?", bool)
    return Decision(call.answer, call.answered_by)


@agent.skill("refund")
async def refund(call: posthouse.Call[Order]) -> bool:
    """Pays an order back if the user agrees. Another organisation could serve this skill."""
    if call.answer is None:
        raise posthouse.Ask(f"Refund {call.input.euros} euros for order {call.input.number}?", bool)
    if call.answer:
        record(call, "paid", call.input)
    return call.answer


def find_order(text: str) -> Order:
    amount = re.search(r"\d{1,6}", text)
    return Order(number=random.randrange(1000, 10000), euros=int(amount[0]) if amount else 25)


def reply_to(message: Message) -> str:
    if file := message.file:
        return f"{file.name} is a {'picture' if file.is_image else 'file'} of {len(file.data)} bytes."
    if "story" in message.text.lower():
        # Like a model, another attempt tells another story.
        coach = random.randrange(1000, 10000)
        return " ".join(f"On day {day}, coach {coach} reached the next posthouse." for day in range(1, 16))
    return f"You wrote: {message.text}"


async def main() -> None:
    async with agent:
        await agent.serve(grace=1)


if __name__ == "__main__":
    asyncio.run(main())
