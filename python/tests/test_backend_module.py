"""Programs on the module that block, are interrupted, fork, exit or trap. Each runs in a process of its own."""

import json
import subprocess
import sys

import pytest

pytestmark = pytest.mark.module

PRELUDE = """
import asyncio, ctypes, gc, json, os, signal, sys, threading, time, posthouse
from posthouse._backend import library
settings = json.loads(sys.argv[1])
skill = sys.argv[2]
async def echo(call):
    return call.input
def serving(handler=echo, **options):
    agent = posthouse.BlockingAgent(**settings).open()
    agent.skill(skill, **options)(handler)
    agent.start()
    return agent
def code_of(work, *arguments):
    try:
        work(*arguments)
    except posthouse.PosthouseError as error:
        return error.code
"""


@pytest.fixture
def run(settings, skill):
    def run(script, first=""):
        line = [sys.executable, "-c", first + PRELUDE + script, json.dumps(settings("worker")), skill]
        done = subprocess.run(line, capture_output=True, text=True, timeout=170)
        assert done.returncode == 0, done.stderr
        assert "Managed.__del__" not in done.stderr
        return done

    return run


@pytest.mark.quick
def test_a_handler_that_blocks_its_loop_keeps_its_lease(run):
    done = run("""
async def block(call):
    time.sleep(4)
    return [call.attempt, agent.health.skills[skill].state]
agent = serving(block, lease=2)
print(*agent.call(skill, ""))
""")
    assert done.stdout == "1 stalled\n"


def test_a_handler_that_holds_the_gil_past_its_lease_causes_a_warning(run):
    done = run("""
async def hold(call):
    if call.attempt == 1:
        ctypes.PyDLL(None).sleep(4)
    return call.attempt
with serving(hold, lease=2) as agent:
    print(agent.call(skill, "", key="once"))
""")
    assert done.stdout == "2\n"
    assert "may run twice" in done.stderr
    assert "ProcessPoolExecutor" in done.stderr


@pytest.mark.slow
def test_requests_beyond_the_modules_memory_are_refused_and_other_agents_go_on(run):
    done = run("""
agent = serving()
async def flood():
    away = {"name": "flood", "url": "http://127.0.0.1:1", "data_dir": settings["data_dir"] + "-flood"}
    async with posthouse.Agent(**settings | away) as caller:
        request = bytes(3 << 20)
        calls = [asyncio.create_task(caller.call("acme/far", request, timeout=150)) for _ in range(750)]
        await asyncio.wait(calls[-1:])
        print(calls[0].done(), *{call.exception().code for call in calls if call.done()})
        for call in calls:
            call.cancel()
asyncio.run(flood())
print(agent.call(skill, "alive"))
""")
    assert done.stdout == "False overloaded\nalive\n"


def test_signal_handlers_that_reenter_and_raise_lose_no_call(run):
    done = run("""
agent = serving()
schema = library.compile_schema(b'{"type": "string"}')
def use():
    assert agent.health.skills[skill].state != "stopped"
    assert library.check_schema(schema, b"1") and not library.check_schema(schema, b'""')
def interrupt(*_):
    use()
    raise KeyboardInterrupt
signal.signal(signal.SIGALRM, interrupt)
results = []
caller = threading.Thread(target=lambda: results.extend(agent.call(skill, n) for n in range(200)))
caller.start()
for n in range(300):
    try:
        # Python drops an exception in a finalizer, so the timer repeats.
        signal.setitimer(signal.ITIMER_REAL, 0.00001 * (n + 1), 2)
        while True:
            use()
    except KeyboardInterrupt:
        signal.setitimer(signal.ITIMER_REAL, 0)
caller.join()
print(results == list(range(200)))
""")
    assert done.stdout == "True\n"


def test_a_finalizer_on_the_hosts_thread_gets_an_error_and_no_deadlock(run):
    done = run("""
agent = serving()
has_run = threading.Event()
def finalize(*_):
    if threading.current_thread().name == "posthouse module" and not has_run.is_set():
        for wait in lambda: agent.health, lambda: agent.call(skill, ""):
            try:
                wait()
            except RuntimeError as error:
                print(error)
        has_run.set()
gc.callbacks.append(finalize)
gc.set_threshold(1)
while not has_run.is_set():
    agent.call(skill, "")
print(agent.call(skill, "well"))
""")
    assert done.stdout.count("a finalizer cannot wait") == 2
    assert done.stdout.endswith("well\n")


def test_a_child_has_agents_only_if_it_was_forked_before_the_first(run):
    done = run("""
def in_child(work):
    if not os.fork():
        print(work(), flush=True)
        sys.exit()
    assert os.wait()[1] == 0
def call_once():
    with serving() as agent:
        return agent.call(skill, "child")
in_child(call_once)
agent = serving()
in_child(lambda: code_of(agent.call, skill, ""))
print(agent.call(skill, "parent"))
""")
    assert done.stdout.split() == ["child", "forked", "parent"]


def test_exit_handlers_can_call_and_no_turn_outlasts_them(run):
    first = "import atexit; atexit.register(lambda: (print(agent.call(skill, 'last')), begin_long_turn()))"
    script = """
from posthouse._backend.wasm.files import Files
agent = serving()
def begin_long_turn():
    is_inside = threading.Event()
    def slow_disk(*_):
        is_inside.set()
        for _ in range(300):
            time.sleep(0.001)
        print("turn", flush=True)
        return b""
    Files.answer = slow_disk
    library.begin("credential", {"credential_file": "any"})
    is_inside.wait()
"""
    assert run(script, first).stdout.split()[:2] == ["last", "turn"]


def test_a_trap_fails_its_agents_and_the_next_gets_a_new_instance(run):
    done = run("""
from posthouse._backend.wasm.instance import Instance
turn = Instance.turn
def trap(self, records):
    Instance.turn = turn
    # An input without its head breaks an invariant.
    self._call(self._turn, 0)
async def cause_trap(call):
    Instance.turn = trap
    await asyncio.Event().wait()
old = serving(cause_trap)
print(code_of(old.call, skill, ""), old.is_healthy)
new = serving()
print(code_of(old.call, skill, ""), code_of(old.connection_state), new.fingerprint == old.fingerprint)
old.close()
print(new.call(skill, "well"))
""")
    assert done.stdout.split() == ["internal", "False", "internal", "internal", "True", "well"]
    assert "a turn has 0 bytes" in done.stderr


def test_the_module_encrypts_by_itself_if_the_host_has_no_cipher(run, serving):
    serving(lambda call: call.input, name="other")
    script = """
import _ssl
from posthouse._backend.wasm.gcm import find_gcm
del _ssl.__file__
assert not find_gcm()
with posthouse.BlockingAgent(**settings) as agent:
    data = os.urandom(100_000)
    print(agent.call(skill, data) == data)
"""
    assert run(script, "import sys; sys.modules['cryptography'] = None").stdout == "True\n"


@pytest.mark.slow
@pytest.mark.parametrize(("agents", "calls"), [(1, 10_000), (100, 1)])
def test_memory_stays_flat(run, agents, calls):
    done = run(f"""
import wasmtime
memories = []
data_ptr = wasmtime.Memory.data_ptr
wasmtime.Memory.data_ptr = lambda memory, store: memories.append((memory, store)) or data_ptr(memory, store)
async def call_all(agent, numbers):
    for _ in numbers:
        await agent.call(skill, "x" * 1000)
async def work():
    for _ in range({agents}):
        async with posthouse.Agent(**settings) as agent:
            agent.skill(skill, input_schema=dict(type="string"))(echo)
            await agent.start()
            numbers = iter(range({calls}))
            await asyncio.gather(*(call_all(agent, numbers) for _ in range(16)))
for _ in range(3):
    asyncio.run(work())
    gc.collect()
    size = sum(memory.data_len(store) for memory, store in memories)
    print([size, sys.getallocatedblocks(), len(os.listdir("/proc/self/fd"))])
""")
    first, _, last = map(json.loads, done.stdout.splitlines())
    assert last[0] - first[0] <= 256 << 10, done.stdout
    assert last[1] - first[1] < 1_000, done.stdout
    assert last[2] - first[2] <= 2, done.stdout
