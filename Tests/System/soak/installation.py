"""Installs a release's artifacts in a folder, as a user does."""

import pathlib
import subprocess
import sys

from harness.artifacts import artifact_in
from harness.node import ROOT


def run(*words: str | pathlib.Path) -> None:
    subprocess.run(words, check=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)


def install(release: pathlib.Path, folder: pathlib.Path) -> None:
    """Fills the subfolders server, node, native and portable. The wheels' dependencies come from the registry."""
    archives = {"server": artifact_in(release, "tarball"), "node/posthouse": artifact_in(release, "node")}
    wheels = {
        "native": f"{artifact_in(release, 'wheel')}[gateway]",
        "portable": str(artifact_in(release, "portable-wheel")),
    }
    for name, archive in archives.items():
        print(f"soak: unpacking {archive.name}", flush=True)
        (folder / name).mkdir(parents=True)
        run("tar", "-xf", archive, "-C", folder / name, "--strip-components=1")
    for name, wheel in wheels.items():
        print(f"soak: installing {pathlib.Path(wheel).name}", flush=True)
        run(sys.executable, "-m", "venv", "--without-pip", folder / name)
        pip = [sys.executable, "-m", "pip", "--python", f"{folder}/{name}/bin/python", "--disable-pip-version-check"]
        run(*pip, "install", "--no-compile", "--constraint", ROOT / "ops/dev/requirements/gateway.txt", wheel)
    print("soak: compiling the WebAssembly module", flush=True)
    run(
        "env", "-i", f"POSTHOUSE_CACHE_DIR={folder}/cache", folder / "portable/bin/python", "-m", "posthouse.precompile"
    )
