"""Fills the cache of a virtual environment for arm64 from this machine, because compiling under qemu takes minutes.

cross_compile.py SITE_PACKAGES CACHE"""

import pathlib
import sys

import wasmtime
from posthouse._backend.wasm import cache, compiler

site, folder = map(pathlib.Path, sys.argv[1:])
module = (site / "posthouse/posthouse.wasm").read_bytes()
key = compiler.cache_key(module, site / "wasmtime/linux-aarch64/_libwasmtime.so")
compiled = wasmtime.Module(compiler.make_engine("aarch64-unknown-linux-gnu"), module)
cache.Cache(folder, key).write(bytes(compiled.serialize()))
