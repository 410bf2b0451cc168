"""MkDocs hooks that bring the files which the manual links to outside docs/ into the site, below source/.

A Markdown file becomes a page, any other file a page with its text, and a folder its README or a list of its files.
MkDocs then validates these links and their anchors like all others. A further hook makes the search prefer the pages
for users."""

import functools
import os
import pathlib
import re
import subprocess

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

# Code comes first, so that what looks like a link inside it is skipped.
CODE_OR_LINK = re.compile(r"^ *(`{3,}).*?^ *\1|`[^`\n]*`|\]\((?![a-z]+:|/)(?P<path>[^)\s#]+)", re.M | re.S)
IMAGES = {".png", ".jpg", ".svg"}
# The pages that few users need, and the factor of their search scores. A match in a heading counts 1,000 times as much
# as one in the text, so a mild factor would leave these pages on top.
BACKGROUND_PAGES = (
    "compatibility/",
    "contributing/",
    "decisions/",
    "internals/",
    "reference/python-compatibility.md",
    "source/",
    "specification/",
)
BACKGROUND_BOOST = 0.01


class Repository:
    """Maps the files of a checkout to the pages of its site. Ignored files, which may be secrets, have no page."""

    def __init__(self, docs: str) -> None:
        self.docs = pathlib.Path(docs).resolve()
        self.root = self.docs.parent
        command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        names = subprocess.check_output(command, cwd=self.root, text=True).split("\0")
        files = [pathlib.Path(name) for name in names if (self.root / name).is_file()]
        self.paths = {self.root / path for file in files for path in [file, *file.parents]}

    def target(self, source: pathlib.Path, link: str | None) -> pathlib.Path | None:
        """Returns None for a broken link, which MkDocs reports."""
        if link is None:
            return None
        path = ((source if source.is_dir() else source.parent) / link).resolve()
        return next((one for one in (path / "README.md", path) if one in self.paths), None)

    def uri(self, path: pathlib.Path) -> str:
        if path.is_relative_to(self.docs) and path.is_file():
            return str(path.relative_to(self.docs))
        name = f"source/{path.relative_to(self.root)}"
        if path.is_dir():
            return f"{name}/index.md"
        return name if path.suffix in {".md", *IMAGES} else f"{name}.md"

    def markdown(self, path: pathlib.Path) -> str:
        if path.suffix == ".md":
            return path.read_text()
        head = f"---\nsearch:\n  exclude: true\n---\n# `{path.relative_to(self.root)}`\n\n"
        if path.is_dir():
            return head + "".join(f"- [`{one.name}`]({one.name})\n" for one in sorted(self.paths & {*path.iterdir()}))
        return f"{head}``````{path.suffix[1:]}\n{path.read_text(errors='replace').rstrip()}\n``````\n"

    def linked(self, source: pathlib.Path) -> set[pathlib.Path]:
        matches = CODE_OR_LINK.finditer(self.markdown(source))
        return {target for match in matches if (target := self.target(source, match["path"]))}

    def relink(self, source: pathlib.Path, match: re.Match[str]) -> str:
        target = self.target(source, match["path"])
        if target is None:
            return match[0]
        return "](" + os.path.relpath(self.uri(target), pathlib.Path(self.uri(source)).parent)


def on_files(files: Files, config: MkDocsConfig) -> Files:
    repository = Repository(config.docs_dir)
    waiting = {repository.docs / file.src_uri for file in files.documentation_pages()}
    done = set()
    while waiting:
        path = waiting.pop()
        done.add(path)
        uri = repository.uri(path)
        file = files.get_file_from_path(uri)
        if file is None:
            file = File.generated(config, uri, abs_src_path=str(path), inclusion=InclusionLevel.NOT_IN_NAV)
            files.append(file)
        if file.is_documentation_page():
            file.content_string = CODE_OR_LINK.sub(
                functools.partial(repository.relink, path), repository.markdown(path)
            )
            waiting |= repository.linked(path) - done
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Ranks the background pages lower in the search. Front matter would do that too, but GitHub would show it."""
    uri = page.file.src_uri
    if uri.startswith(BACKGROUND_PAGES) and not uri.startswith("source/examples/"):
        page.meta.setdefault("search", {}).setdefault("boost", BACKGROUND_BOOST)
    return markdown


def on_page_content(html: str, **_: object) -> str:
    """GitHub requires a backslash before a pipe in a table's cell. Python-Markdown would show it in code."""
    return re.sub(r"<td\b.*?</td>", lambda cell: cell[0].replace("\\|", "|"), html)
