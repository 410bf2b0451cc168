"""Reads the rows of the table from where they are declared.

A system test declares its rows in a comment between the lines `# /// rows` and `# ///`. Every other check is in a file
`rows.toml` beside it. Both are TOML, with a table for each row, whose keys are the fields of `Row`. These keys are
shorthands:

    args     In a script: its options. They make up `run`.
    full     In a script: adds the row NAME-full to `make proof`, with `--counts proof` and this limit in seconds.
    http3    In a script: adds the row NAME-http3 to `make proof`, whose nodes are reached over HTTP/3.
             A bridge before each node carries the calls. Tests of HTTP/2 or TCP themselves get no such row.
    each     A list of words, or a pattern of names in the folder. Each makes a row, and replaces `{each}` in its table.
    without  The words that `each` leaves out.

A table named `defaults` has the values that the other tables of its file leave out.
"""

import dataclasses
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# Each tier includes those before it.
TIERS = ("test", "ci", "all", "proof")
BUILDS = ("none", "unoptimised", "optimised", "thread", "address")
NEEDS = re.compile(r"root|network|module|beds|release \d+\.\d+\.\d+")
BLOCK = re.compile(r"^# /// rows\n((?:#.*\n)*?)# ///$", re.MULTILINE)
PYTHON = '"$python" -u -X faulthandler'


class DeclarationError(Exception):
    """A file declares something that the runner cannot use."""


@dataclasses.dataclass(frozen=True)
class Row:
    name: str
    # The shard. By default it is the name of the declaring file's folder.
    area: str
    # What a pass shows, in a few words.
    shows: str
    # One command for bash, which runs at the root with the variables of ops/dev/lib.sh, such as $python and $bin.
    run: str
    # The time limit.
    seconds: int
    # The first of `TIERS` that has the row.
    tier: str = "all"
    # The one of `BUILDS` that $bin names. It always has the product's programs and the agent library.
    build: str = "optimised"
    # Further targets of Package.swift that the build must have. Their sources count as the row's own.
    programs: tuple[str, ...] = ()
    # `network` keeps the machine's network, for downloads. `release VERSION` is an earlier release, built.
    needs: tuple[str, ...] = ()
    # The row's other files and folders, which a script's own file is always among. "." is every file.
    reads: tuple[str, ...] = ()
    # Whether it reads the manual or a README.
    pages: bool = False
    # Its share of the processor. Most rows mostly wait.
    cores: float = 0.5
    # Whether it measures time, so that only work at the lowest priority may run beside it.
    alone: bool = False
    # Whether it only computes, so that no delay changes its result. It runs at the lowest priority, as builds do.
    patient: bool = False

    def __post_init__(self) -> None:
        if self.tier not in TIERS:
            raise ValueError(f"the tier {self.tier!r} is none of {', '.join(TIERS)}")
        if self.build not in BUILDS:
            raise ValueError(f"the build {self.build!r} is none of {', '.join(BUILDS)}")
        if unknown := [need for need in self.needs if not NEEDS.fullmatch(need)]:
            raise ValueError(f"the need {unknown[0]!r} is unknown")
        if self.alone and self.patient:
            raise ValueError("a row that measures time cannot be patient")
        if self.seconds <= 0 or self.cores <= 0:
            raise ValueError("seconds and cores must be above 0")

    def is_in(self, tier: str) -> bool:
        return TIERS.index(self.tier) <= TIERS.index(tier)

    def optimised(self) -> "Row":
        """A row names the unoptimised build only to save compile time, so the optimised one can replace it."""
        return dataclasses.replace(self, build="optimised") if self.build == "unoptimised" else self


def load(root: Path) -> list[Row]:
    """Returns all rows of a checkout."""
    files = [*root.glob("Tests/**/rows.toml"), *root.glob("python/tests/rows.toml"), *root.glob("Tests/System/*/*.py")]
    found: dict[str, Row] = {}
    for file in sorted(files):
        try:
            for row in declared_in(file, root):
                if found.setdefault(row.name, row) is not row:
                    raise ValueError(f"another row has the name {row.name}")
                if missing := [path for path in row.reads if not (root / path).exists()]:
                    raise ValueError(f"{row.name} reads {missing[0]}, which does not exist")
        except (TypeError, ValueError) as error:
            raise DeclarationError(f"{file.relative_to(root)}: {error}") from error
    return list(found.values())


def declared_in(file: Path, root: Path) -> Iterator[Row]:
    text = file.read_text(encoding="utf-8")
    is_script = file.suffix == ".py"
    if is_script:
        text = "".join(re.sub(r"(?m)^# ?", "", block) for block in BLOCK.findall(text))
    tables = tomllib.loads(text)
    defaults = {"area": file.parent.name.lower()} | tables.pop("defaults", {})
    for name, table in tables.items():
        for fields in expand({"name": name} | defaults | table, file.parent):
            yield from script_rows(fields, file.relative_to(root)) if is_script else [make_row(fields)]


def expand(fields: dict[str, Any], folder: Path) -> list[dict[str, Any]]:
    each = fields.pop("each", [""])
    words = sorted(path.name for path in folder.glob(each)) if isinstance(each, str) else each
    without = fields.pop("without", [])
    words = [word for word in words if word not in without]
    if not words:
        raise ValueError(f"`each` of {fields['name']} names nothing")
    return [{key: substitute(value, word) for key, value in fields.items()} for word in words]


def substitute(value: object, word: str) -> object:
    if isinstance(value, list):
        return [substitute(item, word) for item in value]
    return value.replace("{each}", word) if isinstance(value, str) else value


def script_rows(fields: dict[str, Any], script: Path) -> Iterator[Row]:
    full_seconds = fields.pop("full", 0)
    has_http3 = fields.pop("http3", False)
    command = f"{PYTHON} {script} {fields.pop('args', '')}".rstrip() + ' --bin "$bin"'
    row = make_row(fields | {"run": command, "reads": [str(script), *fields.get("reads", [])]})
    yield row
    proof = dataclasses.replace(row, tier="proof", build="optimised")
    if full_seconds:
        yield dataclasses.replace(
            proof, name=f"{row.name}-full", run=f"{command} --counts proof", seconds=full_seconds, alone=True
        )
    if has_http3:
        yield dataclasses.replace(
            proof,
            name=f"{row.name}-http3",
            run=f'"$python" Tests/System/harness/over_http3.py {command}',
            programs=(*row.programs, "httpload"),
        )


def make_row(fields: dict[str, Any]) -> Row:
    for key in ("programs", "needs", "reads"):
        if not isinstance(fields.setdefault(key, []), list):
            raise ValueError(f"`{key}` of {fields['name']} must be a list")
        fields[key] = tuple(fields[key])
    return Row(**fields)
