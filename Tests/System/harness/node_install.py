"""Installs the Node.js package into a project outside the checkout."""

import argparse
import json
import os
import pathlib
import subprocess

from harness.node import ROOT, Report


def install(report: Report, a: argparse.Namespace, home: pathlib.Path, parts: list[str]) -> None:
    build = os.environ | {"POSTHOUSE_BUILT": "1", "POSTHOUSE_BUILT_IN": str(pathlib.Path(a.bin).resolve())}
    (home / "package.json").write_text("{}")
    if "tarball" not in parts:
        (home / "node_modules").mkdir()
        built = [] if "bundled" in parts else [pathlib.Path(a.bin).resolve()]
        words = [ROOT / "ops/dev/node", "--folder", home / "node_modules/posthouse", *built]
        subprocess.run(words, env=build, check=True)
        return
    subprocess.run([ROOT / "ops/dev/node"], env=build, check=True)
    (tarball,) = (ROOT / "build/node").glob("*.tgz")
    options = ["--offline", "--ignore-scripts", "--no-audit", "--no-update-notifier", f"--cache={home}/cache"]
    subprocess.run(["npm", "install", *options, tarball], cwd=home, check=True, stdout=subprocess.DEVNULL)
    installed = list(json.loads((home / "package-lock.json").read_text())["packages"])
    report.check("npm installs the tarball offline, and nothing else", installed == ["", "node_modules/posthouse"])
    report.number(f"tarball {tarball.stat().st_size / 1e6:.1f} MB")
