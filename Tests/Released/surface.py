#!/usr/bin/env python3
"""Finds out whether something is gone that programs and scripts of a released version use.

  surface.py check BIN [COMMIT]   compare the programs in BIN and this checkout's schemas with each released surface (or
                                  one); exit status 0: all is there, 1: something is gone or a file is missing
  surface.py dump BIN COMMIT      write the surface of this checkout as COMMIT.surface.json

The surface: commands, flags, settings, HTTP routes with parameters and fields, gRPC services, messages and enums, and
the codes of errors."""

import json
import pathlib
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from archives import FOLDER, ROOT, originals

OPTION = re.compile(r"^\s+(?:-\w, )?(--[a-z-]+)", re.M)
METHODS = ("get", "post", "put", "patch", "delete")


def said(program: pathlib.Path, *words: str) -> str:
    return subprocess.run([program, *words], capture_output=True, text=True, timeout=60).stdout


def options(program: pathlib.Path, *words: str) -> list[str]:
    return sorted(set(OPTION.findall(said(program, *words, "--help"))))


def commands(posthouse: pathlib.Path) -> dict[str, list[str]]:
    """Every command with its flags."""
    listed = "".join(re.findall(r"^Commands.*:\n((?:.+\n)+)", said(posthouse, "help", "all"), re.M))
    if not listed:
        sys.exit(f"{posthouse} help all lists no commands")
    names = [re.match(r"\s+((?:[a-z-]+ ?)+)", line) for line in listed.splitlines()]
    words = [name[1].split() for name in names if name]
    with ThreadPoolExecutor(4) as pool:
        found = pool.map(lambda w: options(posthouse, *w), words)
        return {" ".join(w): flags for w, flags in zip(words, found, strict=True)}


def settings(posthouse: pathlib.Path) -> list[str]:
    shown = json.loads(said(posthouse, "config", "show", "-o", "json"))
    rows = shown if isinstance(shown, list) else shown.get("settings", shown)
    return sorted(row.get("key") or row.get("setting") or row.get("name") for row in rows)


def http(api: dict[str, Any]) -> dict[str, dict[str, list[str]]]:
    return {
        f"{method.upper()} {path}": {
            "parameters": sorted(p["name"] for p in call.get("parameters", []) if "name" in p),
            "answers": sorted(str(status) for status in call.get("responses", {}) if str(status).startswith("2")),
        }
        for path, item in api["paths"].items()
        for method, call in item.items()
        if method in METHODS
    }


def grpc(schema: pathlib.Path) -> dict[str, list[str]]:
    """Fields, values and methods by the full name of their message, enum or service."""
    import grpc_tools
    from google.protobuf import descriptor_pb2
    from grpc_tools import protoc

    found: dict[str, list[str]] = {}

    def add(prefix: str, messages: Any, enums: Any) -> None:  # noqa: ANN401 (repeated descriptors)
        for enum in enums:
            found[f"{prefix}{enum.name}"] = [f"{value.number} {value.name}" for value in enum.value]
        for message in messages:
            fields = [f"{field.number} {field.type} {field.label} {field.name}" for field in message.field]
            found[f"{prefix}{message.name}"] = fields
            add(f"{prefix}{message.name}.", message.nested_type, message.enum_type)

    include = pathlib.Path(grpc_tools.__file__).parent / "_proto"
    for path in sorted(schema.rglob("*.proto")):
        # What tests and nodes speak among themselves is nobody else's.
        if re.search("testing|cluster", str(path.relative_to(schema))):
            continue
        # A file at a time: two schemas may describe the same package.
        with tempfile.NamedTemporaryFile() as out:
            words = ["protoc", f"-I{schema}", f"-I{include}", f"--descriptor_set_out={out.name}", str(path)]
            if protoc.main(words) != 0:
                sys.exit(f"{path} does not compile")
            files = descriptor_pb2.FileDescriptorSet.FromString(out.read()).file
        for file in files:
            add(file.package + ".", file.message_type, file.enum_type)
            for service in file.service:
                found[f"{file.package}.{service.name}"] = [
                    f"{m.name} {m.input_type} {m.output_type} {m.client_streaming} {m.server_streaming}"
                    for m in service.method
                ]
    return found


def surface(programs: str) -> dict[str, Any]:
    import yaml

    folder = pathlib.Path(programs).resolve()
    api = yaml.safe_load((ROOT / "Proto/openapi/token.yaml").read_text())
    schemas = api.get("components", {}).get("schemas", {})
    return {
        "posthoused": options(folder / "posthoused"),
        "posthouse": commands(folder / "posthouse"),
        "settings": settings(folder / "posthouse"),
        "http": http(api),
        "schemas": {name: sorted(schema.get("properties", {})) for name, schema in schemas.items()},
        "grpc": grpc(ROOT / "Proto/schema"),
        "errors": sorted(row["code"] for row in json.loads((ROOT / "Proto/errors.json").read_text())),
    }


def gone(old: Any, new: Any, where: str = "") -> Iterator[str]:  # noqa: ANN401 (JSON)
    """The parts of `old` that `new` lacks; what is added is no matter."""
    if isinstance(old, dict):
        for key, value in old.items():
            if key in new:
                yield from gone(value, new[key], f"{where}{key}: ")
            else:
                yield f"{where}{key}"
    else:
        yield from (f"{where}{item}" for item in old if item not in new)


def check(programs: str, files: list[pathlib.Path]) -> int:
    new, count = surface(programs), 0
    for file in files:
        for line in gone(json.loads(file.read_text()), new):
            count += 1
            print(f"GONE or changed since {file.name.split('.')[0]}: {line}")
    print(f"{len(files)} released surface{'s' * (len(files) != 1)}, {count} things gone")
    return 1 if count else 0


def dump(programs: str, commit: str) -> int:
    file = FOLDER / f"{commit}.surface.json"
    file.write_text(json.dumps(surface(programs), indent=0, sort_keys=True) + "\n")
    print(file)
    return 0


def main() -> int:
    match sys.argv[1:]:
        case ["check", programs, *only] if len(only) < 2:
            return check(programs, originals("surface.json", *only))
        case ["dump", programs, commit]:
            return dump(programs, commit)
    print(__doc__, file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main())
