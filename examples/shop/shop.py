"""A worker with a typed skill and a retry policy. run.sh runs it in two processes."""

import asyncio
from dataclasses import dataclass

import posthouse

PRICES = {"tea": 250, "coffee": 300}


@dataclass
class Order:
    product: str
    count: int = 1


@dataclass
class Quote:
    cents: int


async def quote(call: posthouse.Call[Order]) -> Quote:
    """Calculates the price of an order of drinks."""
    if call.attempt == 1:  # stands in for a database that sometimes fails
        raise ConnectionError("the price database is down")
    return Quote(PRICES[call.input.product] * call.input.count)


def add_skills(agent: posthouse.Agent | posthouse.BlockingAgent) -> None:
    """The decorator is applied here, so that a test can serve the same skill with an agent of its own."""
    retry = posthouse.RetryPolicy(on=ConnectionError)
    agent.skill("quote", attempts=3, retry=retry)(quote)


async def main() -> None:
    async with posthouse.Agent("shop") as agent:
        add_skills(agent)
        await agent.serve()


if __name__ == "__main__":
    asyncio.run(main())
