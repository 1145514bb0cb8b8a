"""The views of a table. The inherited ones would send one request for each key, and fail if a key expires meanwhile."""

from __future__ import annotations

import inspect
import threading
import weakref
from collections.abc import ItemsView, Iterator, KeysView, ValuesView
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .tables import Table


def call_site() -> object:
    """Identify the bytecode instruction that has called the calling function, directly or through native code."""
    frame = inspect.currentframe()  # None in an interpreter without frames
    for _ in range(2):
        frame = frame.f_back if frame else None
    return frame and (id(frame), frame.f_code, frame.f_lasti)


class Copy(threading.local):
    """The values for a `dict(table)`, `{**table}` or `dict.update(table)` that this thread is running.

    These call `keys`, iterate over the result, and then look up each key, which may be gone by then. Python has no hook
    for them, but they make all of those calls from one instruction, and drop the view before they take the first key.
    In an interpreter that does otherwise, each lookup is a request, and raises KeyError if the key is gone.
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
        if self._site and call_site() == self._site:
            return _copy_keys(self._mapping, self._site, weakref.ref(self))
        return iter(self._mapping)


def _copy_keys(table: Table, site: object, view: weakref.ref[Keys]) -> Iterator[Any]:
    if view() is not None:  # not a copy: a thread pool, too, makes all its calls from one instruction
        yield from table
        return
    values: dict[Any, Any] = {}
    table._copy.site, table._copy.values = site, values
    try:
        for row in table.scan():
            values[row.key] = row.value
            yield row.key
    except BaseException:
        values.clear()  # the copy has failed, and will not look them up
        raise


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
