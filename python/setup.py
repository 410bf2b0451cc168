"""The wheel has a library for one kind of machine in it, and works with every Python from 3.11 on."""

import pathlib

from setuptools import Distribution, setup
from setuptools.command.bdist_wheel import bdist_wheel


class Binary(Distribution):
    def has_ext_modules(self) -> bool:
        return True


class AnyPython(bdist_wheel):
    def get_tag(self) -> tuple[str, str, str]:
        # ops/dev/library writes this file for a library that meets a manylinux policy.
        platform = pathlib.Path("PLATFORM")
        return "py3", "none", platform.read_text().strip() if platform.exists() else super().get_tag()[2]


setup(distclass=Binary, cmdclass={"bdist_wheel": AnyPython})
