"""A running agent adopts the renewals of its credential's file, and keeps its credential while the file is unusable."""

import os
import pathlib
import threading

import pytest
from harness.credentials import Root, mount
from harness.node import poll
from harness.package import SOON, code_of, package_variables
from harness.workload import Workload, clock_ahead
from posthouse import BlockingAgent


@pytest.fixture
def new_root(programs, relay, tmp_path):
    return lambda tenant: Root(programs, tmp_path, f"{relay.directory}/admin.sock", relay.api_url, tenant)


@pytest.fixture
def root(new_root):
    return new_root("acme")


@pytest.fixture
def file(root, tmp_path, skill):
    return mount(tmp_path / "secret", root.create("worker", "--serve", skill))


@pytest.fixture
def start(sandbox, skill):
    def start(credential, **options):
        agent = sandbox.enter_context(BlockingAgent(credential=credential))
        agent.skill(skill, **options)(lambda call: call.caller.name)
        agent.start()
        return agent

    return start


@pytest.fixture
def deploy(root, file):
    """Writes a credential to the file, and waits until the agent uses it."""

    def deploy(agent, line, write=lambda line: mount(file.parent, line)):
        fingerprint = root.show(line)["fingerprint"]
        write(line)
        assert poll(SOON, lambda: agent.credential.fingerprint == fingerprint)

    return deploy


def has_state(agent, skill, state):
    return poll(SOON, lambda: agent.health.skills[skill].state == state)


def test_a_relative_path_is_watched_however_the_file_changes(root, file, start, deploy, skill, monkeypatch):
    monkeypatch.chdir(file.parent)
    agent = start(pathlib.Path(file.name))
    monkeypatch.chdir("/")
    for write in (
        lambda line: mount(file.parent, line),
        file.write_text,
        lambda line: os.rename(root.save(line), file),
    ):
        deploy(agent, root.renew(file.read_text()), write)
        assert agent.call(skill, timeout=SOON) == "worker"
    last = agent.credential
    agent.close()
    assert agent.credential == last


@pytest.mark.slow
def test_an_unusable_file_is_ignored_with_one_warning(root, file, start, deploy, skill, log):
    line = file.read_text()
    agent = start(file)
    changes = {
        "is cut off": lambda: file.write_text(line[:100]),
        "is empty": lambda: file.write_text(""),
        "neither an API key": lambda: file.write_text(root.renew(line, "--no-key")),
        "no regular file": lambda: (file.unlink(), os.mkfifo(file)),
    }
    for words, change in changes.items():
        change()
        assert poll(SOON, lambda: log.has(words)), words  # noqa: B023
        assert agent.call(skill, timeout=SOON) == "worker"
    file.unlink()
    deploy(agent, root.renew(line))
    assert sum("ignores" in record.getMessage() for record in log.records) == len(changes)


def test_a_pipe_is_read_once(file, start, skill, tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe")
    threading.Thread(target=pipe.write_text, args=[file.read_text()], daemon=True).start()
    assert start(pipe).call(skill, timeout=SOON) == "worker"


def test_the_old_key_can_be_revoked_as_soon_as_the_file_has_a_new_one(root, file, start, cli, skill):
    agent = start(file)
    assert agent.call(skill, timeout=SOON) == "worker"
    old = root.show(file.read_text())["key_id"]
    mount(file.parent, root.renew(file.read_text(), "--new-key"))
    assert not isinstance(cli("key", "revoke", old, "--yes"), int)
    assert agent.call(skill, timeout=SOON) == "worker"
    assert has_state(agent, skill, "serving")


@pytest.mark.slow
def test_an_expired_agent_recovers(root, file, start, deploy, skill):
    agent = start(mount(file.parent, root.create("brief", "--serve", skill, "--expires", "6s")))
    assert agent.call(skill, timeout=SOON) == "brief"
    assert has_state(agent, skill, "refused")
    assert code_of(agent.call, skill) == code_of(agent.search, skill) == "credential_expired"
    deploy(agent, root.renew(file.read_text(), "--expires", "1h"))
    assert agent.call(skill, timeout=SOON) == "brief"


def test_an_outdated_worker_serves_again_and_finds_its_results(root, file, start, deploy, skill):
    agent = start(file)
    before = agent.submit(skill, key="before")
    rotated = root.rotate(file.read_text())
    start(rotated).close()
    assert has_state(agent, skill, "refused")
    deploy(agent, rotated)
    assert agent.call(skill, key="after", timeout=SOON) == before.result() == "worker"


def test_skills_follow_a_renewal(root, file, start, deploy, skill):
    agent = start(file)
    deploy(agent, root.renew(file.read_text(), "--serve", f"{skill}-more", "--unserve", skill))
    agent.skill(f"{skill}-more")(lambda call: "more")
    agent.start()
    assert agent.call(f"{skill}-more", timeout=SOON) == "more"
    assert has_state(agent, skill, "refused")
    deploy(agent, root.renew(file.read_text(), "--serve", skill))
    assert agent.call(skill, timeout=SOON) == "worker"


def test_trust_follows_a_renewal(root, new_root, file, start, deploy, skill, sandbox):
    tenant = sandbox.new_tenant("globex")[0]
    partner = new_root(tenant)
    worker = start(file, callers=[tenant])
    caller = sandbox.enter_context(BlockingAgent(credential=partner.create("buyer")))
    assert code_of(caller.call, f"acme/{skill}") == "unverified_caller"
    deploy(worker, root.renew(file.read_text(), "--trust", f"{tenant}={partner.fingerprint}"))
    assert caller.call(f"acme/{skill}", timeout=SOON) == "buyer"
    deploy(worker, root.renew(file.read_text(), "--distrust", caller.credential.fingerprint))
    assert code_of(caller.call, f"acme/{skill}") == "unverified_caller"


def test_verified_only_applies_to_a_skill_that_is_being_served(root, file, start, deploy, skill, new_agent):
    secret = root.save(new_agent("former-worker").skill_secret)
    worker = start(mount(file.parent, root.create("worker", "--serve", skill, "--import-secret-file", secret)))
    caller = new_agent("plain")
    assert caller.call(skill, timeout=SOON) == "plain"
    deploy(worker, root.renew(file.read_text(), "--verified-only"))
    assert code_of(caller.call, skill) == "unverified_caller"


@pytest.mark.slow
def test_an_agent_with_a_wrong_clock_signs_in(file, skill):
    with Workload(package_variables() | clock_ahead(3600), credential=file.read_text()) as agent:
        assert agent.do("serve", skill)
