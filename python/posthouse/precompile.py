"""``python -m posthouse.precompile`` fills the cache of the WebAssembly module, as in the build of an image."""

from __future__ import annotations

import argparse

from ._backend import library
from ._backend.wasm.backend import ModuleBackend
from .errors import PosthouseError

__all__: list[str] = []


def _main() -> None:
    argparse.ArgumentParser("python -m posthouse.precompile", description=__doc__).parse_args()
    try:
        backend = library.loaded()
    except (PosthouseError, ValueError) as error:
        raise SystemExit(str(error)) from None
    if not isinstance(backend, ModuleBackend):
        print("the native library requires no cache")
    elif backend.is_cached:
        print("the compiled module is cached")
    else:
        raise SystemExit("the compiled module is not cached")


if __name__ == "__main__":
    _main()
