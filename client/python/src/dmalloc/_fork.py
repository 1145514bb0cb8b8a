"""Resets objects in the child of a fork, which inherits sockets and locked mutexes but no threads."""

import os
import weakref
from typing import Protocol


class Resettable(Protocol):
    def _after_fork(self) -> None:
        """Replace mutexes and forget the parent's resources, without blocking or sending anything."""


# The callback of a WeakSet is Python code, where an interrupt would be printed and ignored.
_objects: "set[weakref.ref[Resettable]]" = set()


def register(target: Resettable) -> None:
    """Call `target._after_fork` in every child, for as long as the target lives."""
    _objects.add(weakref.ref(target, _objects.discard))


def _reset_all() -> None:
    for reference in _objects.copy():
        if (target := reference()) is not None:
            target._after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_all)
