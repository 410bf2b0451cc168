"""Where the originals of released versions lie: outside the project, beside its checkout."""

import os
import pathlib
import sys
import tarfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
SHARED = ROOT.parent / "shared"
NAMED = os.environ.get("POSTHOUSE_TEST_RELEASED")
FOLDER = pathlib.Path(NAMED or SHARED / "released")
SKIPPED = 77


def originals(pattern: str, only: str = "") -> list[pathlib.Path]:
    """The files to compare with. Ends the program with 77 when there is no ../shared, as for most people; with 1
    when there is one, or a folder is named, and the files are missing."""
    if not NAMED and not SHARED.exists():
        print(f"NOT RUN: {SHARED} is absent; POSTHOUSE_TEST_RELEASED names another folder with released originals")
        sys.exit(SKIPPED)
    found = sorted(path for path in FOLDER.glob(pattern) if path.name.startswith(only))
    if not found:
        sys.exit(f"{FOLDER} holds no {only}{pattern}")
    return found


def unpack(archive: pathlib.Path, folder: pathlib.Path) -> None:
    with tarfile.open(archive) as packed:
        # Debian 12 has Python 3.11.2, which knows no extraction filters.
        if hasattr(tarfile, "data_filter"):
            packed.extraction_filter = tarfile.data_filter
        packed.extractall(folder)
