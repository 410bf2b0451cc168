"""A skill that asks for an approval before it pays. run.sh calls it from a shell."""

import asyncio
import os

from posthouse import Agent, Ask, Call


async def main() -> None:
    async with Agent("cashier") as agent:

        @agent.skill("refund")
        async def refund(call: Call) -> str:
            if call.answer is None:
                raise Ask(f"Refund 40 euros for the {call.input}?", schema=bool, state={"euros": 40})
            if not call.answer:
                return "No refund."
            return f"Process {os.getpid()} has refunded {call.state['euros']} euros."

        await agent.serve()


asyncio.run(main())
