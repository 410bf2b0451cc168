#!/usr/bin/env python3
"""Prepares what the release workflow publishes. It uploads nothing."""

import argparse
import hashlib
import json
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
VERSION = (ROOT / "VERSION").read_text().strip()
# The names of `uname -m`, and those of Node.js.
ARCHITECTURES = {"x86_64": "x64", "aarch64": "arm64"}
ADDON = "${__dirname}/../lib/posthouse.node"


def release_notes() -> str:
    section = re.search(
        rf"^## {re.escape(VERSION)}\n(.*?)(?=^## |\Z)", (ROOT / "CHANGELOG.md").read_text(), re.M | re.S
    )
    if not section or not section[1].strip():
        raise ValueError(f"CHANGELOG.md has no entries under '## {VERSION}'")
    return section[1].strip() + "\n"


def check_tag(tag: str) -> None:
    if tag != f"v{VERSION}":
        raise ValueError(f"the tag is {tag}, but the file VERSION requires v{VERSION}")
    release_notes()


def merge_files(releases: list[pathlib.Path], target: pathlib.Path) -> None:
    """Copies the files that each release's SHA256SUMS lists, and writes one list for all of them.

    The portable wheel is that of the first release."""
    digests: dict[str, str] = {}
    target.mkdir(parents=True)
    for release in releases:
        for line in (release / "SHA256SUMS").read_text().splitlines():
            digest, _, name = line.partition("  ")
            if not name or "/" in name:
                raise ValueError(f"{release}/SHA256SUMS has an invalid line: {line}")
            content = (release / name).read_bytes()
            if hashlib.sha256(content).hexdigest() != digest:
                raise ValueError(f"{release / name} does not match its checksum")
            # Each architecture builds the module, and their compilers need not give the same bytes.
            if name.endswith("-py3-none-any.whl") and name in digests:
                continue
            if digests.setdefault(name, digest) != digest:
                raise ValueError(f"{name} differs between the releases: build them from one commit")
            (target / name).write_bytes(content)
    (target / "SHA256SUMS").write_text("".join(f"{digests[name]}  {name}\n" for name in sorted(digests)))


def merge_node_packages(files: pathlib.Path, work: pathlib.Path, repository: str) -> pathlib.Path:
    """Returns a package with a folder lib/ARCH for each architecture, because npm has one tarball per version."""
    package = work / "package"
    libraries = work / "lib"
    libraries.mkdir()
    # The last package gives the shared files. That is the one for x86-64, whose module the test beds have run.
    for machine, cpu in reversed(ARCHITECTURES.items()):
        tarball = files / f"posthouse-node-{VERSION}-linux-{machine}.tgz"
        if not tarball.exists():
            raise ValueError(f"no folder has a release of {VERSION} for {machine}")
        subprocess.run(["tar", "-C", work, "-xzf", tarball], check=True)
        (package / "lib").rename(libraries / cpu)
    libraries.rename(package / "lib")

    loader = package / "dist/native.js"
    code = loader.read_text()
    if code.count(ADDON) != 1:
        raise ValueError(f"dist/native.js of the Node.js package does not load {ADDON}")
    loader.write_text(code.replace(ADDON, ADDON.replace("/lib/", "/lib/${process.arch}/")))

    manifest = json.loads((package / "package.json").read_text())
    # npm compares this field with the repository whose workflow publishes.
    manifest["repository"] = {"type": "git", "url": f"git+{repository}.git"}
    (package / "package.json").write_text(json.dumps(manifest, indent=2) + "\n")
    return package


def collect(target: pathlib.Path, releases: list[pathlib.Path], repository: str) -> None:
    if target.exists():
        raise ValueError(f"{target} already exists")
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent) as folder:
        work = pathlib.Path(folder).resolve()
        result = work / "result"
        merge_files(releases, result / "files")
        (result / "notes.md").write_text(release_notes())
        package = merge_node_packages(result / "files", work, repository)
        options = ["--sort=name", "--owner=0", "--group=0"]
        subprocess.run(["tar", "-C", work, *options, "-czf", result / "npm.tgz", package.name], check=True)
        shutil.move(result, target)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("check", help="compare a tag with VERSION and CHANGELOG.md").add_argument("tag")
    collecting = commands.add_parser("collect", help="merge the releases of both architectures")
    collecting.add_argument("--repository", required=True, help="such as https://github.com/OWNER/NAME")
    collecting.add_argument("target", type=pathlib.Path, help="a new folder for files/, notes.md and npm.tgz")
    collecting.add_argument("releases", type=pathlib.Path, nargs="+", help="folders that `make release` wrote")
    given = parser.parse_args()
    try:
        if given.command == "check":
            check_tag(given.tag)
        else:
            collect(given.target, given.releases, given.repository)
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"publication: {error}")


if __name__ == "__main__":
    main()
