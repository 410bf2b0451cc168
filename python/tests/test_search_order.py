"""Own and trusted skills rank together, and strangers follow."""

import pytest
from harness.node import poll
from harness.package import SOON
from posthouse import BlockingAgent, FoundSkill
from posthouse.integrations._toolkit.skill_tools import Selection, by_relevance


@pytest.mark.own_relay
@pytest.mark.parametrize("trusted", ["tenant", "skill"])
def test_trust_moves_a_partners_match_to_the_first_page(sandbox, relay, new_agent, trusted):
    def run(*words):
        return relay._run("the command has failed", *words).strip()

    root = f"{relay.directory}/globex.root"
    run("tenant", "create", "globex")
    run("root", "create", "globex", "--out", root)
    credential = run("credential", "create", "bank", "--root", root, "--url", relay.api_url, "--serve", "get-rate")
    partner = sandbox.enter_context(BlockingAgent(credential=credential))
    own = new_agent("shop")
    for agent, name in [(own, "get-table"), (partner, "get-rate")]:
        agent.skill(name, callers="*", requires_verified=False)(lambda call: None)
        agent.start()
    assert poll(SOON, lambda: len(own.search()) == 2)
    # A pin on first use is no trust.
    own.call("globex/get-rate")
    assert [one.name for one in own.search("get rate")] == ["acme/get-table", "globex/get-rate"]

    if trusted == "tenant":
        own.trust_tenant("globex", run("root", "show", root, "-o", "name"))
    else:
        own.trust_skill("globex/get-rate", partner.describe("get-rate").fingerprint)
    first = own.search("get rate", limit=1)
    second = own.search("get rate", limit=1, page_token=first.next_page_token)
    assert [one.name for one in [*first, *second]] == ["globex/get-rate", "acme/get-table"]


def found(tenant, skill, score):
    return FoundSkill(
        name=f"{tenant}/{skill}", tenant=tenant, skill=skill, score=score, is_verified=tenant == "partner"
    )


def test_tools_put_an_own_skill_before_its_namesake():
    wanted = [found("acme", "rain", 1), found("abc", "rain", 5), found("partner", "fog", 3), found("acme", "snow", 2)]
    assert by_relevance(wanted[::-1], "acme") == wanted


def test_tools_read_past_partners_only_if_they_admit_strangers():
    page = [found("partner", "fog", 3)]
    assert Selection().count_final(page, "acme") == 1
    assert Selection(allows_unverified=True).count_final(page, "acme") == 0
