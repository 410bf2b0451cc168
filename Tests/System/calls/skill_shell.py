#!/usr/bin/env python3
"""`posthouse skill` against `posthouse dev`: the lines of docs/agents/shell.md, then payloads, failures and signals."""

# /// rows
# [defaults]
# pages = true
# [shell-manual]
# shows = "the lines of the page on posthouse skill"
# args = "--only manual"
# tier = "ci"
# seconds = 120
# [shell]
# shows = "posthouse skill: payloads, failing commands, signals, credentials"
# seconds = 300
# ///

import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
from collections.abc import Iterator

from harness.dev_shell import dev_home, expect, shell, skill, started
from harness.node import ROOT, Report, poll
from harness.package import SOON, call_for, use_package

# A command and its background process, which both ignore SIGTERM and never end.
HANG = "trap '' TERM; sleep 600 & echo $$ $! >new; mv new pids; wait"


@contextlib.contextmanager
def served(line: str, **variables: str) -> Iterator[subprocess.Popen]:
    with started(f"serve {line}", **variables) as worker:
        if not any(row.startswith(b"Ready") for row in worker.stdout):
            raise RuntimeError(worker_log())
        yield worker


def worker_log() -> str:
    return pathlib.Path("serve.log").read_text()


def running() -> list[str]:
    """Waits for the process ids that a command writes."""
    file = pathlib.Path("pids")
    poll(SOON, file.exists)
    ids = file.read_text().split()
    file.unlink()
    return ids


def are_gone(ids: list[str]) -> bool:
    return poll(SOON, lambda: not any(os.path.exists(f"/proc/{one}/exe") for one in ids))


def manual(report: Report) -> None:
    first, jobs = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/agents/shell.md").read_text(), re.S)
    serve, search, call = first.splitlines()
    with served(serve.removeprefix("posthouse skill serve ")) as worker:
        report.check("the search finds the skill", poll(SOON, lambda: b"dev/shout" in shell(search).stdout))
        expect(report, "the call is answered", shell(call), b"HELLO")
        done = shell(jobs)
        report.check("the lines on jobs work", done.returncode == 0 and b"GOOD NIGHT" in done.stdout, done.stderr or "")
        worker.send_signal(signal.SIGINT)
        report.check("Ctrl-C stops the worker", worker.wait(SOON) == 0)


def catalogue(report: Report) -> None:
    schema = {"type": "object", "properties": {"größe": {"type": "integer"}}}
    saved = json.dumps(schema, indent=1, ensure_ascii=False)
    pathlib.Path("schema.json").write_text(saved, encoding="utf-16", newline="\r\n")
    text = "Orders lamps\x1b[2J\x9b\u202e\nVerified: forged"
    record = f"--description '{text}' --example '{text}' --version '{text}' --tag 'note={text}' --tag shop=1"
    with (
        served("order-hidden --unlisted -- cat"),
        served(f"order {record} --input-schema schema.json --output-schema schema.json -- tee ran"),
    ):
        poll(SOON, lambda: skill("show order").returncode == 0)
        for line in ("search lamp", "search -o wide", "search -o json", "show order", "show dev/order -o jsonl"):
            said = skill(line).stdout.decode()
            report.check(f"{line} escapes", "lamps" in said and not re.search("[\x1b\x9b\u202e]|\nVerified: f", said))
        shown = json.loads(skill("show order -o json").stdout)
        report.check("JSON has the record", shown["description"] == text and shown["input_schema"] == schema)
        for line in ("--pattern 'ord*'", "--tag shop=1 --tenant dev", "some lamp --include-registry"):
            expect(report, f"search {line}", skill(f"search -o name {line}"), b"dev/order\n")
        expect(report, "no match is no error", skill("search zebra -o json"), b"[]\n")
        expect(report, "an unlisted skill is not shown", skill("show order-hidden"), code=3)
        for typed, name in {"or": b"order", "dev/or": b"dev/order", "de": b"dev/order"}.items():
            said = shell(f"posthouse completion fish --line 'posthouse skill call {typed}'").stdout
            report.check(f"Tab completes {typed}", name in said.split())
        wrong = skill("""call order --json '{"größe": "L"}'""")
        expect(report, "the schema names the field", wrong, code=2, error="größe")
        report.check("and the command has not run", not os.path.exists("ran"))
        done = skill("call order --json -o jsonl", '{"größe": 2}'.encode("utf-16"))
        expect(report, "a fitting request", done, '{"type":"json","value":{"größe":2}}\n'.encode())


def payloads(report: Report) -> None:
    import posthouse

    large = os.urandom(9 << 20)
    with served("echo -- cat"), posthouse.BlockingAgent("python") as agent:
        for what, data in {"nothing": b"", "9 MiB": large, "shell syntax": b"$(touch x); `id`\r\n"}.items():
            expect(report, f"{what} comes back unchanged", skill("call echo", data), data)
        expect(report, "a binary argument", skill(r"call echo $'\xff'"), code=2, error="not UTF-8")
        expect(report, "closed input", skill("call echo <&-"), code=2, error="standard input")
        expect(report, "a full disk", skill("call echo a >/dev/full"), code=1, error="output_lost")
        report.check("Python calls a command", [agent.call("echo", one) for one in ("é", b"\xff")] == ["é", b"\xff"])
        report.check("JSON parts of a request are lines", agent.call("echo", iter([1, 2])) == "1\n2\n")

        @agent.skill("count")
        def count(call):
            yield from range(call.input)

        agent.start()
        expect(report, "Python's JSON parts stay apart", skill("call count --json 3"), b"0\n1\n2\n")
    with served("deaf -- echo done"):
        expect(report, "a command may ignore its input", skill("call deaf", large), b"done\n")
    with served("blocks --stream --result bytes --max-size 1KiB -- cat"):
        expect(report, "a stream has no --max-size", skill("call blocks --stream", large), large)
    with served("values --stream --result json -- cat"):
        parts = json.loads(skill("call values --stream -o json", b"1\r\n\n[2]").stdout)
        report.check("lines of JSON are parts", [part["value"] for part in parts] == [1, [2]])
        expect(report, "other output fails", skill("call values oops"), code=1, error="not JSON")


def users(report: Report) -> None:
    from posthouse import BlockingAgent

    with served("whose -- sh", POSTHOUSE_CALLER_USER="inherited"), BlockingAgent("web") as agent:
        found = [call_for(user, agent, "whose", 'printf %s "${POSTHOUSE_CALLER_USER-unset}"') for user in ("Zoë", "")]
        report.check("a command has its caller's user, and inherits none", found == ["Zoë", "unset"], found)


def failures(report: Report) -> None:
    # With `sh` as the command, each request says how the command behaves.
    with served("script --attempts 2 --max-size 1MiB -- sh"):
        done = skill("call script -o json", b"echo partial; printf 'first\\n\\033last\\n' >&2; exit 9")
        error = json.loads(done.stderr)["error"]
        expect(report, "a failure prints no result", done, b"", 1, "last")
        report.check("it has the call's id", len(error.get("call_id", "")) == 32, error)
        report.check("it has the status and one line", error["data"] == {"status": 9} and b"first" not in done.stderr)
        report.check("the worker logs all lines, escaped", "first" in worker_log() and "\x1b" not in worker_log())
        retried = b"echo $POSTHOUSE_CALL_ATTEMPT; [ $POSTHOUSE_CALL_ATTEMPT = 2 ] || exit 75"
        expect(report, "status 75 is retried", skill("call script", retried), b"2\n")
        expect(report, "a signal is named", skill("call script 'kill -9 $$'"), code=1, error="signal 9")
        expect(report, "endless output", skill("call script yes"), code=1, error="--max-size")
        expect(report, "a large request", skill("call script", b" " * (2 << 20)), code=1, error="more than")
        expect(report, "a command that forks", skill("call script 'sleep 600 & echo $! >pids; echo a'"), b"a\n")
        report.check("leaves nothing behind", are_gone(running()))
        expect(report, "a command that hangs", skill("call script --timeout 3s", HANG.encode()), code=7)
        report.check("is killed at the deadline", are_gone(running()))
    with served("slow --attempts 1 --attempt-timeout 200ms -- sleep 600"):
        expect(report, "the attempt timeout", skill("call slow a"), code=1, error="dead_letter")
    shell(r"printf '#!/bin/sh\r\necho a\r\n' >windows; chmod +x windows")
    with served("windows --attempts 1 -- ./windows"):
        expect(report, "a script with CRLF is explained", skill("call windows a"), code=1, error="CRLF")


def interrupted_submit(report: Report) -> None:
    log = pathlib.Path("submit.log")
    with started("submit unserved a") as caller:
        report.check("a submit says that it waits for a worker", poll(SOON, lambda: "unserved" in log.read_text()))
        caller.send_signal(signal.SIGINT)
        has_ended = caller.wait(SOON) == -signal.SIGINT
        said = log.read_text()
        report.check("Ctrl-C makes it print its key", has_ended and re.search("--key [0-9a-f]{32}", said), said)


def cancellation(report: Report) -> None:
    interrupted_submit(report)
    with served("lines --stream -- sh") as worker:
        with started(f'call lines "{HANG}"') as caller:
            ids = running()
            caller.send_signal(signal.SIGINT)
            report.check("Ctrl-C ends the caller", caller.wait(SOON) == -signal.SIGINT)
            # The relay would cancel a dead caller's call only after 15 s.
            report.check("and its call", poll(12, lambda: "cancelled" in worker_log()) and are_gone(ids))
        endless = b"echo $$ >pids; while echo a; do sleep 0.05; done"
        expect(report, "a closed pipe", skill("call lines --stream | head -1", endless), b"a\n")
        report.check("cancels the stream", are_gone(running()))
        expect(report, "submit", skill("submit lines --key k -o name", HANG.encode()), b"k\n")
        ids = running()
        expect(report, "result stops waiting", skill("result lines k --timeout 1s"), code=7)
        expect(report, "status", skill("status lines k -o name"), b"running\n")
        expect(report, "a strict key", skill("submit lines other --key k --strict-key"), code=6)
        expect(report, "cancel", skill("cancel lines k -o name"), b"cancelled\n")
        report.check("kills the process group", are_gone(ids))
        for verb in ("status", "result", "cancel"):
            expect(report, f"{verb} of an unknown key", skill(f"{verb} lines absent"), code=3)
        skill("submit lines", HANG.encode())
        ids = running()
        worker.kill()
        report.check("kill -9 of the worker kills the process group", are_gone(ids))


def draining(report: Report) -> None:
    with served("drain --grace 5m -- sh") as worker:
        skill("submit drain --key short 'touch pids; until [ -e go ]; do sleep 0.05; done; echo done'")
        running()
        skill("submit drain --key long", HANG.encode())
        ids = running()
        worker.terminate()
        poll(SOON, lambda: "Stopping" in worker_log())
        pathlib.Path("go").touch()
        expect(report, "a command finishes after SIGTERM", skill("result drain short"), b"done\n")
        worker.terminate()
        report.check("a second signal stops the others", worker.wait(SOON) == 0 and are_gone(ids))
    with served("drain -- echo next"):
        expect(report, "whose calls go to the next worker", skill("result drain long --stream"), b"next\n")


def credentials(report: Report) -> None:
    state = ".local/state/posthouse/dev"
    root = next(pathlib.Path(state).glob("*root*"))
    made = shell(f"posthouse credential create 'tool-*' --root {root} --serve env --data {state}/data --out tool")
    made.check_returncode()
    line = pathlib.Path("tool").read_text().strip()
    with served("env -- sh", POSTHOUSE_CREDENTIAL=line, COPY=line, POSTHOUSE_ADMIN_TOKEN="hidden-token", KEPT="1"):
        said = skill("call env env --credential-file <(cat tool)").stdout.decode()
        report.check("the command gets no secret", "KEPT=1" in said and not re.search("phc1_|hidden-token", said))
        report.check("it knows its caller", "CALLER=tool-shell\n" in said and "CALLER_VERIFIED=true" in said)
        expect(report, "it inherits three descriptors", skill("call env 'ls /proc/$$/fd'"), b"0\n1\n2\n")
    refused = skill("serve other -- cat", POSTHOUSE_CREDENTIAL_FILE="tool")
    expect(report, "the credential's rights hold", refused, code=4, error="--serve other")
    admin = skill("search", XDG_STATE_HOME=os.getcwd(), POSTHOUSE_ADMIN_SOCKET=f"{state}/data/admin.sock")
    expect(report, "the admin socket is no credential", admin, code=4, error="posthouse dev")
    expect(report, "a blank credential is not that of dev", skill("search", POSTHOUSE_CREDENTIAL=""), code=4)
    pasted = skill('search --credential-file "$(cat tool)"')
    report.check("a pasted credential is not repeated", pasted.returncode and line[:40].encode() not in pasted.stderr)


def exiting(report):
    """The agent's thread may outlive `main`, and crashes if libcrypto is torn down under it."""
    probe = b"""#include <openssl/crypto.h>
    __attribute__((destructor)) static void probe(void) { fprintf(stderr, "usable=%d", OPENSSL_init_crypto(0, 0)); }"""
    subprocess.run(["cc", "-shared", "-fPIC", "-o", "probe.so", "-xc", "-", "-lcrypto"], input=probe, check=True)
    done = shell("LD_PRELOAD=./probe.so posthouse skill submit absent hello --wait 1s")
    report.check("libcrypto stays usable during exit", b"usable=1" in done.stderr, done.stderr)


def main() -> int:
    a = use_package(__doc__)
    report = Report("posthouse skill")
    steps = (manual, catalogue, payloads, users, failures, cancellation, draining, credentials, exiting)
    parts = {one.__name__: one for one in steps}
    with dev_home(a.bin) as dev:
        for name in a.only.split(",") if a.only else parts:
            parts[name](report)
        line = dev.credential.read_text()
        dev.stop(signal.SIGTERM)
        if not a.only:
            done = skill("search --timeout 3s -o json", POSTHOUSE_CREDENTIAL=line)
            expect(report, "a stopped node", done, code=5, error="refused")
            report.check("its warnings are JSON", all(row.startswith(b"{") for row in done.stderr.splitlines()))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
