#!/usr/bin/env python3
"""`posthouse-mcp-worker` with `mcp-server-git` from PyPI, and with a server that exits, hangs and changes its tools."""

# /// rows
# [mcp-worker]
# shows = "mcp-server-git as skills; a server that exits, hangs or changes; a server for each user"
# seconds = 500
# ///

import concurrent.futures
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import uuid

from harness.assistant import KIT, START, python_with, tool_worker
from harness.credentials import Root
from harness.node import poll
from harness.package import SOON, code_of, raised, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from posthouse import BlockingAgent  # noqa: E402


class Stage:
    """Workers of harness/faulty_mcp_server.py, and a caller."""

    def __init__(self, case):
        self.case = case
        self.folder = pathlib.Path(case.enter_context(tempfile.TemporaryDirectory()))
        (self.folder / "runs").touch()
        self.variables = {"CREDENTIAL": case.relay.credential(case.name, f"{case.name}-*")}
        self.command = [sys.executable, "-P", str(KIT / "faulty_mcp_server.py"), str(self.folder)]
        self.caller = case.enter_context(BlockingAgent(credential=case.relay.credential("caller")))

    def worker(self, *options, **others):
        return tool_worker(self.case, self.variables, self.case.name, *options, "--", *self.command, **others).serving()

    def call(self, tool, user=None, **arguments):
        return self.caller.call(f"{self.case.name}-{tool}", arguments or None, user=user)

    def server_of(self, user, caller=None):
        """The id of the process that runs this user's call."""
        label = uuid.uuid4().hex
        (caller or self.caller).call(f"acme/{self.case.name}-book", {"label": label}, user=user)
        return self.runs(label)[0][0]

    def admitted(self, user):
        """The user's server, once an idle one has made way for it."""
        assert poll(SOON, lambda: raised(self.server_of, user) is None, 0.25), f"{user} is not admitted"
        return self.server_of(user)

    def hold(self, tool, label, user=None):
        """Returns a job that runs until the file `label` exists."""
        job = self.caller.submit(f"{self.case.name}-{tool}", {"do": "hold", "label": label}, user=user)
        assert poll(START, lambda: self.runs(label)), "the tool has not begun"
        return job

    def runs(self, label):
        """The process ids of the server and the worker of each run."""
        rows = map(str.split, (self.folder / "runs").read_text().splitlines())
        return [(int(server), int(worker)) for name, server, worker in rows if name == label]

    def listed(self):
        return {one.tags["mcp.tool"]: one for one in self.caller.search(pattern=f"{self.case.name}-*")}


def is_gone(pid):
    return subprocess.run(["ps", "-o", "state=", str(pid)], capture_output=True).stdout.strip() in (b"", b"Z")


def git(case):
    folder = case.enter_context(tempfile.TemporaryDirectory())
    author = ["-c", "user.name=Ada", "-c", "user.email=ada@example.org", "-c", "commit.gpgsign=false"]
    for words in (["init"], [*author, "commit", "--allow-empty", "-m", "Lay the keel"]):
        subprocess.run(["git", "-C", folder, *words], check=True, capture_output=True)
    tenant, _ = case.new_tenant("globex")
    root = Root(ARGUMENTS.bin, case.relay.directory, f"{case.relay.directory}/admin.sock", case.relay.api_url, tenant)
    variables = {"CREDENTIAL": case.relay.credential("git", "git-*", ["--trust", f"{tenant}={root.fingerprint}"])}
    command = [pathlib.Path(python_with("mcp-git")).with_name("mcp-server-git"), "--repository", folder]
    tool_worker(case, variables, "git", "--read-only", "--caller", tenant, "--", *command).serving()
    agent = case.enter_context(BlockingAgent(credential=root.create("reviewer")))
    poll(SOON, lambda: agent.search(pattern="git-git_log"))
    found = agent.describe(agent.search("commit logs")[0])
    case.same("another tenant finds a tool of mcp-server-git", found.name, "acme/git-git_log")
    case.check("with its schema", "repo_path" in found.input_schema["required"], found)
    log = agent.call(found, {"repo_path": folder})
    case.check("and calls it", "Lay the keel" in str(log), log)
    case.same("a missing argument is refused", code_of(agent.call, found, {}), "invalid_request")
    error = raised(agent.call, "acme/git-git_show", {"repo_path": folder, "revision": "nothing"})
    case.same("a tool's error fails the call", error.type, "ToolError")
    case.same("--read-only withholds git_commit", agent.search(pattern="git-git_commit"), [])


def answers(case):
    stage = Stage(case)
    worker = stage.worker("--exclude", "p*", COPY=stage.variables["CREDENTIAL"], OWN_TOKEN="mine")
    case.check("all pages, but for --exclude", poll(SOON, lambda: set(stage.listed()) == {"read", "book", "odd name"}))
    case.same("a tool with an odd name and a bad schema", stage.caller.call(stage.listed()["odd name"]), "odd name")
    seen = stage.call("read", do="environment")
    case.same("the server has no secret of ours", [name for name in seen if "POSTHOUSE_" in name or name == "COPY"], [])
    case.same("but has its own", seen["OWN_TOKEN"], "mine")
    image = {"content": [{"type": "image", "mimeType": "image/png", "data": "AAAA" * (1 << 20)}]}
    case.check("a large image", stage.call("read", answer={"result": image}) == image)
    refusal = {"code": -32000, "message": "confidential", "data": [1]}
    case.same("an error keeps its details", raised(stage.call, "read", answer={"error": refusal}).data, refusal)
    case.check("and stays out of the log", "confidential" not in worker.log(), worker.log())
    case.same("a question of the server is refused", stage.call("read", do="ask")["code"], -32601)
    case.same("text is no request", code_of(stage.caller.call, "answers-read", "hello"), "invalid_request")


def stateless(case):
    stage = Stage(case)
    stage.command.append("stateless")
    stage.worker()
    case.same("a server without a handshake", stage.call("read"), "read")
    asking = {"result": {"resultType": "input_required", "inputRequests": {"name": {}}}}
    case.check("its question fails the call", "asks for input" in str(raised(stage.call, "read", answer=asking)))


def exits(case):
    stage = Stage(case)
    worker = stage.worker()
    for tool in ("read", "put"):
        case.same(f"{tool} runs again", (stage.call(tool, do="exit", label=tool), len(stage.runs(tool))), (tool, 2))
    error = raised(stage.call, "book", do="exit", label="book")
    case.same("a call during the restart waits", stage.call("book"), "book")
    case.same("book does not run again", (error.type, len(stage.runs("book"))), ("OutcomeUnknown", 1))
    (stage.folder / "broken").touch()
    raised(stage.call, "book", do="exit", label="last")
    case.check("a server that stays down ends the worker", worker.refuses(1, "restarts in a row"), worker.log())


def hangs(case):
    stage = Stage(case)
    stage.worker("--attempt-timeout", "3")
    case.same("a tool that hangs", raised(stage.hold("book", "a").result, SOON).type, "OutcomeUnknown")
    case.same("the next call waits for a new server", stage.call("book"), "book")
    case.check("the old one is gone", is_gone(stage.runs("a")[0][0]))


def busy(case):
    stage = Stage(case)
    worker = stage.worker()
    job = stage.hold("book", "a")
    case.check("a silent server may finish its tool", not poll(23, lambda: "restart" in worker.log()), worker.log())
    case.same("its progress is reported", job.status().progress, {"progress": 1})
    worker.process.terminate()
    poll(SOON, lambda: "stopping" in worker.log())
    worker.process.terminate()
    (stage.folder / "a").touch()
    case.same("SIGTERM drains", (job.result(SOON), worker.process.wait(SOON)), ("book", 0))
    case.check("and stops the server", is_gone(stage.runs("a")[0][0]) and "Traceback" not in worker.log(), worker.log())


def changes(case):
    stage = Stage(case)
    stage.worker()
    stage.call("read", do="change")
    wanted = {"read", "book", "odd name", "fresh"}
    case.check("the catalogue follows the tools", poll(SOON, lambda: set(stage.listed()) == wanted), stage.listed())
    case.check("and their descriptions", poll(SOON, lambda: stage.listed()["read"].description == "Reads more"))
    case.same("new and changed tools answer", [stage.call("fresh"), stage.call("read")], ["fresh", "read"])
    case.check("a call of a removed tool fails", "no longer offers" in str(raised(stage.call, "put")))
    stage.call("read", do="exit", label="a")
    case.check("a restart brings it back", poll(SOON, lambda: "put" in stage.listed()) and stage.call("put") == "put")


def replicas(case):
    stage = Stage(case)
    stage.worker()
    stage.worker()
    job = stage.hold("read", "a")
    frozen = stage.runs("a")[0][1]
    os.kill(frozen, signal.SIGSTOP)
    case.same("a frozen replica's read runs again", (job.result(START), len(stage.runs("a"))), ("read", 2))
    job = stage.hold("book", "b")
    (stage.folder / "a").touch()
    os.kill(frozen, signal.SIGCONT)
    server, worker = stage.runs("b")[0]
    os.kill(worker, signal.SIGKILL)
    error = raised(job.result, START)
    case.same("a killed replica's booking does not", (error.code, len(stage.runs("b"))), ("dead_letter", 1))
    case.check("its server is killed with it", poll(SOON, lambda: is_gone(server)))
    case.same("the thawed replica serves", stage.call("book"), "book")


def users(case):
    stage = Stage(case)
    tenant, _ = case.new_tenant("initech")
    root = Root(ARGUMENTS.bin, case.relay.directory, f"{case.relay.directory}/admin.sock", case.relay.api_url, tenant)
    stage.variables = {
        "CREDENTIAL": case.relay.credential("users", "users-*", ["--trust", f"{tenant}={root.fingerprint}"])
    }
    worker = stage.worker("--caller", tenant)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        first = set(pool.map(stage.server_of, ["ann"] * 4))
    case.same("a user's parallel first calls start one server", len(first), 1)
    credentials = [case.relay.credential("other"), root.create("caller"), case.relay.credential("caller")]
    other, partner, replica = (case.enter_context(BlockingAgent(credential=one)) for one in credentials)
    servers = [*first, *map(stage.server_of, ("bob", None)), *(stage.server_of("ann", one) for one in (other, partner))]
    case.same("users are apart, also namesakes behind another caller or tenant", len(set(servers)), 5)
    case.same("a caller's replica reaches the same server", stage.server_of("ann", replica), servers[0])
    case.same("calls without a user share one", stage.server_of(None, other), servers[2])
    stage.call("read", "bob", do="change")
    job = stage.hold("book", "a", "ann")
    case.same("a busy user delays no other", stage.call("book", "bob"), "book")
    case.check("a user's server changes no skill", not poll(2, lambda: "fresh" in stage.listed()), stage.listed())
    worker.process.terminate()
    poll(SOON, lambda: "stopping" in worker.log())
    (stage.folder / "a").touch()
    case.same("SIGTERM drains a user's call", (job.result(SOON), worker.process.wait(SOON)), ("book", 0))
    case.check("and stops each server", all(map(is_gone, servers)) and "Traceback" not in worker.log(), worker.log())


def consent(case):
    stage = Stage(case)
    for option in ("--share-server", "--stateless"):
        worker = stage.worker(option, "--max-users", "1")
        case.same(f"with {option}, users share a server", len(set(map(stage.server_of, ("ann", "bob", None)))), 1)
        worker.process.terminate()
        worker.process.wait(SOON)


def user_limit(case):
    stage = Stage(case)
    worker = stage.worker("--max-users", "2", "--user-idle", "6")
    job = stage.hold("book", "a", "ann")
    bob = stage.server_of("bob")
    error = raised(stage.call, "book", "cy", label="refused")
    case.same("a user beyond the limit is refused", (error.type, stage.runs("refused")), ("TooManyUsers", []))
    case.check("the log names the option", "--max-users" in worker.log(), worker.log())
    case.same("a call without a user is not", stage.call("book"), "book")
    cy = stage.admitted("cy")
    case.check("a new user replaces an idle server", cy != bob and is_gone(bob))
    (stage.folder / "a").touch()
    case.same("and not a busy one", (job.result(SOON), stage.server_of("ann")), ("book", stage.runs("a")[0][0]))
    error = raised(stage.call, "read", "bob", label="late")
    case.same("the replaced user hears of the loss", (error.type, stage.runs("late")), ("StateLost", []))
    case.check("and then gets a new server", stage.admitted("bob") not in (bob, cy))


def user_questions(case):
    stage = Stage(case)
    stage.command = [python_with("mcp-2"), "-P", str(KIT / "asking_mcp_server.py"), str(stage.folder / "deleted")]
    stage.worker("--max-users", "2", "--user-idle", "1")
    job = stage.caller.submit("user-questions-delete", {"name": "a"}, user="ann")
    question = job.question(START)
    bob = int(stage.call("pid", "bob"))
    # Both servers are idle after this time.
    poll(1.5, lambda: is_gone(bob))
    stage.call("pid", "cy")
    case.check("a server that waits for an answer is replaced last", is_gone(bob))
    job.answer(question, {"why": "old"})
    case.same("the answer reaches the user's server", job.result(SOON), "a: old")


def user_sessions(case):
    stage = Stage(case)
    stage.worker()
    first, second = stage.caller.session(), stage.caller.session()
    for session in (first, second):
        stage.server_of("ann", session)
    error = raised(first.call, "user-sessions-read", {"do": "exit"}, user="ann")
    case.same("a session hears that its user's server is gone", error.type, "StateLost")
    error = raised(stage.server_of, "ann", second)
    case.same("the user's other session hears of the loss", error and error.type, "StateLost")


def user_losses(case):
    stage = Stage(case)
    stage.command.append("stateless")
    worker = stage.worker("--grace", "1")
    ann, bob = map(stage.server_of, ("ann", "bob"))
    form = {"method": "elicitation/create", "params": {"message": "Sure?", "requestedSchema": {"type": "object"}}}
    asking = {"result": {"resultType": "input_required", "inputRequests": {"a": form}, "requestState": "s"}}
    parked = stage.caller.submit("user-losses-book", {"answer": asking}, user="ann")
    question = parked.question(SOON)
    error = raised(stage.call, "read", "ann", do="exit", label="a")
    case.same("a read is not repeated without the user's state", (error.type, len(stage.runs("a"))), ("StateLost", 1))
    case.check("the user's next call has a new server", stage.server_of("ann") != ann)
    parked.answer(question, {})
    case.same("which gets no answer of the old one", raised(parked.result, SOON).type, "StateLost")
    case.same("another user's server stays", stage.server_of("bob"), bob)
    (stage.folder / "broken").touch()
    error = raised(stage.call, "book", "cy")
    case.check("a server that cannot start fails the call", "ServerNotStarted" in str(error), error)
    (stage.folder / "broken").unlink()
    case.same("and the next call tries again", stage.call("book", "cy"), "book")
    job = stage.hold("book", "b", "bob")
    raised(stage.call, "book", do="exit", label="shared")
    case.same("the shared server restarts beside a user's call", stage.call("book"), "book")
    poll(2, lambda: job.status().state != "running")
    (stage.folder / "b").touch()
    case.same("that call and its server go on", (job.result(SOON), stage.server_of("bob")), ("book", bob))
    case.check("the worker logs no exception", "Traceback" not in worker.log(), worker.log())
    worker.kill()
    case.check("a killed worker leaves no user's server", poll(SOON, lambda: is_gone(bob)))


def revoked(case):
    stage = Stage(case)
    keys = [f"{ARGUMENTS.bin}/posthouse", "--admin-socket", f"{case.relay.directory}/admin.sock", "key"]
    made = json.loads(subprocess.check_output([*keys, "create", "acme", "-o", "json"]))
    key = made["api_key"]
    stage.variables = {"URL": case.relay.api_url, "API_KEY": key}
    worker = stage.worker(AUTH=f"Bearer {key}")
    caller = case.enter_context(BlockingAgent(**case.relay.settings("revoked") | {"api_key": key}))
    case.check("the server has no API key", key not in str(caller.call("revoked-read", {"do": "environment"})))
    subprocess.check_output([*keys, "revoke", made["key_id"], "--yes"])
    case.check("a worker whose key is revoked exits", worker.refuses(1, "auth error"), worker.log())


def mistakes(case):
    stage = Stage(case)
    for words, status, text in [
        (["mistakes", *stage.command], 2, "after --"),
        (["a/b", "--", *stage.command], 2, "NAME must"),
        (["mistakes", "--max-users", "0", "--", *stage.command], 2, "not a whole number"),
        (["mistakes", "--", "mcp-server-gti"], 1, "cannot start 'mcp-server-gti'"),
        (["mistakes", "--", "false"], 1, "exited with status 1"),
        (["mistakes", "--start-timeout", "1", "--", "sleep", "100"], 1, "is it a stdio MCP server"),
        (["mistakes", "--exclude", "bok", "--", *stage.command], 1, "no tool matches 'bok'"),
        (["mistakes", "--read-only", "--tool", "book", "--", *stage.command], 1, "no tool is left"),
        (["other", "--", *stage.command], 1, "may not serve acme/other-book"),
    ]:
        worker = tool_worker(case, stage.variables, *words)
        case.check(text, worker.refuses(status, text), worker.log())
    listing = tool_worker(case, stage.variables, "x", "--list", "--tool", "r*", "--", *stage.command)
    case.same("--list", listing.process.stdout.read(), "x-read\tread-only\tReads\n")


if __name__ == "__main__":
    CASES = [busy, exits, hangs, replicas, git, answers, stateless, changes, revoked, mistakes]
    CASES += [users, consent, user_limit, user_questions, user_losses, user_sessions]
    sys.exit(run_cases("mcp-worker", ARGUMENTS, CASES, lanes=4))
