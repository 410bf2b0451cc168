"""A retry policy repeats a call after a transient error. Any other error reaches the caller at once.
The worker logs each retry and failure to standard error.

Start `posthouse dev`, or set POSTHOUSE_API_KEY. Then:
python 02_retries.py"""

import asyncio

import posthouse

STOCK = {"lamp": 12}


class UnknownProductError(posthouse.HandlerError):
    """The caller gets this error's class name, text and data."""


async def main() -> None:
    async with posthouse.Agent("warehouse") as warehouse, posthouse.Agent("buyer") as buyer:

        @warehouse.skill("stock", attempts=5, retry=posthouse.RetryPolicy(on=ConnectionError))
        async def stock(call: posthouse.Call[str]) -> int:
            """Counts the items of a product in stock."""
            print(f"{call.input}: attempt {call.attempt}")
            if call.input not in STOCK:
                raise UnknownProductError(f"unknown product: {call.input}", data={"products": list(STOCK)})
            if call.attempt < 3:
                raise ConnectionError("the database is restarting")
            return STOCK[call.input]

        await warehouse.start()
        print("in stock:", await buyer.call("stock", "lamp"))

        try:
            await buyer.call("stock", "piano")
        except posthouse.CallError as error:
            print("failed:", error.type, error.data)


asyncio.run(main())
