"""A job goes on without its caller. The caller returns later, and finds the job by its key.

Start `posthouse dev`, or set POSTHOUSE_API_KEY. Then:
python 03_long_job.py"""

import asyncio
import uuid

import posthouse


async def main() -> None:
    # In an application, the key is an id that you already store, such as an order's number.
    key = f"film-{uuid.uuid4()}"

    async with posthouse.Agent("renderer") as renderer:

        @renderer.skill("render")
        async def render(call: posthouse.Call[int]) -> str:
            """Renders a number of frames."""
            for frame in range(call.input):
                await asyncio.sleep(0.1)
                call.report_progress({"frames": frame + 1})
            return f"{call.input} frames"

        await renderer.start()

        async with posthouse.Agent("director") as director:
            await director.submit("render", 5, key=key)
        print("the job is stored, and its caller has stopped")

        async with posthouse.Agent("director") as director:
            job = director.handle("render", key)
            print("result:", await job.result(wait=30))
            print("state:", (await job.status()).state)


asyncio.run(main())
