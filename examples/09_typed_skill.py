"""One agent serves a typed skill. Another finds it by a word, reads its schema, and calls it.

Start `posthouse dev`, or set POSTHOUSE_API_KEY. Then:
python 09_typed_skill.py"""

import asyncio
from dataclasses import dataclass
from typing import Literal

import posthouse

CENTS = {"tea": 250, "coffee": 300}


@dataclass
class Order:
    product: Literal["tea", "coffee"]
    count: int = 1


@dataclass
class Quote:
    cents: int


async def main() -> None:
    async with posthouse.Agent("shop") as shop, posthouse.Agent("customer") as customer:

        @shop.skill("quote", examples=[Order("tea", 2)])
        async def quote(call: posthouse.Call[Order]) -> Quote:
            """Calculates the price of an order of drinks."""
            return Quote(CENTS[call.input.product] * call.input.count)

        await shop.start()

        # A new skill takes a moment to reach every node.
        async with asyncio.timeout(10):
            while not (page := await customer.search("drink prices")):
                await asyncio.sleep(0.1)
        skill = await customer.describe(page[0])
        print("found:", skill.name, "-", skill.description)
        print("fields:", list(skill.input_schema["properties"]))

        answer = await customer.call(skill, Order("tea", 3), result_type=Quote)
        print("total:", answer.cents)

        try:
            await customer.call(skill, {"product": "tea", "count": "three"})
        except posthouse.CallError as error:
            print("refused:", error.data["path"])


asyncio.run(main())
