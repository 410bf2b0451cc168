"""Scenarios for the differential test of frameworks.py, and the world that records what their tools do."""

import dataclasses
import decimal
import hashlib
import random
import threading

import pydantic
from harness.scripted_model import Script

# Each framework has these tools. `book` is a skill, which asks its caller when it is served.
TOOLS = ("look", "choose", "fail", "pay", "switch", "spend", "book")
WRITERS = ("choose", "switch")
ALWAYS_APPROVED = ("pay", "switch")


@dataclasses.dataclass
class Item:
    number: int
    price: decimal.Decimal


@dataclasses.dataclass
class Basket:
    account: str = "private"
    items: list[Item] = dataclasses.field(default_factory=list)
    handle: object = dataclasses.field(default_factory=threading.Lock)


class BasketModel(pydantic.BaseModel):
    account: str = "private"
    items: list[Item] = []


class PlainBasket:
    def __init__(self):
        self.account = "private"
        self.items = []
        self.handle = threading.Lock()


CONTEXTS = {
    "no context": lambda: None,
    "a dict": lambda: {"account": "private", "items": []},
    "a dict with a handle": lambda: {"account": "private", "items": [], "handle": threading.Lock()},
    "a dataclass": Basket,
    "a model": BasketModel,
    "a plain object": PlainBasket,
    "a nested object": lambda: {"basket": PlainBasket()},
    "a shared object": PlainBasket,
}


@dataclasses.dataclass
class Scenario:
    seed: int
    shape: str
    context: str
    stream: bool
    # For each response of the model: the tools that it calls, with their arguments. Each call has its own `number`.
    responses: list[list[tuple[str, dict]]]
    # The numbers of the calls that the person declines.
    declined: set[int]
    # `spend` needs approval above the allowance. Each answer moves on to the next of these.
    allowances: list[int]
    # The worker is replaced while the model writes the response with this index.
    stop_at: int | None


def draw(seed, shapes):
    """`shapes` has the names of the tools for each shape of the framework's agents."""
    rng = random.Random(seed)
    shape = rng.choice(sorted(shapes))
    numbers = iter(range(100))
    responses = []
    for _ in range(rng.randint(1, 3)):
        names = rng.choices(shapes[shape], k=rng.choice((1, 2, 2, 3, 4)))
        # Two parallel writers would race in the framework alone, too.
        for index in [index for index, name in enumerate(names) if name in WRITERS][1:]:
            names[index] = "look"
        responses.append([(name, {"number": next(numbers), "euros": _euros(rng)}) for name in names])
    return Scenario(
        seed=seed,
        shape=shape,
        context=rng.choice(sorted(CONTEXTS)),
        stream=rng.random() < 0.25,
        responses=responses,
        declined={number for number in range(next(numbers)) if rng.random() < 0.4},
        allowances=[rng.choice((10, 10, 50, 100)) for _ in range(7)],
        stop_at=rng.randint(0, len(responses)) if rng.random() < 0.25 else None,
    )


def _euros(rng):
    return "many" if rng.random() < 0.04 else rng.choice((5, 30, 80, 80))


class Summarising(Script):
    """A model whose answer depends on every message that it has read."""

    def reply(self, request):
        self.answer = f"Read {hashlib.sha256(repr(self.transcript(request)).encode()).hexdigest()[:8]}"
        return super().reply(request)

    def transcript(self, request):
        """Results of parallel calls have no order."""
        messages = [one for one in request["messages"] if one["role"] != "user"]
        results = sorted((one["tool_call_id"], str(one["content"])) for one in messages if one["role"] == "tool")
        calls = [[call["id"] for call in one.get("tool_calls") or ()] for one in messages if one["role"] != "tool"]
        return [calls, results, len(request["messages"])]


class World:
    """Everything outside the agent in one run of a scenario. It outlives the workers."""

    def __init__(self, scenario):
        self.scenario = scenario
        self.effects = []
        self.questions = []
        self.bookings = []
        # What has really happened in this run, for the test's coverage.
        self.marks = set()
        self._shared = CONTEXTS[scenario.context]()

    def new_context(self):
        return self._shared if self.scenario.context == "a shared object" else CONTEXTS[self.scenario.context]()

    def exceeds_allowance(self, euros):
        allowances = self.scenario.allowances
        return not isinstance(euros, int) or euros > allowances[len(self.questions) % len(allowances)]

    def answer(self, tool, arguments):
        """The person's decision about a tool call."""
        is_approved = arguments["number"] not in self.scenario.declined
        self.questions.append((tool, arguments["number"], str(arguments["euros"])))
        self.marks.add("an approval" if is_approved else "a refusal")
        if tool == "spend":
            self.marks.add("a conditional approval")
            if not (is_approved or self.exceeds_allowance(arguments["euros"])):
                self.marks.add("a refusal whose condition has ended")
        return is_approved

    def book(self, number, seat):
        self.bookings.append((number, seat))
        return f"booked {seat}"

    def count_items(self, context):
        return len(_fields(context)["items"]) if context else 0

    def act(self, tool, context, number, euros):
        """Records the effect, with the context that it depends on."""
        fields = _fields(context)
        seen = fields and repr([fields["account"], fields["items"]])
        response = next(
            index for index, calls in enumerate(self.scenario.responses) if calls[-1][1]["number"] >= number
        )
        moment = (response, len(self.questions))
        if fields and any(name in WRITERS and earlier[1] < moment[1] for earlier, name, *_ in self.effects):
            self.marks.add(f"{self.scenario.context} that is changed before a question and read after it")
        if any(earlier == moment for earlier, *_ in self.effects):
            self.marks.add("parallel tools")
        self.effects.append((moment, tool, number, euros, seen))
        if fields and tool in WRITERS:
            fields["account"] = f"account {number}"
            is_typed = isinstance(context, Basket | BasketModel)
            fields["items"].append(Item(number, decimal.Decimal(number) / 8) if is_typed else {"number": number})
        return f"{tool} {number} done"

    def outcome(self, answer, transcript):
        """What must be equal. Tools that run between the same two questions have no order, so a writer's
        parallel tools may or may not see its change."""
        raced = {moment for moment, tool, *_ in self.effects if tool in WRITERS}
        effects = [
            (moment, tool, number, euros, seen if tool in WRITERS or moment not in raced else None)
            for moment, tool, number, euros, seen in self.effects
        ]
        return {
            "effects": sorted(effects, key=repr),
            "bookings": sorted(self.bookings),
            "questions": sorted(self.questions),
            "the model's input": transcript,
            "answer": answer,
        }


def _fields(context):
    if isinstance(context, dict):
        return _fields(context["basket"]) if "basket" in context else context
    return context and vars(context)
