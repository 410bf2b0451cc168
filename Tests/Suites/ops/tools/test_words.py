"""What ops/dev/words.py finds, and what it leaves alone."""

import pathlib
import runpy
import unittest

TOOLS = pathlib.Path(__file__).parents[4] / "ops/dev"
Vocabulary = runpy.run_path(str(TOOLS / "words.py"))["Vocabulary"]


def lines(path, source):
    """Returns the numbers of the lines with a problem."""
    vocabulary = Vocabulary((TOOLS / "words.toml").read_text())
    return [int(problem.split(":")[1]) for problem in vocabulary.problems(path, source)]


class Words(unittest.TestCase):
    def test_finds_words_in_identifiers_and_strings(self):
        for path, source in (
            ("A.swift", "func tellCopies() {}"),
            ("A.swift", "var isAway = false"),
            ("A.swift", 'fail("http://a wants a port")'),
            ("A.swift", r'"a \(name(of: heir, ")")) b"'),
            ("A.swift", '#"a " // is kept"#'),
            ("a.py", "LINK_PATIENCE = 1"),
            ("a.py", 'fail(f"give all replicas {secret}")'),
            ("a.ts", "const text = `${count({ a })} nodes are away`;"),
            ("a.js", 'text.replace(/"/g, heir); // told'),
        ):
            self.assertEqual(lines(path, source), [1], source)

    def test_names_the_line(self):
        self.assertEqual(lines("A.swift", '/* a\nb */\nlet text = """\n  it wants\n  """\nlet heir = 1\n'), [4, 6])

    def test_ignores_comments_and_docstrings(self):
        self.assertEqual(lines("A.swift", 'let a = "\\"" // the heir\n/* is told */'), [])
        self.assertEqual(lines("a.py", '"""The heir."""\na = 1  # is told\n'), [])

    def test_accepts_ordinary_senses(self):
        source = 'copyBytes(theirs, "copy the file", "a whole number", "not found", ":authority", headroom)'
        self.assertEqual(lines("A.swift", source), [])

    def test_a_released_name_excuses_only_itself(self):
        self.assertEqual(lines("A.swift", '"set cluster.copies"\n"cluster.copies wants a value"'), [2])
        self.assertEqual(lines("Node/Checks/RegionCheck.swift", '"kept"\n"it is kept"\nisKept'), [2, 3])
        self.assertEqual(lines("A.swift", '"kept"'), [1])
