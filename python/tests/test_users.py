"""An agent calls for its users, and a handler tells them apart."""

import copy
import pickle

import pytest
from harness.package import SOON
from posthouse import Agent, Ask, Caller, Retry
from posthouse.integrations._bridge.tables import Quota

WEB = Caller("web", "acme", "f", True)


def test_a_caller_stays_a_tuple_of_four_and_keeps_its_user():
    ann = WEB.with_user("ann")
    assert tuple(ann) == WEB == ann.with_user(None) == ("web", "acme", "f", True) and WEB.user is None
    for other in (WEB, tuple(WEB), WEB.with_user("bob")):
        assert ann != other and other != ann and [ann] != [other] and [other] != [ann]
    pickled = [pickle.loads(pickle.dumps(ann, protocol)) for protocol in range(pickle.HIGHEST_PROTOCOL + 1)]
    assert {*pickled, copy.deepcopy(ann), ann._replace(name="web")} == {ann}


def test_an_id_is_unambiguous():
    assert WEB.id == "acme/web"
    assert WEB.with_user("Zoë (a/b#1)%~").id == "acme:Zo%C3%AB%20%28a%2Fb%231%29%25~/web"
    assert WEB._replace(is_verified=False).with_user("ann").id == "acme:ann#f"


@pytest.mark.parametrize(("users", "share"), [([None], 75), (["ann"], 50), ([f"u{n}" for n in range(100)], 75)])
def test_more_users_give_an_agent_no_more_quota(users, share):
    quota = Quota(100)
    taken = 0
    for caller in map(WEB.with_user, users):
        while quota.admits(caller):
            quota.add(caller, 1)
            taken += 1
    assert taken == share


async def test_the_user_outlasts_a_retry_and_a_question_and_is_not_passed_on(skill, settings):
    async with Agent(**settings("web")) as agent:
        agent.skill(f"{skill}-inner")(lambda call: call.caller.user)

        @agent.skill(skill)
        async def outer(call):
            if call.attempt == 1:
                raise Retry
            if call.answer is None:
                raise Ask("Go on?")
            return [call.caller.user, await agent.call(f"{skill}-inner")]

        await agent.start()
        assert await agent.call(skill, timeout=SOON, user="é" * 256, on_question=lambda _: True) == ["é" * 256, None]
