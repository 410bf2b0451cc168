"""An agent of Globex calls a skill of Acme, which asks for an approval. run.sh creates the two credentials.

python refund.py ACME_CREDENTIAL_FILE GLOBEX_CREDENTIAL_FILE"""

# The README quotes the handler, which is shorter without annotations.
# ruff: noqa: ANN001, ANN202

import asyncio
import pathlib
import sys

import posthouse


def approve(question: posthouse.Question) -> bool:
    print("Acme asks:", question.text)
    return True


async def serve_refunds(agent: posthouse.Agent) -> None:
    @agent.skill("refund")  # at Acme
    async def refund(call):
        if call.answer is None:
            raise posthouse.Ask(f"Refund {call.input}?", bool)
        return "refunded" if call.answer else "denied"

    await agent.start()


async def request_refund(agent: posthouse.Agent) -> None:
    result = await agent.call("acme/refund", "order 7", on_question=approve)  # at Globex
    print("Globex gets:", result)


async def main(acme: pathlib.Path, globex: pathlib.Path) -> None:
    async with posthouse.Agent(credential=acme) as cashier, posthouse.Agent(credential=globex) as buyer:
        await serve_refunds(cashier)
        await request_refund(buyer)


asyncio.run(main(pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2])))
