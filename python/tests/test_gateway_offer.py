"""The gateway's offer, and the view of the relay that one user has."""

import argparse
import hashlib
import inspect
from unittest import mock

import pytest
from posthouse import PosthouseError, TransportError
from posthouse._calls.calls import Calls
from posthouse.integrations._gateway import offer
from posthouse.integrations._gateway.patterns import SkillPattern
from posthouse.integrations._gateway.user_agent import UserAgent, UserCalls, group_of_user

NAMES = ["acme/pdf", "acme/pdf@peer", "globex/pdf", "globex/pdf@peer", "pdf", "acme/*", "acme/pdf\n", "acme/pdf/x"]


@pytest.mark.parametrize("text, name", [("*", NAMES[0]), ("globex/p*", NAMES[2]), ("globex/*@peer", NAMES[3])])
def test_a_pattern_stays_within_one_tenant(text, name):
    assert [one for one in NAMES if SkillPattern.parse(text).matches(one, "acme")] == [name]


@pytest.mark.parametrize("text", ["", "*/pdf", "acme/pdf@*", "pdf@peer", "a,b"])
def test_a_pattern_names_its_tenant(text):
    with pytest.raises(argparse.ArgumentTypeError):
        SkillPattern.parse(text)


@pytest.mark.parametrize("group, data", [("k", b"k"), ("a\0b", b"a\0b"), ("\ud800", b"\xed\xa0\x80")])
def test_stored_conversations_keep_their_groups(group, data):
    assert group_of_user("ann", group) == hashlib.sha256(b"ann\0" + data).hexdigest()


def test_each_method_with_a_key_or_a_user_is_tied_to_the_user():
    methods = inspect.getmembers(Calls, inspect.isfunction)
    keyed = {name for name, one in methods if {"key", "user"} & inspect.signature(one).parameters.keys()}
    assert "jobs" in keyed and {name for name in keyed if name[0] != "_"} <= vars(UserCalls).keys()


async def test_a_call_without_options_stays_within_the_offer():
    port = mock.Mock(**{"begin.side_effect": AssertionError("the call has left")})
    agent = UserAgent(mock.Mock(), port, mock.AsyncMock(**{"admits.return_value": False}), "ann")
    with pytest.raises(PosthouseError, match="no such skill"):
        await agent.call("acme/pdf", b"")


async def test_a_record_outlasts_an_outage_and_not_its_deletion(monkeypatch):
    monkeypatch.setattr(offer, "FRESH_SECONDS", 0)
    monkeypatch.setattr(offer, "REFRESH_SECONDS", 60)
    answers = iter(["record", TransportError("", "timeout"), offer.not_offered(), offer.not_offered()])

    async def fetch():
        if isinstance(answer := next(answers), Exception):
            raise answer
        return answer

    cached = offer.Cached(fetch)
    assert [await cached.get() for _ in range(3)] == ["record"] * 3
    monkeypatch.setattr(offer, "MISSING_SECONDS", 0)
    with pytest.raises(PosthouseError, match="no such skill"):
        await cached.get()
