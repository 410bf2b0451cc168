"""The blocks of commands in docs/operating and in the pages of manual setups. A comment on the line before a block says
what runs the block:

    <!-- run: NAME on HOSTS -->   procedures.py, on `n1`, `n2,n3`, `each` node in turn, or the `desk`, which is no node
    <!-- run: NAME -->            the test that READERS has for the page
    <!-- skip: REASON -->         nothing, or the test that the reason names

A page's blocks with the same name are one procedure, which is called PAGE/NAME, such as `tenants/create`."""

import pathlib
import re
import textwrap
from collections.abc import Collection, Iterator
from dataclasses import dataclass

TESTS = pathlib.Path(__file__).resolve().parents[1]
MANUAL = TESTS.parents[1] / "docs/operating"
MANUAL_SETUPS = {
    "manual-setups": MANUAL.parent / "compatibility/manual-setups.md",
    "own-ca": TESTS.parents[1] / "examples/compatibility/own-ca/README.md",
}
BLOCK = re.compile(r"(?:^ *<!-- (?P<mark>[^\n]+) -->\n)?^ *```(?P<language>[^\n]*)\n(?P<text>.*?)^ *```$", re.M | re.S)
TYPED = re.compile(r"run: (?P<name>[\w-]+) on (?P<hosts>each|desk|n\d(,n\d)*)")
# A block in any other language, or in none, counts as commands.
NOT_COMMANDS = {"text", "toml", "yaml", "json", "ini", "python", "promql", "nginx", "haproxy"}
READERS = {
    "backup": "restored.py, cluster_backup.py",
    "cluster": "cluster_join.py",
    "federation": "peer_clusters.py",
    "install": "readme_commands.py, packages.py",
    "issuers": "issuer_kubernetes.py",
    "manual-setups": "credential_commands.py, peer_clusters.py, restored.py",
}


@dataclass(frozen=True)
class Block:
    page: str
    line: int
    mark: str
    text: str

    def __str__(self) -> str:
        return f"{self.page}.md:{self.line}"

    @property
    def procedure(self) -> str | None:
        found = TYPED.fullmatch(self.mark)
        return f"{self.page}/{found['name']}" if found else None

    @property
    def hosts(self) -> list[str]:
        return self.mark.rpartition(" on ")[2].split(",")

    def problem(self, procedures: Collection[str]) -> str | None:
        """Returns the reason why the block would go untested without anybody having decided so."""
        if self.procedure:
            return None if self.procedure in procedures else f"no scenario runs {self.procedure}"
        if re.fullmatch(r"run(: [\w-]+)?", self.mark):
            if self.page not in READERS:
                return "the marker names no host, and no other test reads this page"
        elif not re.match(r"skip: \S+ \S", self.mark):
            return "the block is neither run nor skipped with a reason"
        missing = [name for name in re.findall(r"\w+\.py", self.fate) if not any(TESTS.glob(f"*/{name}"))]
        return f"there is no test {missing[0]}" if missing else None

    @property
    def fate(self) -> str:
        if self.procedure:
            return f"run: procedures.py --only {self.procedure}"
        return f"run: {READERS.get(self.page)}" if self.mark.startswith("run") else self.mark


def parse(page: str, text: str) -> Iterator[Block]:
    for found in BLOCK.finditer(text):
        if found["language"] not in NOT_COMMANDS:
            line = text.count("\n", 0, found.start("text"))
            yield Block(page, line, found["mark"] or "", textwrap.dedent(found["text"]))


def all_blocks() -> list[Block]:
    pages = {str(path.relative_to(MANUAL).with_suffix("")): path for path in sorted(MANUAL.rglob("*.md"))}
    pages["platforms"] = MANUAL.parent / "agents/platforms.md"
    return [block for page, path in (pages | MANUAL_SETUPS).items() for block in parse(page, path.read_text())]
