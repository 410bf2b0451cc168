"""The differential test of frameworks.py: a scenario has the same outcome in the framework alone and served."""

import asyncio
import collections
import time
import uuid

import posthouse
from harness.framework_scenarios import CONTEXTS, Summarising, World, draw
from harness.package import SOON

LANES = 8
SCENARIO_SECONDS = 180
# A run of at least so many scenarios must have met each situation.
COVERING = 300
SITUATIONS = [
    "an approval",
    "a refusal",
    "a conditional approval",
    "a refusal whose condition has ended",
    "parallel tools",
    "a new worker at a question",
    "a new worker during a response",
    "a skill's question",
    "a stream",
    *(f"{one} that is changed before a question and read after it" for one in CONTEXTS if one != "no context"),
]


class Lane:
    """Plays one scenario at a time, on a skill of its own."""

    def __init__(self, test, number):
        self.test = test
        self.skill = f"lane-{number}"
        self.credential = test.case.relay.credential(f"worker-{number}", self.skill)
        self.worker = None

    async def stop(self):
        if worker := self.worker:
            self.worker = None
            await worker.close(grace=0)

    async def replace_worker(self, native):
        """The new worker shares only the world with the old one."""
        await self.stop()
        self.worker = await posthouse.Agent(credential=self.credential).open()
        scenario = native.world.scenario
        books = any(name == "book" for calls in scenario.responses for name, _ in calls)
        self.test.adapter.add_skill(
            self.worker,
            self.skill,
            native.build(await self.test.adapter.tools(self.worker, "book") if books else []),
            stream=scenario.stream,
            run_options=lambda _: {native.OPTION: native.world.new_context()},
        )
        await self.worker.start()

    async def serve(self, native, script):
        world = native.world
        loop = asyncio.get_running_loop()

        def stop_once():
            if len(script.requests) - 1 == world.scenario.stop_at:
                world.marks.add("a new worker during a response")
                asyncio.run_coroutine_threadsafe(self.replace_worker(native), loop).result(SCENARIO_SECONDS)

        async def reply(question):
            await self.replace_worker(native)
            world.marks.add("a new worker at a question")
            if "seat" in question.value:
                world.marks.add("a skill's question")
                return f"seat {question.value['seat']}"
            return world.answer(question.value["tool"], question.value["arguments"])

        script.pause = stop_once
        await self.replace_worker(native)
        # The skill `book` finds the world by its caller.
        self.test.worlds[self.skill.replace("lane", "worker")] = world
        result = await self.test.caller.call(self.skill, script.prompt, on_question=reply, timeout=SCENARIO_SECONDS)
        if world.scenario.stream:
            world.marks.add("a stream")
            return result[-1]["result"]
        return result


class DifferentialTest:
    def __init__(self, case, framework, adapter, model, kind):
        self.case = case
        self.framework = framework
        self.adapter = adapter
        self.model = model
        self.kind = kind
        self.caller = posthouse.Agent(credential=case.relay.credential("person", "book"))
        self.skill_tool = ""
        # By the name of each lane's worker.
        self.worlds = {}
        self.met = collections.Counter()
        self.differing = []

    async def book(self, call):
        if call.answer is None:
            raise posthouse.Ask({"seat": call.input["number"]})
        return self.worlds[call.caller.name].book(call.input["number"], call.answer)

    async def run(self, seeds):
        began = time.process_time()
        self.caller.skill("book", input_schema={"type": "object"}, concurrency=4 * LANES)(self.book)
        async with self.caller:
            await self.caller.start()
            async with asyncio.timeout(SOON):
                while not await self.caller.search(pattern="book"):
                    await asyncio.sleep(0.05)
            self.skill_tool = (await self.adapter.tools(self.caller, "book"))[0].name
            waiting = iter(seeds)
            await asyncio.gather(*(self.play_all(Lane(self, one), waiting) for one in range(min(LANES, len(seeds)))))
        self.case.same(f"{len(seeds)} scenarios are equal alone and served", sorted(self.differing), [])
        print(*(f"{count:6} scenarios with {one}" for one, count in self.met.most_common()), sep="\n", flush=True)
        self.case.report.number(f"{time.process_time() - began:.0f} s of processor time")
        if len(seeds) >= COVERING:
            missing = [one for one in [*SITUATIONS, *self.kind.SHAPES] if not self.met[one]]
            self.case.same("the scenarios have met every situation", missing, [])

    async def play_all(self, lane, seeds):
        try:
            for seed in seeds:
                await self.compare(lane, draw(seed, self.kind.SHAPES))
        finally:
            await lane.stop()

    async def compare(self, lane, scenario):
        async def alone(native, script):
            return await native.run(script.prompt, [native.local_skill(self.skill_tool)])

        async def served(native, script):
            try:
                return await lane.serve(native, script)
            except posthouse.PosthouseError as error:
                return str(error)

        wanted = await self.play(World(scenario), alone)
        world = World(scenario)
        found = await self.play(world, served)
        self.met.update([*world.marks, scenario.shape])
        if parts := [one for one in wanted if found[one] != wanted[one]]:
            self.differing.append(scenario.seed)
            lines = [f"{one}:\n  alone  {wanted[one]}\n  served {found[one]}" for one in parts]
            print(scenario, *lines, sep="\n", flush=True)
            replay = f"--seed {scenario.seed} --scenarios 1"
            self.case.check(f"seed {scenario.seed} is equal in {', '.join(parts)}", False, f"replay with {replay}")

    async def play(self, world, run):
        native = self.kind(self.framework, world, self.model)
        script = Summarising(uuid.uuid4().hex, calls=[*native.opening(), *world.scenario.responses])
        self.model.scripts.append(script)
        answer = await run(native, script)
        return world.outcome(answer, script.requests and script.transcript(script.requests[-1]))
