"""The manual's checks fail for planted faults, and links that leave docs/ work in the site."""

import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[4]
sys.path.insert(0, str(ROOT / "ops/dev"))

from docs_budgets import check_budgets, check_totals, word_counts  # noqa: E402
from docs_check import (  # noqa: E402
    check_excerpts,
    check_one_way,
    check_other_projects,
    check_stands_alone,
    check_terms,
)
from docs_figures import (  # noqa: E402
    PAGES,
    check_figures,
    check_results_page,
    read_measurements,
    read_results,
    results_page,
    with_fresh_figures,
)


class Figures(unittest.TestCase):
    def setUp(self):
        self.results = read_results()
        self.texts = {page: with_fresh_figures((ROOT / page).read_text(), self.results) for page in PAGES}

    def test_a_new_result_makes_both_pages_stale(self):
        self.assertEqual(check_figures(self.texts, self.results), [])
        self.results["rate/1"]["figures"][0]["ratios"]["JetStream"] += 1
        self.assertEqual(len(check_figures(self.texts, self.results)), 2)

    def test_a_new_figure_in_either_file_makes_the_page_of_results_stale(self):
        measurements = read_measurements()
        page = results_page(self.results, measurements)
        self.assertEqual(check_results_page(page, self.results, measurements), [])
        measurements["regions"]["round-trips"]["results"] += "| new | 1 | 2 | 3 |"
        self.assertEqual(len(check_results_page(page, self.results, measurements)), 1)
        self.results["rate/1"]["figures"][0]["ratios"]["JetStream"] += 1
        self.assertEqual(len(check_results_page(page, self.results, read_measurements())), 1)

    def test_an_edited_figure_and_a_removed_block_are_found(self):
        for old, new in (("times JetStream's", "times Celery's"), ("<!-- figures: headlines -->", "")):
            texts = self.texts | {"README.md": self.texts["README.md"].replace(old, new)}
            self.assertEqual(len(check_figures(texts, self.results)), 1)

    def test_both_pages_say_whether_the_machine_was_loaded(self):
        for row in self.results.values():
            row["busy_cores"] = 0
        for busy_cores in (0, 1):
            self.results["rate/1"]["busy_cores"] = busy_cores
            for text in self.texts.values():
                self.assertEqual("loaded by other work" in with_fresh_figures(text, self.results), busy_cores > 0)

    def test_the_readme_names_the_faster_side_of_a_rate_and_of_a_delay(self):
        for row in self.results.values():
            for figure in row["figures"]:
                figure["ratios"]["JetStream"] = 2
        text = with_fresh_figures(self.texts["README.md"], self.results)
        self.assertEqual(re.findall(r"2.0 times JetStream's \| (\w+)", text), ["Posthouse", "Posthouse", "JetStream"])


class Checkout(unittest.TestCase):
    """A temporary checkout with the scripts of ops/dev."""

    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / "ops/dev", self.root / "ops/dev")
        (self.root / ".venv").symlink_to(ROOT / ".venv")

    def docs(self, *arguments):
        return subprocess.run([self.root / "ops/dev/docs", *arguments], capture_output=True, text=True)


class Site(Checkout):
    def build(self, files):
        settings = (ROOT / "mkdocs.yml").read_text().partition("\nnav:")[0] + "\nnav: [README.md]\n"
        for name, text in {"mkdocs.yml": settings, **files}.items():
            (self.root / name).parent.mkdir(exist_ok=True)
            (self.root / name).write_text(text)
        subprocess.run(["git", "init", "--quiet"], cwd=self.root, check=True)
        return self.docs()

    def test_links_lead_out_of_docs_and_back(self):
        done = self.build(
            {
                "docs/README.md": "# Home\n[a](../examples#run) [b](../config) `[c](../examples)`",
                "examples/README.md": "# Run\n[`one.py`](one.py) [home](../docs/README.md#home)",
                "examples/one.py": "handlers[0](first_call)",
                "config/node.toml": "region = 1",
            }
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        for page, text in [
            ("index.html", 'href="source/examples/index.html#run"'),
            ("index.html", "[c](../examples)"),
            ("source/examples/index.html", 'href="../../index.html#home"'),
            ("source/examples/one.py.html", "first_call"),
            ("source/config/index.html", 'href="node.toml.html"'),
        ]:
            self.assertIn(text, (self.root / "build/docs" / page).read_text())

    def test_each_fault_fails_the_build(self):
        done = self.build(
            {
                "docs/README.md": "# Home\n[a](gone.md) [b](#no-heading) [c](../NEWS.md#no-release) [d](../secret.key)",
                "docs/orphan.md": "# Orphan",
                "NEWS.md": "# News",
                ".gitignore": "*.key",
                "secret.key": "ignored",
            }
        )
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("5 warnings", done.stdout + done.stderr)
        for fault in ("gone.md", "#no-heading", "#no-release", "secret.key", "orphan.md"):
            self.assertIn(fault, done.stderr)


class References(Checkout):
    def test_stale_pages_and_undocumented_names_fail_the_check(self):
        for folder in ("python/posthouse", "nodejs/src", "include", "docs/reference"):
            shutil.copytree(ROOT / folder, self.root / folder)
        for name, text in [
            ("python/posthouse/testing.py", "def planted() -> None: ...\n"),
            ("python/posthouse/blocking.py", "    def start(self, planted: int) -> None: ...\n"),
            ("nodejs/src/log.ts", "export function planted(): void {}\n"),
            ("nodejs/src/index.ts", 'export { planted } from "./log";\n'),
            ("include/posthouse.h", "\n/// Planted.\nvoid posthouse_planted(void);\n"),
        ]:
            with open(self.root / name, "a") as file:
                file.write(text)
        front = self.root / "python/posthouse/integrations/_gateway/plain/front.py"
        front.write_text(front.read_text().replace('"/openapi.json":', '"/planted":'))
        done = self.docs("--check")
        self.assertEqual(done.returncode, 1)
        for page in ("python-integrations", "nodejs", "c", "gateway"):
            self.assertIn(f"docs/reference/{page}.md: not fresh", done.stderr)
        self.assertIn("planted has no docstring", done.stderr)
        self.assertIn("BlockingAgent.start differs from Agent.start", done.stderr)
        self.assertIn("planted is not documented", done.stderr)
        self.assertIn("GET /planted has no docstring", done.stderr)


class Budgets(Checkout):
    def test_only_written_pages_are_counted(self):
        pages = {
            "README.md": "# Home\n\nTwo  words\n",
            "Node/README.md": "A generated page says `Do not edit. -->`",
            "docs/reference/errors.md": "# Errors\n\n<!-- Made from errors.json. Do not edit. -->\n",
            "docs/specification/calls.md": "# Calls",
        }
        self.assertEqual(word_counts(pages), {"README.md": 4, "Node/README.md": 8})

    def test_each_release_of_the_changelog_is_counted_apart(self):
        text = "# Changelog\n\n## 0.2.0\n\n### Fixes\n\nOne\n\n## 0.1.0\n\nTwo\n"
        self.assertEqual(
            word_counts({"CHANGELOG.md": text}), {"CHANGELOG.md": 2, "CHANGELOG.md#0.2.0": 5, "CHANGELOG.md#0.1.0": 3}
        )

    def test_unlisted_pages_long_pages_and_stale_entries_fail(self):
        counts = {"full.md": 10, "short.md": 9, "long.md": 11, "new.md": 1}
        budgets = {"full.md": 10, "short.md": 10, "long.md": 10, "gone.md": 10}
        self.assertEqual(
            [line.split(":")[0] for line in check_budgets(counts, budgets)], ["long.md", "new.md", "gone.md"]
        )

    def test_budgets_must_fit_the_totals(self):
        def failed(budgets):
            return [line.split(":")[0] for line in check_totals(budgets)]

        self.assertEqual(failed({"docs/a.md": 1500, "CHANGELOG.md#0.1.0": 1000}), [])
        self.assertEqual(failed({"docs/a.md": 1501, "CHANGELOG.md#0.1.0": 1001}), ["docs/a.md", "CHANGELOG.md#0.1.0"])
        users = {f"docs/agents/{number}.md": 1500 for number in range(40)}
        self.assertEqual(failed(users), [])
        self.assertEqual(failed(users | {"docs/concepts.md": 1}), ["the pages for users"])
        self.assertEqual(failed({f"docs/{number}.md": 1500 for number in range(61)}), ["the manual"])
        path = {f"docs/operating/{name}.md": 1201 for name in ("install", "cluster", "tenants", "monitoring", "backup")}
        self.assertEqual(failed(path), ["the path to a cluster"])

    def test_lowering_neither_raises_nor_adds_a_budget(self):
        file = self.root / "ops/dev/docs_budgets.toml"
        file.write_text('# Words.\n"gone.md" = 5\n"long.md" = 1\n"short.md" = 5\n')
        for name in ("long.md", "new.md", "short.md"):
            (self.root / name).write_text("two words")
        subprocess.run(["git", "init", "--quiet"], cwd=self.root, check=True)
        command = [sys.executable, self.root / "ops/dev/docs_budgets.py", "--lower"]
        done = subprocess.run(command, capture_output=True, text=True)
        self.assertEqual(file.read_text(), '# Words.\n"long.md" = 1\n"short.md" = 2\n')
        self.assertEqual([line.split(":")[0] for line in done.stdout.splitlines()], ["long.md", "new.md"])
        self.assertEqual(done.returncode, 1)


class Excerpts(unittest.TestCase):
    def test_an_excerpt_has_the_lines_of_its_file(self):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "one.py").write_text("def main():\n    if ready:\n        serve()\n    wait()\n    call()\n")
        for source, code, problems in [
            ("one.py", "if ready:\n    serve()\n\ncall()\n", 0),
            ("one.py", "if ready:\nserve()\n", 1),
            ("one.py", "if ready:\n    serve()\ncall()\n", 1),
            ("one.py", "call()\n\nwait()\n", 1),
            ("one.py", "all()\n", 1),
            ("gone.py", "call()\n", 1),
        ]:
            with self.subTest(source=source, code=code):
                text = f"<!-- excerpt: {source} -->\n```python\n{code}```\n"
                self.assertEqual(len(check_excerpts(folder / "page.md", text)), problems)

    def test_the_readme_shows_no_other_python(self):
        text = "```python\ncall()\n```\n"
        self.assertEqual(len(check_excerpts(pathlib.Path("README.md"), text)), 1)
        self.assertEqual(check_excerpts(pathlib.Path("docs/README.md"), text), [])


class Guides(unittest.TestCase):
    def test_they_need_neither_internals_nor_plain_keys(self):
        for page, text, problems in [
            ("docs/agents/calls.md", "Lanes, the *terms*, a plain API\nkey", 3),
            ("docs/tutorials/failover.md", "the main queue, `POSTHOUSE_API_KEY`", 2),
            ("docs/agents/calls.md", "planes, SIGTERM, `wrong_skill_secret`, [pin](../compatibility/README.md)", 0),
            ("docs/operating/regions.md", "a lane", 0),
        ]:
            with self.subTest(page=page, text=text):
                self.assertEqual(len(check_stands_alone(pathlib.Path(page), text)), problems)


class Terms(unittest.TestCase):
    def test_a_term_in_italics_is_a_concept(self):
        concepts = "A **dead\nletter** is a **call**."
        text = "*Calls*, a *dead letter*, a *lane*, **bold**, `a/*` and `b/*`"
        (problem,) = check_terms(pathlib.Path("docs/agents/jobs.md"), text, concepts)
        self.assertIn("*lane*", problem)
        self.assertEqual(check_terms(pathlib.Path("docs/internals/regions.md"), text, concepts), [])

    def test_the_concepts_are_few(self):
        for count, problems in [(40, 0), (41, 1)]:
            concepts = " ".join(f"**term{number}**" for number in range(count))
            self.assertEqual(len(check_terms(pathlib.Path("docs/concepts.md"), concepts, concepts)), problems)


class OneWay(unittest.TestCase):
    def test_other_ways_and_words_stay_in_compatibility(self):
        for page, text, problems in [
            ("docs/operating/access.md", "`acme//quote`, `--publish acme/skills/quote`", 2),
            ("docs/agents/gateway.md", "http://127.0.0.1:8080/skills/dev/shout, `/v1/skills/a/b`, acme/quote", 0),
            ("docs/agents/workers.md", '`callers`, callers=["globex"], key skills, federation export', 4),
            ("docs/operating/federation.md", "its callers, `federation exports`", 0),
            ("docs/tutorials/failover.md", "posthouse tls cluster, cluster init, expect = 3", 3),
            ("docs/operating/kubernetes.md", "posthouse tls cluster", 0),
            ("docs/operating/containers.md", "| port | serves |\nhost:5443", 1),
            ("docs/agents/networks.md", "host:5443, host:8443", 1),
            ("docs/agents/streams.md", "keeps its slot; control slots, `no_free_slot`", 1),
            ("README.md", "a free slot, three\ncopies; a slot moves, and it copies the line `copies`", 2),
            ("docs/operating/backup.md", "`backup create`, backup create-key, cluster backup", 1),
            ("docs/operating/backup.md", "[how](../internals/storage.md), [why](../decisions/README.md)", 2),
            ("docs/agents/jobs.md", "a node of 0.4.0, at 10.1.0.1 or 0.0.0.0", 1),
            ("docs/operating/upgrades.md", "a node of 0.4.0", 0),
            ("docs/compatibility/manual-setups.md", "tls init, backup create, acme//quote", 0),
        ]:
            with self.subTest(page=page, text=text):
                self.assertEqual(len(check_one_way(pathlib.Path(page), text)), problems)


class OtherProjects(unittest.TestCase):
    def test_their_names_stay_off_the_pages_for_users(self):
        for page, text, problems in [
            ("docs/agents/calls.md", "Skytale\nSLIM\nAgentAnycast\n`agentanycastd`\n`SkytaleError`", 5),
            ("README.md", "[Skytale](docs/agents/calls.md)", 1),
            ("docs/agents/calls.md", "[SLIM](../compatibility/slim.md), `slim.enabled`, debian:12-slim", 0),
            ("docs/compatibility/README.md", "Skytale", 0),
            ("docs/internals/slim.md", "SLIM", 0),
            ("docs/reference/errors.md", "<!-- Do not edit. -->\nSLIM", 0),
        ]:
            with self.subTest(page=page, text=text):
                self.assertEqual(len(check_other_projects(pathlib.Path(page), text)), problems)
