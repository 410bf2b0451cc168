"""A wheel has either the native library for one kind of machine, or the WebAssembly module for all of them.

Both kinds work with every Python from 3.11 on."""

import pathlib
import platform
import tomllib

from setuptools import Distribution, setup
from setuptools.command.bdist_wheel import bdist_wheel


class Binary(Distribution):
    def has_ext_modules(self) -> bool:
        return True


class AnyPython(bdist_wheel):
    def get_tag(self) -> tuple[str, str, str]:
        # ops/dev/library writes this file for a library that meets a manylinux policy.
        policy = pathlib.Path("PLATFORM")
        return "py3", "none", policy.read_text().strip() if policy.exists() else super().get_tag()[2]


def only_elsewhere(requirement: str) -> str:
    """Limits a requirement to the platforms on which this native wheel cannot be installed.

    uv and Poetry read the requirements of one wheel, and lock them for every platform."""
    package, _, condition = requirement.partition(";")
    elsewhere = f"sys_platform != 'linux' or platform_machine != '{platform.machine()}'"
    return f"{package}; ({elsewhere}) and ({condition})" if condition else f"{package}; {elsewhere}"


project = tomllib.loads(pathlib.Path("pyproject.toml").read_text())["project"]
runtime = project["optional-dependencies"]["wasm"]
if pathlib.Path("posthouse/posthouse.wasm").exists():
    setup(install_requires=runtime)
else:
    setup(install_requires=list(map(only_elsewhere, runtime)), distclass=Binary, cmdclass={"bdist_wheel": AnyPython})
