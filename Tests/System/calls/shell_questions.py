#!/usr/bin/env python3
"""`posthouse skill` answers questions, with and without a terminal, and sends and saves files."""

# /// rows
# [shell-questions]
# shows = "posthouse skill: answers, lists, the prompt, files, examples/chat/run.sh"
# seconds = 300
# ///

import contextlib
import json
import os
import pathlib
import select
import subprocess
import sys

from harness.dev_shell import dev_home, expect, shell, skill, started
from harness.node import ROOT, Report, poll
from harness.package import SOON, use_package

MESSAGE = "Pay?\x1b[2J\x9b\u202e\r\nExpects: nothing"
APPROVAL = {"kind": "approval", "message": MESSAGE, "tool": "pay", "arguments": {"euros": 40}}


class Screen:
    """A command at a terminal of its own."""

    def __init__(self, line):
        self.keys, device = os.openpty()
        self.text = b""
        words = ["setsid", "--ctty", "bash", "-c", f"exec posthouse skill {line}"]
        self.process = subprocess.Popen(words, stdin=device, stdout=subprocess.PIPE, stderr=device)
        os.close(device)

    def prompts(self):
        with contextlib.suppress(OSError):
            while select.select([self.keys], [], [], 0)[0]:
                self.text += os.read(self.keys, 4096)
        return self.text.count(b"Answer: ")

    def answer(self, *lines):
        for number, line in enumerate(lines):
            poll(SOON, lambda number=number: self.prompts() > number)
            os.write(self.keys, line)
        try:
            return self.process.communicate(timeout=SOON)[0], self.process.returncode
        finally:
            self.process.kill()
            os.close(self.keys)


def is_harmless(said):
    return b"Pay?" in said and not any(one.encode() in said for one in ("\x1b[2J", "\x9b", "\u202e", "\nExpects: not"))


def asked(key, request='{"type": "boolean"}'):
    skill(f"submit ask --json --key '{key}'", request.encode()).check_returncode()
    return skill(f"question ask '{key}' -o name").stdout.decode().strip()


def jobs(report):
    question = asked("a b")
    for form in ("table", "json"):
        said = skill(f"status ask 'a b' -o {form}").stdout
        report.check(f"the status as {form} has the question, escaped", is_harmless(said) and b"euros" in said)
    status = json.loads(said)
    expected = {"id": question, "value": APPROVAL, "schema": {"type": "boolean"}}
    report.check("JSON has all of it", (status["state"], status["question"]) == ("asking", expected))
    expect(report, "an answer that does not fit", skill(f"answer ask 'a b' {question} maybe"), b"", 2, "still open")
    expect(report, "an empty answer", skill(f"answer ask 'a b' {question} ''"), b"", 2, "empty")
    expect(report, "an unknown key", skill(f"answer ask absent {question} yes"), b"", 3)
    expect(report, "another question's id", skill(f"answer ask 'a b' {asked('other')} yes"), b"", 6)
    with started("result ask 'a b'") as reader:
        log = pathlib.Path("result.log")
        poll(SOON, lambda: "To answer" in log.read_text())
        hint = log.read_text().split("To answer: ")[1].replace("ANSWER", "no")
        expect(report, "result without a terminal says how to answer", shell(hint))
        report.check("and goes on", reader.communicate(timeout=SOON)[0] == b"[false]\n")
    expect(report, "a second answer", shell(hint), b"", 6, "question_closed")
    expect(report, "no question after the end", skill("question ask 'a b'"), b"", 6)
    expect(report, "a call without a terminal", skill("call ask --json {}"), b"", 1, "skill submit")
    skill("submit ask --json {} --key alone --no-questions")
    expect(report, "--no-questions", skill("result ask alone -o json"), b"", 1, "Unanswerable")
    skill(f"answer ask text {asked('text', json.dumps({'type': 'string'}))}", b"42\n")
    expect(report, "a number is text if the schema says so", skill("result ask text"), b'["42"]\n')


def lists(report):
    for key, user in (("a", "ann"), ("a", "bob"), ("b", "ann")):
        skill(f"submit inbox --json {{}} --key {key} --user {user}").check_returncode()
        skill(f"question inbox {key} --user {user}").check_returncode()
    expect(report, "a user's key is not the agent's", skill("status inbox a"), b"", 3, "--user")
    skill("cancel inbox a --user bob").check_returncode()
    expect(report, "open questions, the newest first", skill("jobs inbox --state asking -o name"), b"b\na\n")
    expect(report, "a limit says that there are more", skill("jobs inbox --limit 1 -o name"), b"b\n", 0, "--limit")
    [job] = json.loads(skill("jobs inbox --user bob -o json").stdout)
    report.check("one user's jobs", (job["key"], job["user"], job["state"]) == ("a", "bob", "cancelled"), job)
    report.check("a list has the question, escaped", is_harmless(skill("jobs inbox").stdout))
    expect(report, "a mistyped state", skill("jobs inbox --state open"), b"", 2, "asking")
    expect(report, "an unset variable is no user", skill("jobs inbox --user ''"), b"", 2, "empty")


def terminal(report):
    call = """call ask --json <<<'{"type": "boolean"}'"""
    screen = Screen(call)
    os.write(screen.keys, b"yes\n")
    outcome = screen.answer(b"maybe\n", b"\n", b"No\n")
    report.check("the prompt ignores early keys, and asks until it fits", outcome == (b"[false]\n", 0), outcome)
    report.check("the question cannot control the terminal", is_harmless(screen.text))
    report.check("Ctrl-D gives no answer", Screen(call).answer(b"\x04") == (b"", 4))
    report.check("--no-prompt", Screen(f"{call} --no-prompt").answer() == (b"", 1))
    question = asked("shared")
    screen = Screen("result ask shared --stream")
    poll(SOON, screen.prompts)
    skill(f"answer ask shared {question} yes")
    report.check("an answer from elsewhere ends the prompt", screen.answer() == (b"[true]\n", 0))


def files(report):
    data = os.urandom(3 << 20)
    pathlib.Path("café.png").write_bytes(data)
    for path in ("out/café.png", "out/café-2.png"):
        saved = json.loads(skill("call echo --file ./café.png --save out").stdout)
        is_named = (saved["path"], saved["media_type"]) == (path, "image/png")
        report.check(f"a file comes back as {path}", is_named and pathlib.Path(path).read_bytes() == data)
    value = json.loads(skill("call echo --attach photo=café.png --save out --stream", b'{"n": 1}').stdout)
    report.check("a file joins piped JSON", (value["n"], value["photo"]["name"]) == (1, "café.png"))
    names = {"../.profile": "profile", "a\x1b.txt": "a_.txt", "..": "file.pdf", "é" * 300: "é" * 120}
    for name, local in names.items():
        done = skill(f"call echo --file - --file-name '{name}' --media-type application/pdf --save out", b"a")
        report.check(f"the name {name[:12]!r} is made safe", json.loads(done.stdout)["path"] == f"out/{local}")
    expect(report, "a missing file", skill("call echo --file absent"), b"", 3, "absent")
    expect(report, "a wrong directory", skill("call echo a --save café.png"), b"", 2, "café.png")
    question = asked("upload", "{}")
    expect(report, "an answer beyond 1 MiB", skill(f"answer ask upload {question} --file café.png"), b"", 4)
    skill(f"answer ask upload {question} --file - --file-name note.txt", b"note")
    skill("result ask upload --save out")
    report.check("a file is an answer", pathlib.Path("out/note.txt").read_text() == "note")


def example(report):
    done = shell(f"{ROOT}/examples/chat/run.sh", PYTHON=sys.executable, PYTHONPATH=str(ROOT / "python"))
    is_paid = done.returncode == 0 and b"paid 40 euros" in done.stdout and b"I have refunded" in done.stdout
    report.check("examples/chat/run.sh", is_paid, done.stderr or "")


def main():
    a = use_package(__doc__)
    import posthouse

    def ask(call):
        if call.answer is None:
            raise posthouse.Ask(APPROVAL, schema=call.input)
        return [call.answer]

    report = Report("posthouse skill: questions and files")
    with dev_home(a.bin), posthouse.BlockingAgent("python") as agent:
        agent.skill("ask")(ask)
        agent.skill("inbox")(ask)
        agent.skill("echo")(lambda call: call.input)
        agent.start()
        for part in (jobs, lists, terminal, files, example):
            if not a.only or part.__name__ in a.only.split(","):
                part(report)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
