#!/usr/bin/env python3
"""Prints a release's third-party components. It fails if licences.toml lacks the licence of a bundled component.

usage: ops/package/components.py SERVER_NOTICE LIBRARY_NOTICE MODULE_NOTICE IMAGE_LISTS

IMAGE_LISTS is the folder with the lists that ops/package/image has written for both images."""

import pathlib
import re
import sys
import tomllib

TABLE = pathlib.Path(__file__).with_name("licences.toml")
INTRODUCTION = """\
Third-party components of this release

Except for swift and the packages from PyPI, names and versions are those of Debian's source packages.
https://snapshot.debian.org/package/NAME/ has each source with its copyright file. The licence below is that of a
component's main code. The copyright files of the C libraries and of etcd are also in the packages, beside the file
NOTICE.
"""


def bundled(notice: pathlib.Path) -> set[tuple[str, str]]:
    """Returns the names and versions in a NOTICE, whose lines are `FILE NAME=VERSION` or `FILE unknown`."""
    text = notice.read_text()
    if unknown := re.findall(r"^(\S+) unknown$", text, re.M):
        sys.exit(f"components: the origin of {', '.join(unknown)} is unknown")
    return set(re.findall(r"^\S+ (\S+)=(\S+)$", text, re.M))


def section(title: str, components: set[tuple[str, str]]) -> str:
    licences = {name: licence for licence, names in tomllib.loads(TABLE.read_text()).items() for name in names}
    if missing := sorted({name for name, _ in components} - licences.keys()):
        sys.exit(f"components: add the licence of {', '.join(missing)} to {TABLE}")
    return f"{title}\n\n" + "".join(
        f"  {name:48} {version:32} {licences[name]}\n" for name, version in sorted(components)
    )


def main() -> None:
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    server_notice, library_notice, module_notice, image_lists = map(pathlib.Path, sys.argv[1:])
    server = bundled(server_notice)
    # The agent library has Swift's runtime linked in.
    library = bundled(library_notice) | {one for one in server if one[0] == "swift"}
    print(INTRODUCTION)
    print(section("The server: the tarball, the wheel posthouse-server, the Debian package and the image", server))
    print(section("The agent library: the manylinux wheel, the Node.js package and the gateway image", library))
    print(section("The WebAssembly module: the py3-none-any wheel and the Node.js package", bundled(module_notice)))
    for title, kind in (("image", "image"), ("gateway image", "gateway-image")):
        print(f"The {title}'s Debian base, whose licences are in its files /usr/share/doc/*/copyright\n")
        for line in (image_lists / f"{kind}-packages.txt").read_text().split():
            name, _, version = line.partition("=")
            print(f"  {name:48} {version}")
        print()
    print("The gateway image's packages from PyPI, whose licences are below its folder /opt/posthouse\n")
    print((image_lists / "gateway-image-wheels.txt").read_text(), end="")


if __name__ == "__main__":
    main()
