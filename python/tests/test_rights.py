"""What a credential's API key may serve, and what a worker does once its credential has expired.

An expired worker starts no call, and a credential's key serves and exports only the credential's skills."""

import pathlib
import threading

import pytest
from harness.credentials import Root, decode
from harness.node import poll
from harness.package import SOON, code_of
from posthouse import BlockingAgent


@pytest.fixture
def root(programs, relay, tmp_path):
    return Root(programs, tmp_path, pathlib.Path(relay.directory, "admin.sock"), relay.api_url)


@pytest.fixture
def holder(sandbox):
    return lambda credential: sandbox.enter_context(BlockingAgent(credential=credential))


def serve(agent, skill, handler=lambda call: "answered", **options):
    agent.skill(skill, **options)(handler)
    agent.start()
    return agent


def wait_for_expiry(worker, skill):
    assert poll(SOON + 6, lambda: worker.health.skills[skill].state == "refused")
    assert "has expired" in worker.health.skills[skill].reason


@pytest.mark.parametrize(
    "words",
    ["bob", "b*", "bob --serve other", "bob --serve other-* --publish acme/*", "bob --tenant-key-file KEY"],
)
def test_a_credentials_key_claims_no_other_skill(words, root, relay, holder, new_agent, skill):
    credential = root.create(*words.replace("KEY", root.save(relay.api_key)).split())
    assert code_of(serve, new_agent("bob", api_key=decode(credential).api_key), skill) == "forbidden"
    serve(holder(root.create("owner", "--serve", skill)), skill)
    with BlockingAgent("bob", credential=credential) as caller:
        assert caller.call(skill, timeout=SOON) == "answered"


def test_a_keys_skills_follow_a_renewal_and_not_the_operator(root, holder, cli, skill):
    renewed = root.renew(root.create("bob", "--serve", "other"), "--serve", skill)
    key = root.show(renewed)["key_id"]
    assert cli("key", "skills", key)["skills"] == ["other", skill]
    assert serve(holder(renewed), skill).call(skill, timeout=SOON) == "answered"
    # The command fails with an exit status, as the certificate decides.
    assert isinstance(cli("key", "skills", key, "--none"), int)


def test_an_expired_worker_finishes_its_call_and_leaves_the_next_to_a_valid_one(root, holder, skill):
    read = []
    gate = threading.Event()

    def handle(call):
        read.append(call.input)
        return gate.wait(60)

    caller = holder(root.create("caller"))
    credential = root.create("worker", "--serve", skill, "--expires", "5s")
    expiring = serve(holder(credential), skill, handle, attempts=1, concurrency=1)
    running = caller.submit(skill, "running", timeout=60)
    waiting = caller.submit(skill, "waiting", timeout=60)
    wait_for_expiry(expiring, skill)
    late = caller.submit(skill, "late", timeout=60)
    gate.set()
    assert running.result() is True
    serve(holder(root.renew(credential, "--expires", "1h")), skill, lambda call: f"attempt {call.attempt}", attempts=1)
    assert [job.result() for job in (waiting, late)] == ["attempt 1"] * 2
    assert read == ["running"]


@pytest.mark.slow
def test_an_expired_workers_record_gives_way(root, holder, skill):
    valid = serve(holder(root.create("production", "--serve", skill)), skill, description="Valid.")
    expiring = serve(holder(root.create("guest", "--serve", skill, "--expires", "6s")), skill, description="Brief.")

    def descriptions():
        return [found.description for found in valid.search(skill) if found.name == f"acme/{skill}"]

    assert poll(SOON, lambda: descriptions() == ["Brief."], 0.3)
    wait_for_expiry(expiring, skill)
    assert poll(30, lambda: descriptions() == ["Valid."], 0.3)
