"""Bounds the memory that a bridge spends on its peers."""

from __future__ import annotations

import contextlib
from collections import Counter, OrderedDict
from collections.abc import Iterator
from typing import Generic, TypeVar

from ...call import Caller

Item = TypeVar("Item")


class Recent(Generic[Item]):
    """A table that forgets the entry that was used longest ago."""

    def __init__(self, size: int = 10_000) -> None:
        self._size = size
        self._items: OrderedDict[str, Item] = OrderedDict()

    def get(self, name: str) -> Item | None:
        if name in self._items:
            self._items.move_to_end(name)
        return self._items.get(name)

    def pop(self, name: str) -> Item | None:
        return self._items.pop(name, None)

    def put(self, name: str, item: Item) -> None:
        self._items[name] = item
        self._items.move_to_end(name)
        if len(self._items) > self._size:
            self._items.popitem(last=False)


class RecentNames:
    """A set that forgets the name that was used longest ago. A user with a tenth of its size loses their own."""

    def __init__(self, size: int) -> None:
        self._size = size
        # Each name has the id of the user who has added it. That is empty for all callers without a user.
        self._users: OrderedDict[str, str] = OrderedDict()
        self._by_user: dict[str, OrderedDict[str, None]] = {}

    def has(self, name: str) -> bool:
        if name in self._users:
            self._users.move_to_end(name)
            self._by_user[self._users[name]].move_to_end(name)
        return name in self._users

    def add(self, name: str, caller: Caller) -> None:
        if self.has(name):
            return
        user = self._users[name] = caller.id if caller.user else ""
        own = self._by_user.setdefault(user, OrderedDict())
        own[name] = None
        if user and len(own) > self._size // 10:
            self._remove(next(iter(own)))
        elif len(self._users) > self._size:
            self._remove(next(iter(self._users)))

    def _remove(self, name: str) -> None:
        user = self._users.pop(name)
        del self._by_user[user][name]
        if not self._by_user[user]:
            del self._by_user[user]


class Quota:
    """A tenant can take seven eighths of what the others leave, an agent three quarters, and one of its users half.

    An agent can claim any number of users, so their use counts as the agent's too."""

    def __init__(self, total: int) -> None:
        self._free = total
        self._used: Counter[str] = Counter()

    @staticmethod
    def _ratios(caller: Caller) -> dict[str, int]:
        """The accounts that a caller uses, each with the ratio of its limit to the free amount."""
        ratios = {caller.tenant: 7, caller.with_user(None).id: 3}
        return ratios if caller.user is None else {**ratios, caller.id: 1}

    def admits(self, caller: Caller) -> bool:
        return all(self._used[name] < ratio * self._free for name, ratio in self._ratios(caller).items())

    def add(self, caller: Caller, amount: int) -> None:
        self._free -= amount
        for name in self._ratios(caller):
            self._used[name] += amount
            if not self._used[name]:
                del self._used[name]

    @contextlib.contextmanager
    def holding(self, caller: Caller, amount: int = 1) -> Iterator[None]:
        self.add(caller, amount)
        try:
            yield
        finally:
            self.add(caller, -amount)
