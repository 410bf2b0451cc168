#!/usr/bin/env python3
"""Checks the documents: every link resolves (file and heading), every top folder has a README, every row of
the error catalogue is described, every decision is listed, llms.txt has every page for users, those pages leave other
projects and manual setups to docs/compatibility, the guides stand alone, terms are defined, the pages of errors and
settings are fresh, excerpts match their files, the benchmarks' figures match their files of results, and each written
page is within its budget of words."""

import json
import pathlib
import re
import subprocess
import sys
import textwrap
from typing import NamedTuple

from docs_budgets import check_budgets, check_totals, read_budgets, read_pages, word_counts
from docs_figures import RESULTS_PAGE, check_figures, check_results_page, read_measurements, read_results

LINK = re.compile(r"(?<!!)\[[^\]]*\]\(([^)\s]+)\)|!\[[^\]]*\]\(([^)\s]+)\)")
CARD_LINES = 40
CARDS = ["Base", "Proto", "Transport", "Registry", "Federation", "Node", "Agent", "Admin", "Tests"]
# Also the daemon and the packages, such as agentanycastd and skytale_sdk.
OTHER_PROJECTS = re.compile(r"(?i:skytale|agentanycast|slim[-_]bindings)|\bSLIM")
CONTRIBUTORS_PAGES = ("docs/contributing/", "docs/internals/", "docs/decisions/", "docs/benchmarks.md")
USERS_READMES = ("README.md", "python/README.md", "nodejs/README.md")
GUIDES = ("docs/agents/", "docs/tutorials/")
NOT_FOR_GUIDES = re.compile(
    r"\b(lanes?|main\s+queues?|terms|plain\s+(API\s+)?keys?|POSTHOUSE_API_KEY|skill\s+secrets?)\b", re.I
)
CONCEPTS = pathlib.Path("docs/concepts.md")
MOST_CONCEPTS = 40
ITALICS = re.compile(r"(?<![*\w])\*(\w[^*]*)\*(?![*\w])")
CODE_BLOCK = re.compile(
    r"(?:^<!-- excerpt: (?P<source>\S+) -->\n)?^```(?P<language>\w*)\n(?P<code>.*?)^```$", re.M | re.S
)


class OtherWay(NamedTuple):
    """A way or a word that the pages for users do not show."""

    pattern: str
    instead: str
    # The beginnings of the paths to which the rule applies, and of those that are exempt.
    pages: tuple[str, ...] = ("",)
    exempt: tuple[str, ...] = ()


UPGRADES = ("docs/operating/upgrades.md",)
OTHER_WAYS = (
    OtherWay(r"\w//\w|(?<![\w/:.])\w+/skills/\w", "tenant/skill"),
    OtherWay(r"`callers`|\bcallers=|\bkey\s+skills\b|\bkey\s+create\b.*--agent", "a credential and a policy"),
    # The table of the commands that end a right is complete.
    OtherWay(r"\bfederation\s+(un)?export\b", "policy admit and deny", exempt=("docs/operating/access.md",)),
    OtherWay(r"\bcluster\s+init\b|\bcluster\.expect\b|\b(seeds|expect) = ", "cluster create and join"),
    # The Helm chart accepts certificates that these commands make.
    OtherWay(r"\btls\s+(init|issue|cluster)\b", "cluster create and join", exempt=("docs/operating/kubernetes",)),
    OtherWay(r"^\| [Pp]orts? \|", "a link to the table of ports in docs/operating/cluster.md#ports"),
    OtherWay(r":(5000|5443|9443)\b", "the edge listener's port, 8443", pages=GUIDES),
    OtherWay(r"\b(free|worker's)\s+slots?\b", "concurrency"),
    OtherWay(r"(?<!control\s)\bslots?\b", "concurrency", pages=("docs/agents/",)),
    OtherWay(r"\b(\d+|two|three|all|the|its|their|of|from)\s+copies\b", "replicas"),
    OtherWay(r"\]\([^)]*\b(internals|decisions)/", "the fact itself, or no link", pages=("docs/",)),
    OtherWay(r"(?<![\d.])0\.[1-4]\.0\b(?!\.\d)", "a link to docs/compatibility/older-versions.md", exempt=UPGRADES),
    OtherWay(r"\bbackup\s+create(?![\w-])", "cluster backup"),
)


def anchors(text: str) -> set[str]:
    """The ids a Markdown page gives its headings."""
    result = set()
    for heading in re.findall(r"^#+ +(.+)$", text, re.M):
        plain = re.sub(r"[`*]|\[([^\]]*)\]\([^)]*\)", r"\1", heading).lower()
        result.add(re.sub(r"\s", "-", re.sub(r"[^\w\- ]", "", plain)).strip("-"))
    return result


def without_code(text: str) -> str:
    return re.sub(r"`[^`\n]*`", "", re.sub(r"^```.*?^```", "", text, flags=re.M | re.S))


def check_links(pages: list[pathlib.Path]) -> list[str]:
    found = []
    for page in pages:
        for match in LINK.finditer(without_code(page.read_text())):
            target = match.group(1) or match.group(2)
            if re.match(r"[a-z]+:", target):
                continue
            path, _, anchor = target.partition("#")
            file = (page.parent / path).resolve() if path else page.resolve()
            if not file.exists():
                found.append(f"{page}: {target}: no such file")
            elif anchor and file.suffix == ".md" and anchor not in anchors(file.read_text()):
                found.append(f"{page}: {target}: no such heading")
    return found


def check_cards() -> list[str]:
    found = []
    for room in CARDS:
        card = pathlib.Path(room, "README.md")
        if not card.exists():
            found.append(f"{card}: missing")
        elif len(card.read_text().splitlines()) > CARD_LINES:
            found.append(f"{card}: more than {CARD_LINES} lines")
    return found


def check_errors() -> list[str]:
    errors = pathlib.Path("docs/reference/errors.md").read_text()
    found = [
        f"docs/reference/errors.md: {row['code']} is missing"
        for row in json.loads(pathlib.Path("Proto/errors.json").read_text())
        if f"`{row['code']}`" not in errors
    ]
    for name in ("errors", "settings"):
        script, page = f"ops/dev/gen_{name[:-1]}_docs.py", f"docs/reference/{name}.md"
        fresh = subprocess.run([sys.executable, script, "--print"], check=True, capture_output=True, text=True).stdout
        if fresh != pathlib.Path(page).read_text():
            found.append(f"{page}: not fresh, run {script}")
    return found


def check_decisions() -> list[str]:
    folder = pathlib.Path("docs/decisions")
    index = (folder / "README.md").read_text()
    return [
        f"{page}: not listed in docs/decisions/README.md"
        for page in sorted(folder.glob("[0-9]*.md"))
        if page.name not in index
    ]


def is_for_users(page: pathlib.Path) -> bool:
    return str(page) in USERS_READMES or (page.parts[0] == "docs" and not str(page).startswith(CONTRIBUTORS_PAGES))


def is_main_manual(page: pathlib.Path, text: str) -> bool:
    """Whether the page is written for users, and is outside docs/compatibility."""
    return is_for_users(page) and not page.is_relative_to("docs/compatibility") and "Do not edit. -->" not in text


def check_one_way(page: pathlib.Path, text: str) -> list[str]:
    """The manual shows one way to do each thing. The specification describes the wire, which has the others too."""
    if not is_main_manual(page, text) or page.is_relative_to("docs/specification"):
        return []
    found = []
    for way in OTHER_WAYS:
        if str(page).startswith(way.pages) and not str(page).startswith(way.exempt):
            for match in re.finditer(way.pattern, text, re.M):
                number = text.count("\n", 0, match.start()) + 1
                found.append(f"{page}:{number}: instead of {match[0]!r} show {way.instead}")
    return found


def check_other_projects(page: pathlib.Path, text: str) -> list[str]:
    """A page for users names another project only in a link to docs/compatibility, or in a released name."""
    if not is_main_manual(page, text):
        return []
    allowed = r"\[[^\]]*\]\([^)]*compatibility/[^)]*\)|\]\([^)]*\)|<!--.*?-->|\b[A-Z]+(_[A-Z]+)+\b"
    visible = re.sub(allowed, lambda match: "\n" * match[0].count("\n"), text)
    return [
        f"{page}:{number}: {match[0]} belongs in docs/compatibility"
        for number, line in enumerate(visible.splitlines(), 1)
        if (match := OTHER_PROJECTS.search(line))
    ]


def check_stands_alone(page: pathlib.Path, text: str) -> list[str]:
    """A guide for building agents assumes a credential, and needs neither the internals nor their words."""
    if not str(page).startswith(GUIDES):
        return []
    found = []
    for match in NOT_FOR_GUIDES.finditer(text):
        number = text.count("\n", 0, match.start()) + 1
        found.append(f"{page}:{number}: {match[0]!r} belongs in docs/internals or docs/compatibility")
    return found


def plain_term(term: str) -> str:
    return " ".join(term.lower().split()).removesuffix("s")


def check_terms(page: pathlib.Path, text: str, concepts: str) -> list[str]:
    """Italics mark a term, and the page of concepts defines each term in bold."""
    terms = [plain_term(term) for term in re.findall(r"\*\*([^*]+)\*\*", concepts)]
    if page == CONCEPTS and len(terms) > MOST_CONCEPTS:
        return [f"{page}: defines {len(terms)} terms, but may define at most {MOST_CONCEPTS}"]
    if not is_main_manual(page, text) or page.is_relative_to("docs/specification"):
        return []
    return [
        f"{page}: *{term}* is in italics, but is no term of {CONCEPTS}"
        for term in ITALICS.findall(without_code(text))
        if plain_term(term) not in terms
    ]


def is_excerpt(code: str, source: str) -> bool:
    """Whether `source` has each paragraph of `code`, in the same order and at any depth of indentation."""
    lines = source.splitlines()
    position = 0
    for paragraph in code.strip("\n").split("\n\n"):
        length = paragraph.count("\n") + 1
        for start in range(position, len(lines)):
            if textwrap.dedent("\n".join(lines[start : start + length])) == textwrap.dedent(paragraph):
                position = start + length
                break
        else:
            return False
    return True


def check_excerpts(page: pathlib.Path, text: str) -> list[str]:
    """A block below `<!-- excerpt: FILE -->` quotes that file. All Python in the README is quoted from examples."""
    found = []
    for block in CODE_BLOCK.finditer(text):
        number = text.count("\n", 0, block.start()) + 1
        if block["source"]:
            file = page.parent / block["source"]
            if not file.is_file() or not is_excerpt(block["code"], file.read_text()):
                found.append(f"{page}:{number}: the block is no excerpt of {block['source']}")
        elif str(page) == "README.md" and block["language"] == "python":
            found.append(f"{page}:{number}: the block needs the mark <!-- excerpt: FILE --> of a tested example")
    return found


def check_guide(guide: pathlib.Path) -> list[str]:
    """The guide for machines (llmstxt.org): a title, a summary, then lists of links."""
    text = guide.read_text()
    found = [] if re.match(r"# .+\n\n> .+\n", text) else [f"{guide}: begins without title and summary"]
    listed = {match.group(1) for match in LINK.finditer(text)}
    pages = filter(is_for_users, pathlib.Path("docs").rglob("*.md"))
    return found + [f"{page}: not listed in {guide}" for page in sorted(pages) if str(page) not in listed]


def main() -> int:
    texts = read_pages()
    pages = [pathlib.Path(name) for name in texts]
    guide = pathlib.Path("llms.txt")
    found = check_links([*pages, guide]) + check_cards() + check_errors() + check_decisions() + check_guide(guide)
    found += check_budgets(word_counts(texts), read_budgets())
    found += check_totals(read_budgets()) + check_figures(texts, read_results())
    found += check_results_page(texts[RESULTS_PAGE], read_results(), read_measurements())
    for page in pages:
        text = texts[str(page)]
        found += check_other_projects(page, text) + check_stands_alone(page, text) + check_excerpts(page, text)
        found += check_one_way(page, text) + check_terms(page, text, texts[str(CONCEPTS)])
    for line in found:
        print(line)
    print(f"{len(pages)} pages, {len(found)} problems")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
