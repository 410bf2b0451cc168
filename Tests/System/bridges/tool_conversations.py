#!/usr/bin/env python3
"""Questions, sessions and files at `posthouse-mcp` and `posthouse-mcp-worker`, with both versions of the MCP SDK."""

# /// rows
# [tool-conversations]
# shows = "elicitation, sessions and files in both MCP commands"
# seconds = 900
# ///

import concurrent.futures
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile

from harness.assistant import KIT, START, Assistant, Program, python_with, server_command, tool_worker
from harness.cluster_node import ClusterNode
from harness.credentials import Root
from harness.node import poll
from harness.package import SOON, raised, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from posthouse import Ask, BlockingAgent, Call, File  # noqa: E402
from posthouse.integrations._toolkit.tool_calls import make_tools  # noqa: E402

APPROVAL = {"kind": "approval", "message": "Pay?", "tool": "pay", "arguments": {"euros": 7}}
BOOLEAN = {"type": "boolean"}
NUMBERS = {"type": "array", "items": {"type": "integer"}}
YES = {"action": "accept", "content": {"answer": True}}


class Stage:
    def __init__(self, case):
        self.case = case
        self.folder = pathlib.Path(case.enter_context(tempfile.TemporaryDirectory()))
        self.credential = case.relay.credential(case.name, f"{case.name}-*")
        self.user = {"CREDENTIAL": case.relay.credential(f"{case.name}-user")}
        self.prefix = f"acme__{case.name}-"
        self.ask = f"{self.prefix}ask"
        self.starts = 0

    def agent(self):
        return self.case.enter_context(BlockingAgent(credential=self.credential))

    def asker(self):
        """Serves a skill that asks once for each schema in its request, and returns the answers."""
        agent = self.agent()

        @agent.skill(f"{self.case.name}-ask")
        def ask(call):
            self.starts += call.state is None
            answers = [] if call.state is None else [*call.state, call.answer]
            if len(answers) < len(call.input):
                raise Ask(APPROVAL, call.input[len(answers)], state=answers)
            return answers

        agent.start()
        return agent

    def command(self, *options, sdk="mcp-2"):
        return server_command("--skill", f"{self.case.name}-*", *options, sdk=sdk)

    def assistant(self, *options, server="mcp-2", has_forms=True, **more):
        return Assistant(self.case, self.command(*options, sdk=server), self.user, has_forms=has_forms, **more)

    def worker(self, *words):
        return tool_worker(self.case, {"CREDENTIAL": self.credential}, self.case.name, *words).serving()

    def sdk_workers(self):
        server = ["-P", KIT / "asking_mcp_server.py", self.folder / "runs"]
        return [self.worker("--", python_with(sdk), *server) for sdk in ("mcp-1", "mcp-2")]

    def runs(self, name):
        return [int(pid) for one, pid in map(str.split, (self.folder / "runs").read_text().splitlines()) if one == name]


def forms(case):
    stage = Stage(case)
    stage.asker()
    for server, sdk in (("mcp-1", "mcp-1"), ("mcp-2", "mcp-1"), ("mcp-2", "mcp-2")):
        one = stage.assistant(server=server, sdk=sdk)
        for what, schemas, replies, words in [
            ("two questions", [BOOLEAN, NUMBERS], [{"answer": True}, {"answer": "[1]"}], "[true, [1]]"),
            ("a declined approval", [BOOLEAN], ["decline"], "[false]"),
            ("a dismissed one", [BOOLEAN], ["cancel"], "has dismissed"),
            ("another declined question", [NUMBERS], ["decline"], "has declined"),
            ("an empty form approves nothing", [BOOLEAN], [{}] * 3, "were not accepted"),
            ("a misfit is asked again", [NUMBERS], [{"answer": "one"}, {"answer": "[2]"}], "[[2]]"),
        ]:
            one.will_reply(*replies)
            stage.starts = 0
            text = one.text(stage.ask, input=schemas)
            case.check(f"{sdk} at {server}: {what}", words in text and stage.starts == 1, (text, one.log()[-999:]))
        message = one.forms()[-1]["message"]
        case.check("with the reason and the arguments", "not accepted" in message and '"euros": 7' in message, message)
    text = stage.assistant(has_forms=False).text(stage.ask, input=[BOOLEAN])
    case.check("a client without forms fails the question", "call_failed" in text, text)


def restarts(case):
    stage = Stage(case)
    node = case.enter_context(ClusterNode(ARGUMENTS.bin, "n1"))
    subprocess.check_output([f"{ARGUMENTS.bin}/posthouse", "tenant", "create", "acme", "--admin-socket", node.admin])
    root = Root(ARGUMENTS.bin, node.home, node.admin, node.url)
    stage.credential = root.create("worker", "--serve", "restarts-*")
    stage.user = {"CREDENTIAL": root.create("user")}
    worker = stage.asker()
    first = stage.assistant()
    asked = first.ask("round", stage.ask, {"input": [BOOLEAN]}, {})
    first.kill()
    one = stage.assistant("--wait", "3", sdk="mcp-1")
    handle = one.call(stage.ask, input=[BOOLEAN])["structuredContent"]["handle"]
    one.will_reply({"after": str(stage.folder / "go")}, {"answer": True})
    shown = len(one.forms())
    pool = case.enter_context(concurrent.futures.ThreadPoolExecutor())
    pending = pool.submit(one.text, "posthouse_result", handle=handle)
    case.check("a form that the client could not show comes again", poll(START, lambda: len(one.forms()) > shown))
    worker.close()
    node.kill9()
    (stage.folder / "go").touch()
    case.check("an answer waits for the relay", "when it is back" in pending.result(START), pending.result())
    node.start()
    stage.asker()
    case.same("and reaches a new worker", one.text("posthouse_result", handle=handle, wait=60), "[true]")
    second = stage.assistant()
    more = {"request_state": asked["requestState"]}
    again = second.ask("round", stage.ask, {"input": [BOOLEAN]}, more)
    case.same("a new server repeats an input request", again.get("inputRequests"), asked["inputRequests"])
    for reply in (YES, {"action": "cancel"}):
        more["input_responses"] = dict.fromkeys(asked["inputRequests"], reply)
        result = second.ask("round", stage.ask, {"input": [BOOLEAN]}, more)
        case.same("the first reply counts", result.get("structuredContent", result), {"result": [True]})
    case.same("no call has started twice", stage.starts, 2)


def tasks(case):
    stage = Stage(case)
    stage.asker()
    one = stage.assistant(has_tasks=True)
    task = one.call(stage.ask, input=[BOOLEAN, BOOLEAN])["taskId"]
    earlier = {}
    for reply in (YES, {"action": "decline"}):
        case.check(
            "a task requires input", poll(SOON, lambda: one.ask("task", "get", task)["status"] == "input_required")
        )
        replies = dict.fromkeys(one.ask("task", "get", task)["inputRequests"], reply)
        for given in (earlier, replies):
            one.ask("task", "update", task, {"inputResponses": given})
        earlier = replies
    result = poll(SOON, lambda: one.ask("task", "get", task).get("result"))
    case.same("a repeated update answers no later question", result["structuredContent"], {"result": [True, False]})
    one = stage.assistant(sdk="mcp-1")
    task, other = (one.ask("start", stage.ask, {"input": [BOOLEAN]})["task"]["taskId"] for _ in range(2))
    case.check("2025-11-25: the same", poll(SOON, lambda: one.ask("get", other)["status"] == "input_required"))
    case.same("such a task can be cancelled", one.ask("cancel", other).get("status"), "cancelled")
    one.will_reply({"answer": True})
    case.same("tasks/result asks", one.ask("result", task).get("structuredContent"), {"result": [True]})
    case.check("and names the task", task in str(one.forms()[0]["_meta"]))


def over_http(case):
    stage = Stage(case)
    stage.asker()
    token = stage.folder / "token"
    for sdk in ("mcp-1", "mcp-2"):
        server = Program(case, stage.command("--http", "0", "--token-file", token, sdk=sdk), stage.user).serving()
        target = {"url": re.search(r"serving (http\S+/mcp)", server.log())[1], "token": token.read_text().strip()}
        one = Assistant(case, target, {}, has_forms=True)
        one.will_reply({"answer": True})
        case.same(f"{sdk} asks over HTTP", one.text(stage.ask, input=[BOOLEAN]), "[true]")


def files(case):
    stage = Stage(case)
    agent = stage.agent()
    name = "draw" * 12

    @agent.skill(f"files-{name}")
    def draw(call: Call[File]) -> list[File]:
        return [File(b"\x89PNG\r\n", "a.png"), File(b"\0\xff", "a b.zip"), call.input]

    agent.start()
    for sdk in ("mcp-1", "mcp-2"):
        one = stage.assistant(server=sdk, sdk=sdk)
        *_, listed = one.tools()
        case.check("a name leaves space for a prefix", len(f"mcp__posthouse__{listed}") <= 64, listed)
        for tool in (listed, stage.prefix + name):
            result = one.call(tool, type="posthouse.file", name="a.csv", text="x,y")
            case.same(
                "files are content", [part.get("type") for part in result["content"]], ["image", "resource", "text"]
            )
        case.check("a text file goes both ways", "x,y" in result["content"][-1]["text"], result)
        case.check("a path is explained", "is not read" in one.text(listed, type="posthouse.file", name="/a.csv"))


def held(case):
    stage = Stage(case)
    stage.sdk_workers()
    caller = stage.agent()
    jobs = {}
    for name in "abcdefghijk":
        jobs[name] = caller.submit("held-delete", {"name": name})
        jobs[name].question(START)
    lost = jobs.pop("k")
    for job in reversed(jobs.values()):
        question = job.question(SOON)
        job.answer(question, {"why": question.value})
    results = [(job.result(START), len(stage.runs(name))) for name, job in jobs.items()]
    case.same("each answer reaches the one run that asked", results, [(f"{one}: Delete {one}?", 1) for one in jobs])
    jobs = {name: caller.submit("held-delete", {"name": name}) for name in "lmnopq"}
    results = [job.result(START, on_question=lambda question: {"why": question.value}) for job in jobs.values()]
    case.same("also of calls at once", results, [f"{one}: Delete {one}?" for one in jobs])
    case.same("a caller that cannot answer", raised(caller.call, "held-delete", {"name": "x"}).type, "ToolError")
    one = stage.assistant()
    one.will_reply({"why": "old"}, "decline", "cancel")
    results = [one.text("acme__held-delete", name="y") for _ in range(3)]
    case.same("a user's replies reach the server", results, ["y: old", "y: decline", "y: cancel"])
    os.kill(stage.runs("k")[0], signal.SIGKILL)
    error = raised(lost.result, START, on_question=lambda _: {"why": "late"})
    case.same("a lost server's tool does not run again", (error.type, len(stage.runs("k"))), ("StateLost", 1))


def stateless(case):
    stage = Stage(case)
    words = ["--stateless", "--", sys.executable, "-P", KIT / "faulty_mcp_server.py", stage.folder, "stateless"]
    first = stage.worker(*words)
    caller = stage.agent()
    request = {"method": "elicitation/create", "params": {"message": "Sure?", "requestedSchema": {"type": "object"}}}
    asking = {"resultType": "input_required", "inputRequests": {"a": request, "b": request}, "requestState": "s"}
    job = caller.submit("stateless-book", {"answer": {"result": asking}})
    job.answer(job.question(START), YES["content"])
    question = job.question(START)
    first.kill()
    stage.worker(*words)
    job.answer(question, "decline")
    wanted = {"inputResponses": {"a": YES, "b": {"action": "decline"}}, "requestState": "s"}
    case.same("input requests outlast their worker", job.result(START), wanted)
    case.check("--stateless has no sessions", "session" not in caller.describe("stateless-book").tags)


def sessions(case):
    stage = Stage(case)
    workers = stage.sdk_workers()
    caller = stage.agent()
    case.same("plain calls go to any worker", len({caller.call("sessions-pid") for _ in range(12)}), 2)
    case.same("and get only structured content", caller.call("sessions-chart"), {"width": 800})
    tools = make_tools(caller, ["sessions-*pid"], {}, lambda one: one)
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        seen = set(pool.map(lambda tool: str(tool.call_blocking({})), tools * 4))
    case.same("a framework's parallel first calls share a worker", len(seen), 1)
    one = stage.assistant("--wait", "0")

    def results(*names):
        started = [one.call(stage.prefix + name) for name in names]
        return [
            result
            if result["isError"]
            else one.call("posthouse_result", handle=result["structuredContent"]["handle"], wait=60)
            for result in started
        ]

    def texts(*names):
        return {result["content"][0]["text"] for result in results(*names)}

    seen = texts("slow_pid", "pid", "pid", "slow_pid")
    case.same("so do an assistant's", len(seen), 1)
    (chart,) = results("chart")
    found = [part["type"] for part in chart["content"]], chart["structuredContent"]
    case.same("which gets picture and structure", found, (["image", "text"], {"result": {"width": 800}}))
    os.kill(int(seen.pop()), signal.SIGKILL)
    poll(START, lambda: sum(worker.log().count(": serving ") for worker in workers) == 3)
    (text,) = texts("pid")
    case.check("a restarted server has lost the session", "session is lost" in text, text)
    seen = texts("pid", "pid", "pid")
    case.check("the next call begins a new one", len(seen) == 1 and min(seen).isdecimal(), seen)


if __name__ == "__main__":
    CASES = [forms, restarts, tasks, over_http, files, held, stateless, sessions]
    sys.exit(run_cases("tool-conversations", ARGUMENTS, CASES))
