"""Gives each row a key, which changes with any source that the row's result depends on.

Every file counts for every row, unless it is a page or belongs to a test. So a file of a new kind makes all results
stale, and never none.
"""

import hashlib
import os
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

from runner.rows import Row

TESTS = ("Tests/", "python/tests/")
HARNESS = ("Tests/System/harness/", "Tests/System/specclient/")
# The pages, and the tools that only make or check them.
PAGES = re.compile(
    r".*\.md|docs/(images/.*|benchmarks\.(json|toml))|llms\.txt|mkdocs\.yml|"
    r"ops/dev/(docs|words|gen_\w+_docs|generated_pages).*"
)
# A target of Package.swift, with its folder and the targets that it imports.
TARGET = re.compile(r'"(\w+)",\s*(?:dependencies: \[[^\]]*\], path: )?"(Tests/[^"]+)"(?:,\s*\[([^\]]*)\])?')
# These variables say where a build is or how it is made. All other variables of the project can change a result.
NEUTRAL_VARIABLES = {"POSTHOUSE_SCRATCH", "POSTHOUSE_SYSTEM"}


class Snapshot:
    """The digests of a checkout's files at one moment, by their paths."""

    def __init__(self, files: Mapping[str, str], manifest: str, environment: Mapping[str, str]) -> None:
        self._files = files
        self._targets = {name: (path, re.findall(r"\w+", needs)) for name, path, needs in TARGET.findall(manifest)}
        self._tests = [path for path in files if path.startswith(TESTS) and not PAGES.fullmatch(path)]
        self._pages = self._digest([path for path in files if PAGES.fullmatch(path)])
        shared = [path for path in files if not path.startswith(TESTS) or path.startswith(HARNESS)]
        self._shared = self._digest([path for path in shared if not PAGES.fullmatch(path)])
        self._variables = sorted(
            (name, value)
            for name, value in environment.items()
            if name.startswith("POSTHOUSE_") and name not in NEUTRAL_VARIABLES and value
        )

    def key(self, row: Row) -> str:
        pages = self._pages if row.pages or "." in row.reads else ""
        parts = (row.optimised(), self._variables, self._shared, pages, self._digest(self.own_files(row)))
        return hashlib.sha256(repr(parts).encode()).hexdigest()[:24]

    def own_files(self, row: Row) -> list[str]:
        places = TESTS if "." in row.reads else (*row.reads, *self._folders(row.programs))
        prefixes = tuple(f"{place.rstrip('/')}/" for place in places)
        return [path for path in self._tests if f"{path}/".startswith(prefixes)]

    def differences(self, other: "Snapshot") -> list[str]:
        """The files that only one of the two has, or that they have with different contents."""
        return sorted({path for path, _ in self._files.items() ^ other._files.items()})

    def _folders(self, targets: tuple[str, ...]) -> set[str]:
        """The folders in Tests of these targets, and of all that they import."""
        folders = set()
        waiting = list(targets)
        while waiting:
            folder, needs = self._targets.get(waiting.pop(), ("", []))
            if folder and folder not in folders:
                folders.add(folder)
                waiting += needs
        return folders

    def _digest(self, paths: list[str]) -> str:
        return hashlib.sha256(repr([(path, self._files[path]) for path in sorted(paths)]).encode()).hexdigest()


class Checkout:
    """Reads the files that git tracks or would track. It reads a file again only after the file has changed."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._digests: dict[tuple[str, int, int, int], str] = {}

    def snapshot(self) -> Snapshot:
        listed = self._git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
        tracked = set(self._git("ls-files", "-z").split("\0"))
        # A new file in a folder may be compiled. One at the top, such as nohup.out, is not.
        paths = [path for path in listed if path and (path in tracked or "/" in path)]
        files = {path: digest for path in paths if (digest := self._digest(path))}
        return Snapshot(files, (self.root / "Package.swift").read_text(encoding="utf-8"), os.environ)

    def commit(self) -> str:
        """The checked-out commit, with `+` if a tracked file differs from it."""
        has_changes = self._git("--no-optional-locks", "status", "--porcelain", "--untracked-files=no")
        return self._git("rev-parse", "--short=7", "HEAD").strip() + ("+" if has_changes else "")

    def _digest(self, path: str) -> str:
        """Empty for a file that has been deleted."""
        file = self.root / path
        try:
            status = file.lstat()
            version = (path, status.st_ino, status.st_size, status.st_ctime_ns)
            if version not in self._digests:
                content = os.fsencode(file.readlink()) if file.is_symlink() else file.read_bytes()
                is_executable = bool(status.st_mode & 0o100)
                self._digests[version] = hashlib.sha256(content).hexdigest() + "x" * is_executable
            return self._digests[version]
        except (FileNotFoundError, IsADirectoryError, NotADirectoryError):
            return ""

    def _git(self, *words: str) -> str:
        return os.fsdecode(subprocess.run(["git", *words], cwd=self.root, stdout=subprocess.PIPE, check=True).stdout)
