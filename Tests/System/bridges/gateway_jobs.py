#!/usr/bin/env python3
"""A user's jobs across the gateway's fronts: keys, lists, ListTasks, cancelling them all, and the access log."""

# /// rows
# [gateway-jobs]
# shows = "the gateway lists, cancels and logs each user's own jobs"
# tier = "ci"
# pages = true
# seconds = 300
# ///

import asyncio
import hashlib
import json
import sys
import uuid

import httpx
from a2a import types
from a2a.client import ClientConfig, ClientFactory
from harness.gateway import Gateway
from harness.node import poll
from harness.package import SOON, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from harness.gateway_skills import read_events  # noqa: E402
from posthouse import Ask, BlockingAgent  # noqa: E402

ASYNC = {"Prefer": "respond-async"}
OPEN = ["waiting", "delayed", "running", "asking"]
INVALID_PARAMS = -32602
UNSUPPORTED = -32004
SKILLS = ("inbox", "tasks", "stop", "keys", "log", "crowd")


def own_key(user, key):
    """The form in which version 0.4.0 has stored a user's keys and groups."""
    return hashlib.sha256(f"{user}\0{key}".encode()).hexdigest()


def rpc(web, path, method, **params):
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
    headers = {
        "A2A-Version": "1.0",
        "Content-Type": "application/json",
        "Accept": "application/json, text/event-stream",
    }
    text = web.post(path, content=body, headers=headers).text
    return json.loads([line for line in text.splitlines() if "{" in line][-1].removeprefix("data:"))


def send(web, skill, text, **members):
    message = {"messageId": uuid.uuid4().hex, "role": "ROLE_USER", "parts": [{"text": text}], **members}
    return rpc(web, f"/a2a/acme/{skill}", "SendMessage", message=message)["result"]["task"]


def list_tasks(web, skill, **params):
    reply = rpc(web, f"/a2a/acme/{skill}", "ListTasks", **params)
    return reply.get("result") or reply["error"]["code"]


def task_ids(page):
    return [one["id"] for one in page.get("tasks", ())]


def call_tool(web, skill, text):
    return rpc(web, "/mcp", "tools/call", name=f"acme__{skill}", arguments={"input": text})


def submit(web, skill, value, headers=None, **query):
    return web.post(f"/skills/acme/{skill}", json=value, headers=ASYNC | (headers or {}), params=query).json()


def job_pages(web, skill, **query):
    pages = [web.get(f"/skills/acme/{skill}/jobs", params=query).json()]
    while token := pages[-1]["next_page_token"]:
        pages.append(web.get(f"/skills/acme/{skill}/jobs", params=query | {"page_token": token}).json())
    return [page["jobs"] for page in pages]


def jobs(web, skill, **query):
    return [job for page in job_pages(web, skill, **query) for job in page]


def ids(found):
    return [one["id"] for one in found]


def reaches(web, job, **members):
    return poll(SOON, lambda: members.items() <= web.get(job["url"]).json().items())


class Checks:
    def __init__(self, case):
        self.same = case.same
        self.check = case.check
        # By each call's input.
        self.calls = {}
        self.aborted = []
        worker = case.enter_context(BlockingAgent(credential=case.relay.credential("worker", "*")))
        for name in SKILLS:
            worker.skill(name, on_abort=lambda call: self.aborted.append(call.state))(self.handle)
        worker.start()
        assert poll(3 * SOON, lambda: len(worker.search()) == len(SKILLS)), "the skills are not listed"
        credential = case.relay.credential("gateway")
        options = ("--skill", "*", "--access-log", "--max-result-mib", "1")
        self.gateway = case.enter_context(Gateway(credential, *options, users=("alice", "bob", "carol")))
        self.operator = case.enter_context(BlockingAgent(credential=credential))
        self.alice = self.gateway.client()
        self.bob = self.gateway.client("bob")

    async def handle(self, call):
        self.calls[call.input] = call
        if call.input.startswith("ask") and call.answer is None:
            raise Ask(f"{call.input}?", bool, state=call.input)
        return "x" * 600_000 if call.input == "large" else call.input

    def stored_keys(self):
        job_id = "5" * 32
        self.operator.submit("keys", "stored", key=own_key("alice", job_id))
        url = f"/skills/acme/keys/jobs/{job_id}/result"
        self.same("a job under a key of 0.4.0 is found", self.alice.get(url).json(), "stored")
        self.same("by its user alone", self.bob.get(url).status_code, 404)
        first = self.operator.submit("keys", "ask stored", group=own_key("alice", "g"), questions=True)
        first.question(SOON)
        second = submit(self.alice, "keys", "second", group="g")
        self.alice.post("/skills/acme/keys", json="overtakes")
        self.same("a group of 0.4.0 keeps its order", self.alice.get(second["url"]).json()["state"], "waiting")
        first.cancel()

    def odd_keys(self):
        for what, text in (("a NUL", "a\0b"), ("255 wide characters", "\U0001f600" * 255)):
            for name in ("group", "affinity"):
                got = self.alice.post("/skills/acme/keys", json=name + what, params={name: text})
                self.same(f"?{name} can have {what}", got.json(), name + what)
            self.same("the group keeps its form", self.calls[f"group{what}"].group, own_key("alice", text))
        self.same("or no UTF-8", self.alice.post("/skills/acme/keys?group=%ED%A0%80", json="a").json(), "a")
        for text, status in ((b"\xed\xa0\x80" * 85, 200), (b"k" * 256, 400)):
            got = self.alice.post("/skills/acme/keys", json="a", headers={b"Idempotency-Key": text})
            self.same(f"an Idempotency-Key of {len(text)} bytes", got.status_code, status)
        for context in ("a\0b", "ü" * 256):
            task = send(self.alice, "keys", "a", contextId=context)
            self.same("an odd context runs", task["status"]["state"], "TASK_STATE_COMPLETED")
            self.same("and is listed", task_ids(list_tasks(self.alice, "keys", contextId=context)), [task["id"]])
        for text in ("a\0b", "\ud800", "0" * 32 + "." + "a" * 5000):
            self.check("no task has an odd id", "error" in rpc(self.alice, "/a2a/acme/keys", "GetTask", id=text))
            handle = {"handle": f"acme/keys#{text}"}
            reply = rpc(self.alice, "/mcp", "tools/call", name="posthouse_result", arguments=handle)
            self.check("nor does a handle", "error" in reply or reply["result"]["isError"], reply)

    def long_ids(self):
        web = self.alice
        key = hashlib.sha256(b"reused").hexdigest()[:32]
        first = submit(web, "keys", "first", {"Idempotency-Key": "reused"}, delay=600)
        web.post(first["cancel_url"])
        self.operator.submit("keys", "ask again", key=key, user="alice", questions=True)
        assert reaches(web, first, state="asking")
        job = web.get(first["url"]).json()
        call_id = self.calls["ask again"].id
        self.same("another request under an old key", (job["call_id"], len(call_id)), (call_id, 48))
        self.check("is listed with its id", call_id in [one["call_id"] for one in jobs(web, "keys", state="asking")])
        web.post(job["answer_url"], json={"question": job["question"]["id"], "value": True})
        self.same("its result has that id", web.get(job["result_url"]).headers["posthouse-call-id"], call_id)
        events = list(read_events(web.get(job["events_url"]).text.splitlines()))
        rest = web.get(job["events_url"], headers={"Last-Event-ID": events[1].id})
        found = ([one.name for one in read_events(rest.text.splitlines())], rest.headers["posthouse-call-id"])
        self.same("and its events resume", found, (["done"], call_id))

    def lists(self):
        web = self.alice
        self.same("a list can be empty", job_pages(web, "inbox"), [[]])
        made = []
        for text in ("ask 1", "plain", "ask 2", "ask 3"):
            made.insert(0, submit(web, "inbox", text))
            assert reaches(web, made[0], state="asking" if "ask" in text else "succeeded")
            # The task's key and the key of its answer's receipt have other forms.
            send(web, "inbox", "true", taskId=send(web, "inbox", "ask by A2A")["id"])
        theirs = submit(self.bob, "inbox", "ask bob")
        self.operator.submit("inbox", "of nobody", key="0" * 32)
        self.same("a list has one's own jobs, the newest first", ids(jobs(web, "inbox")), ids(made))
        self.same("also in pages", ids(jobs(web, "inbox", limit=2)), ids(made))
        self.same("another user has another list", ids(jobs(self.bob, "inbox")), [theirs["id"]])
        token = web.get("/skills/acme/inbox/jobs?limit=1").json()["next_page_token"]
        self.same("even with the first one's token", jobs(self.bob, "inbox", page_token=token), [])
        asking = jobs(web, "inbox", state="asking")
        self.same("the open questions", [one["question"]["text"] for one in asking], ["ask 3?", "ask 2?", "ask 1?"])
        self.check("a job has its time", asking[0].pop("created") > asking[1]["created"])
        self.same("and else is its status", asking[0], web.get(made[0]["url"]).json())
        self.same("states add up", len(jobs(web, "inbox", state=["asking", "succeeded"])), 4)
        call_tool(web, "inbox", "by MCP")
        self.same("a tool's job is listed", web.get(jobs(web, "inbox")[0]["result_url"]).json(), "by MCP")
        queries = "state=open state= limit=0 limit=101 limit=x limit=1&limit=2 user=bob page_token=zz page_token=%00"
        for query in queries.split():
            self.same(f"?{query} is refused", web.get(f"/skills/acme/inbox/jobs?{query}").status_code, 400)
        self.same("a mistyped skill has no list", web.get("/skills/acme/inbx/jobs").status_code, 404)

    def tasks(self):
        web = self.alice
        made = []
        for text, context in (("ask 1", "a"), ("done", "b/ü"), ("large", "b/ü"), ("ask 2", "c"), ("large", "d")):
            made.insert(0, send(web, "tasks", text, contextId=context)["id"])
            submit(web, "tasks", "no task")
        theirs = send(self.bob, "tasks", "ask bob", contextId="a")["id"]
        pages = asyncio.run(self._pages_of_the_sdk("tasks", 2))
        found = [([one.id for one in page.tasks], page.page_size, page.total_size) for page in pages]
        self.same("ListTasks has full pages", found, [(made[:2], 2, 5), (made[2:4], 2, 5), (made[4:], 2, 5)])
        self.same("of one's own tasks", task_ids(list_tasks(self.bob, "tasks", contextId="a")), [theirs])
        page = list_tasks(web, "tasks", contextId="b/ü")
        self.same("by context", (task_ids(page), page["totalSize"], page["nextPageToken"]), (made[2:4], 2, ""))
        self.check("without artifacts", not any("artifacts" in one for one in page["tasks"]), page)
        whole = [rpc(web, "/a2a/acme/tasks", "GetTask", id=one)["result"] for one in made]
        self.same(
            "unless they are asked for",
            list_tasks(web, "tasks", contextId="b/ü", includeArtifacts=True)["tasks"],
            whole[2:4],
        )
        asking = list_tasks(web, "tasks", status="TASK_STATE_INPUT_REQUIRED")["tasks"]
        self.same("by state, with the questions", asking, [whole[1], whole[4]])
        self.same("no job is rejected", task_ids(list_tasks(web, "tasks", status="TASK_STATE_REJECTED")), [])
        rest = web.get("/a2a/acme/tasks/rest/tasks?includeArtifacts=true", headers={"A2A-Version": "1.0"})
        self.check("a page has the limit of a result", rest.status_code == 502 and "pageSize" in rest.text, rest.text)
        for query in (
            {"pageSize": 0},
            {"pageSize": 101},
            {"historyLength": -1},
            {"pageToken": "z"},
            {"pageToken": "\0"},
        ):
            self.same(f"{query} is refused", list_tasks(web, "tasks", **query), INVALID_PARAMS)
        self.same("as is a time", list_tasks(web, "tasks", statusTimestampAfter="2020-01-01T00:00:00Z"), UNSUPPORTED)

    async def _pages_of_the_sdk(self, skill, size):
        async with httpx.AsyncClient(**self.gateway.client_options()) as http:
            factory = ClientFactory(ClientConfig(httpx_client=http))
            client = await factory.create_from_url(f"{self.gateway.url}/a2a/acme/{skill}")
            pages = [await client.list_tasks(types.ListTasksRequest(page_size=size))]
            while token := pages[-1].next_page_token:
                pages.append(await client.list_tasks(types.ListTasksRequest(page_size=size, page_token=token)))
        return pages

    def stopping(self):
        web = self.alice
        done = submit(web, "stop", "done")
        parked = submit(web, "stop", "ask to stop", group="g")
        submit(web, "stop", "behind it", group="g")
        task = send(web, "stop", "ask as a task")
        theirs = submit(self.bob, "stop", "ask on")
        assert reaches(web, parked, state="asking") and reaches(self.bob, theirs, state="asking")
        self.same("an open job has no last turn", web.get(parked["url"]).json()["last_turn"], None)
        self.same("no filter is ignored", web.post("/skills/acme/stop/cancel?state=asking").status_code, 400)
        self.same("nor a mistyped skill", web.post("/skills/acme/stp/cancel").status_code, 404)
        self.same(
            "a user cancels all jobs", [web.post("/skills/acme/stop/cancel").status_code for _ in "12"], [204] * 2
        )
        states = {one["id"]: one["state"] for one in jobs(web, "stop")}
        self.same(
            "but not those that have ended",
            (states.pop(done["id"]), *states.values()),
            ("succeeded", *["cancelled"] * 2),
        )
        self.same("tasks too", task_ids(list_tasks(web, "stop", status="TASK_STATE_CANCELED")), [task["id"]])
        self.check("the group's next job has not run", "behind it" not in self.calls)
        self.check("the status shows the last turn", reaches(web, parked, last_turn="done"))
        self.check("in which the hook has run", "ask to stop" in self.aborted, self.aborted)
        self.same("another user's job goes on", self.bob.get(theirs["url"]).json()["state"], "asking")
        for job in self.operator.jobs("stop", user="bob", state=OPEN):
            job.handle.cancel()
        self.same("until the operator cancels it", self.bob.get(theirs["url"]).json()["state"], "cancelled")

    def many_jobs(self):
        oldest = send(self.alice, "crowd", "ask first")
        for _ in range(230):
            self.operator.submit("crowd", "later", user="alice", delay=600)
        self.same("a task is found behind a page of jobs", task_ids(list_tasks(self.alice, "crowd")), [oldest["id"]])
        self.same("pages have 50 jobs", list(map(len, job_pages(self.alice, "crowd"))), [50] * 4 + [30])
        self.alice.post("/skills/acme/crowd/cancel")
        self.same("all pages are cancelled", self.operator.jobs("crowd", user="alice", state=OPEN), [])

    def access_log(self):
        web = self.gateway.client("carol")
        sent = []
        web.event_hooks = {"request": [sent.append]}

        def lines():
            return [json.loads(one) for one in self.gateway.log().splitlines() if '"user": "carol"' in one]

        def expect(what, request, text, skill="acme/log"):
            # A line can be written after its response has arrived.
            assert poll(SOON, lambda: len(lines()) == len(sent))
            result = request()
            assert poll(SOON, lambda: len(lines()) == len(sent))
            line = lines()[-1]
            call_id = text and poll(SOON, lambda: self.calls.get(text)).id
            self.same(f"the log has {what}", (line["skill"], line["call_id"]), (skill, call_id))
            return result

        expect("a call", lambda: web.post("/skills/acme/log", json="logged"), "logged")
        job = expect("a job", lambda: submit(web, "log", "ask and log"), "ask and log")
        assert reaches(web, job, state="asking")
        answer = {"question": web.get(job["url"]).json()["question"]["id"], "value": True}
        expect("its answer", lambda: web.post(job["answer_url"], json=answer), "ask and log")
        expect("its result", lambda: web.get(job["result_url"]), "ask and log")
        expect("no call for a list", lambda: jobs(web, "log"), None)
        expect("its erasure", lambda: web.delete(job["url"]), "ask and log")
        expect("no call for an unknown job", lambda: web.get(job["url"]), None)
        expect("a tool's call", lambda: call_tool(web, "log", "logged tool"), "logged tool")
        task = expect("a task", lambda: send(web, "log", "ask for a task"), "ask for a task")
        expect("its answer, and not the receipt", lambda: send(web, "log", "true", taskId=task["id"]), "ask for a task")
        expect("no call for ListTasks", lambda: list_tasks(web, "log"), None)
        expect("no skill for the list of skills", lambda: web.get("/skills"), None, None)


def jobs_of_users(case):
    checks = Checks(case)
    checks.stored_keys()
    checks.odd_keys()
    checks.long_ids()
    checks.lists()
    checks.tasks()
    checks.stopping()
    checks.many_jobs()
    checks.access_log()
    log = checks.gateway.log()
    case.check("the gateway has logged no exception", "Traceback" not in log, log[log.find("Traceback") :])


if __name__ == "__main__":
    sys.exit(run_cases("gateway-jobs", ARGUMENTS, [jobs_of_users]))
