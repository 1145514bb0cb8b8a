"""Resets objects in the child of a fork, which inherits sockets and locked mutexes but no threads."""

import os
import weakref
from typing import Protocol


class Resettable(Protocol):
    def _after_fork(self) -> None:
        """Replace mutexes and forget the parent's resources, without blocking or sending anything."""


_objects: "weakref.WeakSet[Resettable]" = weakref.WeakSet()


def register(target: Resettable) -> None:
    """Call `target._after_fork` in every child, for as long as the target lives."""
    _objects.add(target)


def _reset_all() -> None:
    for target in list(_objects):
        target._after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_all)
