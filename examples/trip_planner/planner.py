"""Plans a trip: finds a specialist for each topic by search, and streams their answers side by side."""

import argparse
import asyncio
import sys

import posthouse

TOPICS = ["sights", "trains"]
SEARCH_SECONDS = 30


async def find_specialist(agent: posthouse.Agent, topic: str) -> posthouse.FoundSkill:
    """Returns the best verified match. A new skill or export takes a few seconds to reach the catalogue."""
    for _ in range(SEARCH_SECONDS):
        for skill in await agent.search(topic):
            # Any tenant can claim to know about trains. A verified skill is signed under a root that we trust.
            if skill.is_verified:
                return skill
        await asyncio.sleep(1)
    raise LookupError("no verified specialist found")


async def consult(agent: posthouse.Agent, skill: posthouse.FoundSkill, topic: str, trip: str, city: str) -> None:
    """Prints a specialist's answer as it arrives."""
    while True:
        try:
            # With a key, a restarted planner joins the running call, or gets its stored answer.
            async for line in agent.stream(skill, {"city": city}, key=f"{trip}/{topic}", strict_key=True):
                print(f"{topic}: {line}", flush=True)
            return
        except posthouse.CallError as error:
            # A worker that takes a call over may answer in other words, as a language model does.
            if error.code != "stream_diverged":
                raise
            print(f"{topic}: the answer has changed, and starts again", flush=True)


async def plan_topic(agent: posthouse.Agent, topic: str, trip: str, city: str) -> bool:
    """Returns whether the topic was answered. A failure does not interrupt the other topics."""
    try:
        skill = await find_specialist(agent, topic)
        print(f"found {skill.name} for {topic}", flush=True)
        await consult(agent, skill, topic, trip, city)
    except (LookupError, posthouse.PosthouseError) as error:
        print(f"cannot plan {topic}: {error}", file=sys.stderr)
        return False
    return True


async def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trip", help="the trip's id; repeat it to resume the trip")
    parser.add_argument("city")
    arguments = parser.parse_args()
    async with posthouse.Agent() as agent:
        answered = await asyncio.gather(*(plan_topic(agent, topic, arguments.trip, arguments.city) for topic in TOPICS))
    return 0 if all(answered) else 1


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
