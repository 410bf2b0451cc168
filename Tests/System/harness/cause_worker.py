"""A worker of causes.py. It serves the skills in its arguments, and prints `serving`, and `holding` for a long call."""

import asyncio
import logging
import sys

import posthouse


async def work(call: posthouse.Call) -> str:
    """The request is a number of seconds."""
    if call.input > 60:
        print("holding", flush=True)
    await asyncio.sleep(call.input)
    return "done"


async def fail(_: posthouse.Call) -> str:
    raise RuntimeError("the model's key has expired")


SKILLS = {
    "translate": (work, "Translates a text", {}),
    "invoice": (work, "Writes an invoice for an order", {}),
    "review": (work, "Reviews a change", {"lease": 6}),
    "summarise": (fail, "Summarises a document", {}),
    "thumbnail": (work, "Scales an image down", {"concurrency": 1}),
    "research": (work, "Researches a question", {}),
}


async def main() -> None:
    logging.getLogger("posthouse").setLevel(logging.CRITICAL)
    async with posthouse.Agent() as agent:
        for name in sys.argv[1:]:
            handler, description, options = SKILLS[name]
            agent.skill(name, description=description, version="1.4.0", **options)(handler)
        await agent.start()
        print("serving", flush=True)
        await agent.serve()


if __name__ == "__main__":
    asyncio.run(main())
