"""Who may call and serve a skill: secrets, verified callers, tenants and bound keys.

Only permitted agents call a skill. A caller cannot read or answer others' calls, and a worker without the skill's
secret can neither read nor answer any."""

import functools
import threading

import pytest
from harness.node import poll
from harness.package import SOON, code_of, raised
from harness.serving import echo
from posthouse import BlockingAgent


def test_only_replicas_with_the_secret_share_the_calls(skill, new_agent, serving):
    both = threading.Barrier(2)

    def meet(name):
        return lambda call: (both.wait(SOON), name)[1]

    first, second = (serving(meet(name), concurrency=1) for name in "ab")
    assert first.fingerprint != second.fingerprint, "replicas on one machine have their own keys"
    caller = new_agent("caller")
    for key in "xy":
        caller.submit(skill, key=key)
    assert sorted(caller.call(skill, key=key) for key in "xy") == ["a", "b"], "they share the calls"
    second.close()
    far = new_agent("worker", "far")
    far.skill(skill)(lambda call: "far")
    assert code_of(far.start) == "wrong_skill_secret", "a running worker gives a stranger no secret"
    first.trust("caller", "acme", caller.fingerprint)
    caller.skill(skill)(echo)
    assert code_of(caller.start) == "wrong_skill_secret", "nor a caller that it trusts"
    first.trust("worker", "acme", far.fingerprint)
    far.start()
    first.close()
    assert caller.call(skill) == "far", "but a replica that it trusts"


def test_caller_and_skill_verify_each_other(skill, new_agent, serving, cli, show_queue):
    worker, caller = serving(lambda call: list(call.caller), requires_verified=True), new_agent("caller")
    assert code_of(caller.call, skill) == "unverified_caller", "an unverified caller is refused"
    worker.trust("caller", "acme", caller.fingerprint)
    poll(5, lambda: not code_of(caller.call, skill), 0.3)
    assert caller.call(skill) == ["caller", "acme", caller.fingerprint, True], "a trusted one is proved"
    assert show_queue()["fingerprint"] == worker.fingerprints[f"acme/{skill}"], "the CLI shows the skill's fingerprint"
    worker.close()
    cli("queue", "delete", f"acme/{skill}", "--yes")
    other = serving(echo, home="other")
    assert code_of(caller.call, skill) == "key_changed", "a caller refuses another key of the skill"
    caller.trust_skill(skill, other.fingerprints[f"acme/{skill}"])
    assert caller.call(skill, 1) == 1, "until it is given the fingerprint"


def test_only_named_tenants_and_permitted_keys_may_call(sandbox, skill, new_agent, serving, cli):
    (friend, friend_key), (_, stranger_key) = sandbox.new_tenant("friend"), sandbox.new_tenant("stranger")
    serving(lambda call: call.caller.tenant, callers=friend)
    guest, stranger = new_agent("guest", api_key=friend_key), new_agent("eve", api_key=stranger_key)
    assert guest.call(f"acme/{skill}") == friend, "a named tenant may call"
    guest.skill(f"acme/{skill}")(echo)
    codes = [code_of(stranger.call, f"acme/{skill}"), code_of(stranger.call, "acme/none"), code_of(guest.start)]
    assert codes == ["forbidden"] * 3, "no other may, and no guest may serve"
    remedy = raised(stranger.call, f"acme/{skill}").remedy
    assert ["policy" in remedy, "api_key" in remedy] == [True, False], "the remedy names the policy, not the key"
    assert stranger.discover(skill) == [], "a stranger finds nothing"
    bound = cli("key", "create", "acme", "--agent", "bob", "--publish", f"acme/skills/{skill}")
    bob, liar = new_agent("bob", api_key=bound["api_key"]), new_agent("alice", api_key=bound["api_key"])
    bob.skill(skill)(echo)
    codes = [code_of(bob.call, skill), code_of(bob.call, "none"), code_of(bob.start), code_of(liar.call, skill)]
    assert codes == ["", "forbidden", "forbidden", "dead_letter"], "a bound key calls its skills, under its name"
    cli("key", "revoke", bound["key_id"], "--yes")
    assert poll(5, lambda: code_of(bob.call, skill, timeout=5) == "key_revoked"), "until it is revoked"


@pytest.mark.parametrize(("requires_verified", "code"), [(None, "unverified_caller"), (False, "")])
def test_a_worker_with_a_credential_requires_verified_callers_by_default(
    relay, skill, new_agent, requires_verified, code
):
    with (
        BlockingAgent(credential=relay.credential("server", skill)) as worker,
        BlockingAgent(credential=relay.credential("shop")) as shop,
    ):
        worker.skill(skill, requires_verified=requires_verified)(
            lambda call: [call.caller.name, call.caller.is_verified]
        )
        worker.start()
        assert shop.call(skill) == ["shop", True]
        assert code_of(new_agent("plain").call, skill) == code


def test_the_newest_running_worker_decides_who_may_call(sandbox, skill, serving, new_agent):
    guest = new_agent("guest", api_key=sandbox.new_tenant("guest")[1])
    call = functools.partial(code_of, guest.call, f"acme/{skill}", timeout=SOON)
    serving(echo)
    assert call() == "forbidden"
    canary = serving(echo, callers="*")
    assert call() == ""
    canary.close()
    assert poll(SOON, lambda: call() == "forbidden", 0.2)
