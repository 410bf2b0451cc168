"""The chat's worker. A few rules stand in for a language model, so it requires no model key."""

import asyncio
import random
from collections.abc import AsyncIterator
from dataclasses import dataclass

import posthouse

agent = posthouse.Agent("chat-worker")


@dataclass
class Message:
    text: str
    file: posthouse.File | None = None


@agent.skill("chat")
async def chat(call: posthouse.Call[Message]) -> AsyncIterator[str]:
    """Tells a story, looks at a file, or refunds an order after an approval."""
    if call.answer is not None:
        # This start follows the question, on any worker. A real refund would use call.id as its idempotency key.
        yield f"I have refunded order {call.state['order']}." if call.answer else "I have made no refund."
    elif "refund" in call.input.text.lower():
        order = random.randrange(1000, 10000)
        yield f"I have found your order {order}. "
        raise posthouse.Ask(f"Refund 25 euros for order {order}?", bool, state={"order": order})
    else:
        for word in reply_to(call.input).split(" "):
            yield word + " "
            await asyncio.sleep(0.08)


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
