"""`user=` gives each of a caller's users own keys, groups and turns. A call also carries its depth."""

import pytest
from family import approve, serve
from harness.package import SOON, code_of, raised
from posthouse import BlockingAgent, CallError, PosthouseError


def user_of(call):
    return call.caller.user


@pytest.mark.quick
def test_each_user_has_own_keys(skill, serving):
    agent = serving(approve)
    users = ["ann", "bob", None]
    jobs = [agent.submit(skill, f"of {user}", key="ticket", user=user) for user in users]
    assert len({job.id for job in jobs}) == 3 and [job.user for job in jobs] == users
    for user in users:
        assert agent.handle(skill, "ticket", user=user).question(SOON).value == f"of {user}"
    assert not agent.cancel(skill, "ticket", user="eve") and agent.cancel(skill, "ticket", user="bob")
    assert [job.status().state for job in jobs] == ["asking", "cancelled", "asking"]
    assert agent.call(skill, "of ann", key="ticket", user="ann", on_question=lambda _: 1) == ["of ann", 1]
    assert [job.status().state for job in jobs] == ["succeeded", "cancelled", "asking"]


def test_a_handler_sees_the_user_of_every_kind_of_call(skill, serving):
    agent = serving(lambda call: iter([call.caller.user]))
    assert agent.call(skill, user="Zoë") == list(agent.stream(skill, user="Zoë")) == ["Zoë"]
    assert agent.session().call(skill, user="Zoë") == agent.submit(skill, user="Zoë").result(SOON) == ["Zoë"]
    assert agent.call(skill) == [None]


def test_each_user_has_own_groups(skill, serving, gate):
    agent = serving(gate.handle)
    jobs = [agent.submit(skill, user, group="chat", user=user) for user in ("ann", "ann", "bob")]
    gate.wait_for(2)
    assert sorted(gate.inputs) == ["ann", "bob"] and {call.group for call in gate.calls} == {"chat"}
    assert jobs[1].status().state == "waiting"
    gate.open()
    assert jobs[1].result(SOON) == "ann"


def test_users_take_turns(skill, serving, gate):
    agent = serving(gate.handle, concurrency=1)
    jobs = [agent.submit(skill, user, user=user) for user in ["heavy"] * 20 + ["light"]]
    gate.open()
    for job in jobs:
        job.result(SOON)
    assert gate.inputs.index("light") <= 2


def test_a_handler_learns_who_has_answered(skill, serving):
    agent = serving(lambda call: approve(call) and call.answered_by)
    for owner, answering, wanted in [("ann", "bob", "bob"), ("ann", None, "ann"), (None, "bob", "bob"), (None,) * 3]:
        job = agent.submit(skill, "Pay?", user=owner)
        job.answer(job.question(SOON), True, user=answering)
        assert job.result(SOON) == wanted
    assert agent.call(skill, "Pay?", user="ann", on_question=lambda _: True) == "ann"


def test_a_child_inherits_the_user_inside_a_tenant(skill, serving, new_agent):
    def parent(call):
        return [call.call_blocking(f"{skill}-child", name=repr(user), user=user) for user in (None, "bob", "")]

    serve(new_agent("helper"), f"{skill}-child", user_of)
    agent = serving(parent)
    assert agent.call(skill, user="ann") == ["ann", "bob", None]
    assert len(agent.jobs(f"{skill}-child", user="ann")) == 1


@pytest.mark.own_relay
def test_a_user_crosses_tenants_only_if_the_program_says_so(relay, sandbox):
    def agent(credential):
        return sandbox.enter_context(BlockingAgent(credential=credential))

    def parent_of(child):
        def parent(call):
            inherited = call.call_blocking(child, name="default")
            return [call.caller.user, inherited, call.call_blocking(child, name="stated", user=call.caller.user)]

        return parent

    partner = relay.partner("globex", ["pay", "refund"])
    serve(agent(partner.credential("bank", "pay")), "pay", user_of)
    serve(agent(partner.credential("shop", "refund")), "refund", parent_of("pay"))
    serve(agent(relay.credential("desk", "ticket")), "ticket", parent_of("globex/pay"))
    site = agent(relay.credential("site"))
    assert site.call("ticket", user="ann") == ["ann", None, "ann"], "the child is of another tenant"
    assert site.call("globex/refund", user="ann") == ["ann", None, "ann"], "the caller is of another tenant"


@pytest.mark.parametrize("user", ["", "a\0b", "a\n", "\x85", "\ud800", "\ufffd", "é" * 257, 7, b"ann"])
def test_a_malformed_user_is_refused_everywhere(skill, serving, user):
    agent = serving(approve)
    job = agent.submit(skill, "Pay?")
    question = job.question(SOON)
    for error in (
        raised(agent.call, skill, user=user),
        raised(lambda: list(agent.stream(skill, user=user))),
        raised(agent.submit, skill, user=user),
        raised(lambda: agent.handle(skill, job.key, user=user).status()),
        raised(agent.cancel, skill, job.key, user=user),
        raised(agent.jobs, skill, user=user),
        raised(job.answer, question, True, user=user),
    ):
        assert isinstance(error, TypeError | ValueError | PosthouseError), error
        assert any(word in str(error) for word in ("user", "NUL", "surrogate")), error
    assert [one.status.state for one in agent.jobs(skill)] == ["asking"]


@pytest.mark.parametrize("as_child", [True, False])
def test_calls_in_a_circle_stop_at_a_depth_of_64(skill, serving, as_child):
    def circle(call):
        try:
            if as_child:
                return call.call_blocking(skill, call.input + 1, name="next")
            return agent.call(skill, call.input + 1)
        except CallError as error:
            return [call.input, error.type]

    agent = serving(circle, concurrency=100)
    assert agent.call(skill, 0, timeout=120) == [64, "TooDeep"]


def test_a_chain_of_independent_jobs_has_no_depth(skill, serving):
    def chain(call):
        if call.input < 70:
            agent.submit(skill, call.input + 1, key=str(call.input + 1))

    agent = serving(chain)
    agent.submit(skill, 0, key="0")
    assert [code_of(agent.handle(skill, str(number)).result, SOON) for number in range(71)] == [""] * 71
