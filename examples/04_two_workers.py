"""Workers of one name share a skill's queue. When a worker stops in the middle of a call, another gets the call.

Start `posthouse dev`, or set POSTHOUSE_API_KEY. Then:
python 04_two_workers.py"""

import asyncio

import posthouse


async def main() -> None:
    has_begun = asyncio.Event()

    # In production, each worker is a process, and all of them have one credential.
    async with (
        posthouse.Agent("printer") as old,
        posthouse.Agent("printer") as new,
        posthouse.Agent("author") as author,
    ):

        @old.skill("print", version="1")
        async def print_slowly(call: posthouse.Call[str]) -> str:
            has_begun.set()
            await asyncio.sleep(3600)
            return f"version 1 printed {call.input}"

        @new.skill("print", version="2")
        async def print_quickly(call: posthouse.Call[str]) -> str:
            return f"version 2 printed {call.input} in attempt {call.attempt}"

        await old.start()
        answer = asyncio.create_task(author.call("print", "a poster"))
        await has_begun.wait()
        print("version 1 has the call")

        await new.start()
        await old.close(grace=0)
        print(await answer)


asyncio.run(main())
