"""The words of an agent's card, by which the catalogue finds it."""

from __future__ import annotations

from ..._calls.listing import Profile, join_words
from .wire import Message


def card_profile(card: Message) -> Profile:
    if card is None:
        return Profile()
    return Profile(
        join_words(card.name, card.description),
        [
            join_words(one.name or one.id, one.description, one.tags and f"({', '.join(one.tags)})")
            for one in card.skills
        ],
        [example for one in card.skills for example in one.examples],
    )
