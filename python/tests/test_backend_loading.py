"""The choice of a back end, and the cache of the compiled module. A tiny module keeps the compilations short."""

import logging
import os
import signal
import subprocess
import sys

import pytest
import wasmtime
from harness.package import SOON
from posthouse._backend.wasm import cache, compiler

# Its output has no records and no timer.
IDLE_MODULE = r"""(module
  (memory (export "memory") 8)
  (data (i32.const 10) "\f0\7f")
  (func (export "version") (result i32) i32.const VERSION)
  (func (export "input") (param i32) (result i32) i32.const 16)
  (func (export "turn") (param i32) (result i32) i32.const 0))"""
LOAD = """
from posthouse._backend import library
try:
    print(library.loaded().name)
except Exception as error:
    print(type(error).__name__, error)
"""
NOBODY = 65534


def write_module(path, version=1):
    path.write_bytes(wasmtime.wat2wasm(IDLE_MODULE.replace("VERSION", str(version))))


@pytest.fixture
def module(tmp_path):
    write_module(tmp_path / "idle.wasm")
    return tmp_path / "idle.wasm"


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "cache"


@pytest.fixture
def start(module, folder):
    """`start(script, **variables)` starts Python with these `POSTHOUSE_` variables, by default on the tiny module."""
    children = []

    def start(script=LOAD, **variables):
        chosen = {"BACKEND": "wasm", "AGENT_MODULE": module, "CACHE_DIR": folder} | variables
        environment = os.environ | {f"POSTHOUSE_{name}": str(value) for name, value in chosen.items()}
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        children.append(subprocess.Popen([sys.executable, "-uc", script], env=environment, text=True, **pipes))
        return children[-1]

    yield start
    for child in children:
        child.kill()
        child.wait()


def output(child):
    return child.communicate(timeout=3 * SOON)[0]


@pytest.fixture
def compiles(module, folder, caplog):
    """`compiles()` loads the module, and tells whether it had to be compiled."""

    def compiles(named=folder):
        caplog.clear()
        with caplog.at_level(logging.WARNING, "posthouse"):
            compiler.load(str(module), str(named))
        return "compiling the WebAssembly module" in caplog.text

    return compiles


@pytest.mark.parametrize(
    ("variables", "words"),
    [
        ({"BACKEND": "auto"}, "native\n"),
        ({"BACKEND": "", "AGENT_LIBRARY": ""}, "wasm\n"),
        ({"BACKEND": "auto", "AGENT_LIBRARY": __file__}, "agents use the WebAssembly module"),
        ({"BACKEND": "native", "AGENT_LIBRARY": __file__}, "BackendError runtime error: cannot load the agent library"),
        ({"BACKEND": "native", "AGENT_LIBRARY": ""}, "the agent library is missing"),
        ({"BACKEND": "fast"}, "ValueError POSTHOUSE_BACKEND must be auto, native or wasm, not 'fast'"),
        ({"AGENT_MODULE": ""}, "the WebAssembly module is missing (install the py3-none-any wheel"),
        ({"AGENT_MODULE": "none.wasm"}, "cannot read the WebAssembly module none.wasm: No such file"),
        ({"AGENT_MODULE": __file__}, "is damaged: it is not WebAssembly"),
    ],
)
def test_the_variables_choose_the_back_end(programs, start, variables, words):
    assert words in output(start(**variables))


@pytest.mark.parametrize(
    ("restriction", "remedy"),
    [
        ("import sys; sys.modules['wasmtime'] = None", "pip install 'posthouse[wasm]'"),
        ("import resource; resource.setrlimit(resource.RLIMIT_AS, (2 << 30, 2 << 30))", "raise `ulimit -v`"),
        # This is PR_SET_MDWE, which systemd uses.
        ("import ctypes; assert not ctypes.CDLL(None).prctl(65, 1, 0, 0, 0), 'old kernel'", "allow executable memory"),
    ],
    ids=["wasmtime", "address space", "executable memory"],
)
@pytest.mark.parametrize("is_cached", [False, True])
def test_a_process_that_cannot_run_the_module_hears_the_remedy(start, compiles, restriction, remedy, is_cached):
    assert not is_cached or compiles()
    said = output(start(restriction + LOAD))
    if "old kernel" in said:
        pytest.skip("Linux forbids executable memory only from version 6.3 on")
    assert said.startswith("BackendError")
    assert remedy in said


def test_a_cut_module_and_one_of_another_version_are_refused(start, module):
    write_module(module, version=2)
    assert "does not fit this package: its interface has version 2" in output(start())
    module.write_bytes(module.read_bytes()[:-3])
    assert f"{module} is damaged" in output(start())


def test_a_failed_load_is_tried_again(start, module):
    later = module.with_name("later.wasm")
    said = output(start(f"{LOAD}import os; os.rename('{module}', '{later}'){LOAD}", AGENT_MODULE=later))
    assert said.startswith("BackendError")
    assert said.endswith("\nwasm\n")


def test_an_agent_loads_nothing_before_it_opens(start):
    script = "import posthouse, sys; posthouse.Agent('a').health; print([n for n in sys.modules if 'wasm' in n])"
    assert output(start(script)) == "[]\n"


def flip_a_bit(entry):
    data = bytearray(entry.read_bytes())
    data[len(data) // 2] ^= 1
    entry.write_bytes(data)


def give_away(entry):
    if os.geteuid():
        pytest.skip("only root can give a file to another user")
    os.chown(entry, NOBODY, NOBODY)


SPOILERS = {
    "flipped": flip_a_bit,
    "empty": lambda entry: entry.write_bytes(b""),
    "writable": lambda entry: entry.chmod(0o664),
    "writable folder": lambda entry: entry.parent.chmod(0o777),
    "other owner": give_away,
    "link": lambda entry: entry.symlink_to(entry.rename(entry.with_name("target"))),
    "pipe": lambda entry: (entry.unlink(), os.mkfifo(entry)),
}


@pytest.mark.parametrize("how", SPOILERS)
def test_an_entry_that_is_damaged_or_open_to_others_is_replaced(compiles, folder, how):
    assert [compiles(), compiles()] == [True, False]
    SPOILERS[how](*folder.glob("*.compiled"))
    assert [compiles(), compiles()] == [True, False]


def test_code_that_wasmtime_refuses_is_replaced(compiles, module, folder):
    config = compiler.make_config()
    config.consume_fuel = True
    foreign = wasmtime.Module(wasmtime.Engine(config), module.read_bytes()).serialize()
    cache.Cache(str(folder), compiler.cache_key(module.read_bytes())).write(bytes(foreign))
    assert [compiles(), compiles()] == [True, False]


def test_only_old_entries_and_drafts_are_pruned(compiles, folder):
    folder.mkdir(0o755)
    names = ["notes", "posthouse-old.draft", *(f"posthouse-{number}.compiled" for number in range(5))]
    for age, name in enumerate(names):
        (folder / name).touch()
        os.utime(folder / name, (age, age))
    assert compiles()
    assert [name for name in names if (folder / name).exists()] == ["notes", *names[1 - cache.MOST_ENTRIES :]]


def test_a_home_that_cannot_be_written_costs_at_most_the_cache(compiles, module, tmp_path, monkeypatch, caplog):
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    monkeypatch.setenv("HOME", str(module))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    assert [compiles(""), compiles("")] == [True, False]
    monkeypatch.setenv("TMPDIR", str(module))
    assert compiles("")
    assert "set POSTHOUSE_CACHE_DIR" in caplog.text


def test_precompile_fills_a_cache_that_works_read_only(start, module, folder):
    precompile = "import runpy; runpy.run_module('posthouse.precompile', run_name='__main__')"
    assert start(precompile, CACHE_DIR=module).wait(3 * SOON) == 1
    assert start(precompile).wait(3 * SOON) == 0
    folder.chmod(0o555)
    assert output(start()) == "wasm\n"


def test_processes_that_start_together_compile_once(start):
    said = [output(child) for child in [start() for _ in range(3)]]
    assert all(one.endswith("wasm\n") for one in said)
    assert "".join(said).count("compiling") == 1


def test_the_loop_runs_and_ctrl_c_works_while_the_module_is_not_ready(start, folder):
    script = """
import asyncio, signal, posthouse
signal.signal(signal.SIGINT, signal.default_int_handler)
async def main():
    asyncio.get_running_loop().call_later(0.2, print, "the loop runs")
    await posthouse.Agent("waiter").open()
asyncio.run(main())
"""
    with cache.Cache(str(folder), "other").exclusively():
        child = start(script)
        assert child.stdout.readline() == "the loop runs\n"
        child.send_signal(signal.SIGINT)
        assert output(child).endswith("KeyboardInterrupt\n")
