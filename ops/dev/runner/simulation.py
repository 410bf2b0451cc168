"""Runs the seeds of a simulator's world, and searches for the violations that it must show. See ops/dev/simulate."""

import concurrent.futures
import hashlib
import os
import re
import subprocess
import sys
from pathlib import Path

from runner import sources, worlds
from runner.command import UsageError
from runner.rows import DeclarationError
from runner.verdict import KNOWN_FAILURES
from runner.worlds import PLANTS, WORLDS, Expectation, World

VIOLATION = re.compile(r"seed (\d+)(?:, after \d+ ms)?: (.*)")
# Fresh seeds lie above all fixed ones, and fit into the 32 bits that simnodes accepts.
FRESH_SEEDS = range(1_000_000, 1_000_000_000)
SHOWN_VIOLATIONS = 3
CORES = len(os.sched_getaffinity(0))


def commit_digest(root: Path) -> str:
    """Covers the commit's files that a simulator's row can depend on, or the version in a tree without a commit.

    A commit that changes only pages or other tests leaves the row's key as it is. It must not draw other seeds, or a
    row that has failed could pass on the same sources.
    """
    has_git = (root / ".git").exists()
    listed = subprocess.run(["git", "ls-tree", "-r", "HEAD"], cwd=root, capture_output=True) if has_git else None
    if not listed or listed.returncode != 0:
        return (root / "VERSION").read_text(encoding="utf-8")
    files = [line.split("\t", 1) for line in os.fsdecode(listed.stdout).splitlines()]
    return repr(
        [
            (blob, path)
            for blob, path in files
            if not sources.PAGES.fullmatch(path)
            and (not path.startswith(sources.TESTS) or path.startswith("Tests/Simulators/"))
        ]
    )


def fresh_seeds(digest: str, fixed_count: int) -> range:
    """A quarter as many as the fixed seeds. Runs with different counts get different seeds."""
    number = int(hashlib.sha256(f"{digest} {fixed_count}".encode()).hexdigest(), 16)
    first = FRESH_SEEDS[number % len(FRESH_SEEDS)]
    return range(first, first + max(2, fixed_count // 4))


def command_of(world: World, seed: int, options: str) -> str:
    return " ".join(f"{world.command} --seed {seed} {world.options} {options}".split())


class Simulation:
    def __init__(self, root: Path, programs: Path) -> None:
        self._root = root
        self._programs = programs
        self.expectations = worlds.load(root)
        self.has_failed = False

    def build(self, chosen: list[World]) -> None:
        if chosen and not os.environ.get("POSTHOUSE_BUILT"):
            command = ["ops/dev/build", *sorted({world.program for world in chosen})]
            subprocess.run(command, cwd=self._root, stdout=sys.stderr, check=True)

    def run_world(self, world: World, given_count: int | None) -> None:
        count = max(1, given_count // world.divisor) if given_count else world.seeds
        fresh = fresh_seeds(commit_digest(self._root), count or 1000)
        if world.name == "queue" and self._run("simulate options", prints=True)[0] != 0:
            self._fail("simulate options: the simulators do not know all options")
        for options in world.ranges:
            self._run_seeds(world, 1, count, options)
            print(f"{world.name}: the commit adds the seeds {fresh[0]} to {fresh[-1]}")
            self._run_seeds(world, fresh[0], len(fresh), options)
        for seed, mark in world.marks:
            self._run_seeds(world, seed, 1, f"--reach {mark}")
        own = [one for one in self.expectations if one.world == world]
        if world.lists_plants:
            listed = "\n".join(self._run(f"{world.command} --plants")[1]).split()
            for plant in sorted(set(listed) - {one.plant for one in own}):
                self._fail(f"{world.name}: the plant {plant} has no entry in {PLANTS}")
        if given_count and world.quick_plants:
            own = [one for one in own if one.bug or one.plant in world.quick_plants]
        self.search(own)

    def search(self, expectations: list[Expectation], records: bool = False) -> None:
        pool = concurrent.futures.ThreadPoolExecutor(CORES)
        for expected, seed in zip(expectations, pool.map(self._find, expectations), strict=True):
            if seed and expected.bug:
                print(f"NOTE known: {expected.bug}")
            if seed is None or seed == expected.seed:
                continue
            if records:
                worlds.record(self._root, expected, seed)
            advice = "" if records else f"; to record that: ops/dev/simulate record {expected.world.name}"
            print(f"NOTE {expected} has moved to seed {seed}{advice}")

    def _find(self, expected: Expectation) -> int | None:
        world = expected.world
        seeds = range(expected.seed, expected.seed + world.search_limit)
        others = []
        for seed in seeds:
            plain = command_of(world, seed, f"{expected.episode} --seeds 1")
            command = f"{plain} --plant {expected.plant}" if expected.plant else plain
            status, lines = self._run(command)
            found = [match[2] for line in lines if (match := VIOLATION.match(line))]
            if status != bool(found):
                self._fail_with_status(command, status, lines)
                return None
            if not (matching := [text for text in found if expected.violation.search(text)]):
                others += [f"seed {seed}: {text:.200}" for text in found]
            elif expected.bug or self._passes(world, plain):
                print(f"PASS {command}: {matching[0]:.200}\n", end="")
                return seed
        advice = f"; if it is fixed, remove it from {KNOWN_FAILURES}" if expected.bug else ""
        shown = "".join(f"\n  but {other}" for other in others[:SHOWN_VIOLATIONS])
        self._fail(f"{world.name}: {expected} does not show in the seeds {seeds[0]} to {seeds[-1]}{advice}{shown}")
        return None

    def _passes(self, world: World, command: str) -> bool:
        """Whether one seed has no violation, not even a known one."""
        status, lines = self._run(command)
        found = [match[2] for line in lines if (match := VIOLATION.match(line))]
        for violation in found:
            self._judge(world, command, violation)
        if status != bool(found):
            self._fail_with_status(command, status, lines)
        return status == 0 and not found

    def _run_seeds(self, world: World, first: int, count: int | None, options: str) -> None:
        command = command_of(world, first, options) + (f" --seeds {count}" if count else "")
        command += f" --jobs {CORES}" if world.program == "simnodes" else ""
        has_violation = False
        line = ""
        with self._start(command) as process:
            for line in process.stdout or []:
                if match := VIOLATION.match(line):
                    has_violation = True
                    self._judge(world, command_of(world, int(match[1]), f"{options} --seeds 1"), match[2])
                else:
                    print(line, end="")
        # A known failure must not hide that the program has stopped afterwards.
        if process.returncode != has_violation:
            self._fail_with_status(command, process.returncode, line.splitlines())

    def _judge(self, world: World, command: str, violation: str) -> None:
        if any(one.bug and one.world == world and one.violation.search(violation) for one in self.expectations):
            print(f"KNOWN {command}: {violation}\n", end="")
        else:
            self._fail(f"{command}: {violation}")

    def _fail_with_status(self, command: str, status: int, lines: list[str]) -> None:
        self._fail(f"{command}: exit status {status}: {lines[-1] if lines else 'no output'}")

    def _fail(self, text: str) -> None:
        self.has_failed = True
        # One write keeps the lines of two searches apart.
        print(f"FAIL {text}\n", end="")

    def _start(self, command: str) -> subprocess.Popen[str]:
        program, *words = command.split()
        return subprocess.Popen(
            [self._programs / program, *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace"
        )

    def _run(self, command: str, prints: bool = False) -> tuple[int, list[str]]:
        with self._start(command) as process:
            output = process.communicate()[0]
        if prints:
            print(output, end="")
        return process.returncode, output.splitlines()


def choose(expectations: list[Expectation], names: list[str]) -> list[Expectation]:
    if unknown := set(names) - set(WORLDS) - {one.plant for one in expectations}:
        raise UsageError(f"there is no world and no plant {min(unknown)}")
    return [one for one in expectations if not names or one.world.name in names or one.plant in names]


def execute(root: Path, programs: Path, words: list[str]) -> bool:
    simulation = Simulation(root, programs)
    match words:
        case ["plants" | "record" as verb, *names]:
            chosen = [one for one in choose(simulation.expectations, names) if one.plant or verb == "record"]
            simulation.build([one.world for one in chosen])
            simulation.search(chosen, records=verb == "record")
        case [name, *rest] if name in WORLDS and re.fullmatch(r"([1-9]\d*)?", " ".join(rest)):
            group = [world for world in WORLDS.values() if name in (world.name, world.group)]
            simulation.build(group)
            for world in group:
                simulation.run_world(world, int(rest[0]) if rest else None)
        case _:
            raise UsageError(f"expected one of {', '.join(WORLDS)}, and at most a number of seeds; see --help")
    return not simulation.has_failed


def main() -> int:
    try:
        return 0 if execute(Path.cwd(), Path(sys.argv[1]), sys.argv[2:]) else 1
    except (DeclarationError, UsageError, FileNotFoundError, subprocess.CalledProcessError) as error:
        print(f"simulate: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
