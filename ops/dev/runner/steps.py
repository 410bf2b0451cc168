"""Works out what must be installed and built before some rows can run."""

import dataclasses

from runner.rows import BUILDS, TIERS, Row

PRODUCT = ("posthoused", "posthouse", "agentanycastd", "AgentABI")
# The tier of ops/dev/setup for each tier of rows.
SETUP_TIERS = dict(zip(TIERS, ("test", "ci", "everything", "proof"), strict=True))
CLIENTS = "Python packages"


@dataclasses.dataclass(frozen=True)
class Step:
    name: str
    # A command for bash, as `Row.run` is.
    run: str
    build: str = "optimised"
    # The compiler uses every core and locks its folder, so one such step runs at a time.
    compiles: bool = False
    # An earlier step that compiles, without which this one is of no use.
    after: str = ""


def setup_tier(rows: list[Row]) -> str:
    return SETUP_TIERS[max((row.tier for row in rows), key=TIERS.index)]


def product_step(build: str) -> str:
    return f"the {build} build"


def programs_step(build: str) -> str:
    return f"the tests of the {build} build"


def steps_before(row: Row) -> set[str]:
    """The names of the steps that a row waits for."""
    names = {CLIENTS, *row.needs} - {"root", "network"}
    if row.build != "none":
        names.add(programs_step(row.build) if row.programs else product_step(row.build))
    return names


def steps_for(rows: list[Row]) -> list[Step]:
    """Each build makes the product first, so that most rows can run while the test programs compile."""
    needs = {need for row in rows for need in row.needs}
    steps = [Step(CLIENTS, f"ops/dev/setup --quiet {setup_tier(rows)}")]
    if "module" in needs:
        steps.append(Step("module", "ops/dev/module"))
    if "beds" in needs:
        steps.append(Step("beds", "ops/dev/beds"))
    for build in BUILDS[1:]:
        steps += build_steps(build, [row for row in rows if row.build == build])
    for need in sorted(need for need in needs if need.startswith("release ")):
        command = f"env -C Tests/System python3 -m harness.history {need.split()[1]}"
        steps.append(Step(need, command, compiles=True))
    return steps


def build_steps(build: str, rows: list[Row]) -> list[Step]:
    if not rows:
        return []
    steps = [Step(product_step(build), f"ops/dev/build --targets {' '.join(PRODUCT)}", build, compiles=True)]
    if programs := sorted({name for row in rows for name in row.programs}):
        command = f"ops/dev/build --targets {' '.join([*PRODUCT, *programs])}"
        steps.append(Step(programs_step(build), command, build, compiles=True, after=product_step(build)))
    return steps
