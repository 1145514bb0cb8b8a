"""The views of a table. The inherited ones would send one request for each key, and fail if a key expires meanwhile."""

from __future__ import annotations

import sys
import threading
from collections.abc import ItemsView, Iterator, KeysView, ValuesView
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .tables import Table


def call_site() -> object:
    """Identify the bytecode instruction that has called the calling function, directly or through native code."""
    frame = sys._getframe(1).f_back
    return frame and (id(frame), frame.f_code, frame.f_lasti)


class Copy(threading.local):
    """The values for a `dict(table)`, `{**table}` or `dict.update(table)` that this thread is running.

    These call `keys`, iterate over the result, and then look up each key, which may be gone by then. Python has no hook
    for them, but only they make all of those calls from one instruction. No other lookup gets a value from here.
    """

    def __init__(self) -> None:
        self.site: object = None
        self.values: dict[Any, Any] = {}


class Keys(KeysView[Any]):
    _mapping: Table

    def __init__(self, table: Table, site: object) -> None:
        super().__init__(table)
        self._site = site

    def __iter__(self) -> Iterator[Any]:
        return self._copy() if self._site and call_site() == self._site else iter(self._mapping)

    def _copy(self) -> Iterator[Any]:
        copy = self._mapping._copy
        copy.site, copy.values = self._site, {}
        for row in self._mapping.scan():
            copy.values[row.key] = row.value
            yield row.key


class Items(ItemsView[Any, Any]):
    _mapping: Table

    def __iter__(self) -> Iterator[tuple[Any, Any]]:
        return ((row.key, row.value) for row in self._mapping.scan())


class Values(ValuesView[Any]):
    _mapping: Table

    def __iter__(self) -> Iterator[Any]:
        return (row.value for row in self._mapping.scan())

    def __contains__(self, value: object) -> bool:
        return value in iter(self)
