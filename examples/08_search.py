"""An agent finds a skill by words and a tag, and calls it without knowing its name.

Start `posthouse dev`, or set POSTHOUSE_API_KEY. Then:
python 08_search.py"""

import asyncio

import posthouse


async def main() -> None:
    async with posthouse.Agent("forecaster") as forecaster, posthouse.Agent("hiker") as hiker:
        # A search knows no synonyms, so give examples in the words that callers use.
        @forecaster.skill("forecast", tags={"country": "norway"}, examples=["Do I need an umbrella in Oslo?"])
        async def forecast(call: posthouse.Call[str]) -> str:
            """Answers questions about tomorrow's weather."""
            return "Rain" if "Bergen" in call.input else "Sunshine"

        await forecaster.start()

        # A new skill takes a moment to reach every node.
        async with asyncio.timeout(10):
            while not (page := await hiker.search("umbrellas", tags={"country": "norway"})):
                await asyncio.sleep(0.1)
        print("found:", page[0].skill, "-", page[0].description)
        print("answer:", await hiker.call(page[0], "What is the weather in Bergen?"))


asyncio.run(main())
