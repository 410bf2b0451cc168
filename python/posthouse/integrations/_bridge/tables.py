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

    def put(self, name: str, item: Item) -> None:
        self._items[name] = item
        self._items.move_to_end(name)
        if len(self._items) > self._size:
            self._items.popitem(last=False)


class Quota:
    """A caller can take three quarters of what the others leave, and a tenant seven eighths."""

    def __init__(self, total: int) -> None:
        self._free = total
        self._used: Counter[str] = Counter()

    def admits(self, caller: Caller) -> bool:
        return self._used[caller.id] < 3 * self._free and self._used[caller.tenant] < 7 * self._free

    def add(self, caller: Caller, amount: int) -> None:
        self._free -= amount
        for name in (caller.id, caller.tenant):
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
