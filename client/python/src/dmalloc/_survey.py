"""Finds a node that works, by asking many at once."""

from __future__ import annotations

import functools
import time
from collections.abc import Callable, Sequence

from ._config import Endpoint
from ._interrupts import Flag, Task, suppress
from .errors import Error

_GRACE = 0.1  # how long the other nodes get to answer after the first


class Survey:
    """Asks nodes whether they are ready, after one of them has let an attempt time out.

    That node's whole zone may be down. Trying the others in turn would cost a timeout for each that is silent too.
    """

    def __init__(self, suspect: Endpoint, nodes: Sequence[Endpoint], is_ready: Callable[[Endpoint], bool]) -> None:
        self.suspect = suspect
        self.began = time.monotonic()
        self.ready: dict[Endpoint, bool] = {}  # has the nodes that have answered
        self.answered = Flag()  # one has answered, or none will
        self._is_ready = is_ready
        self._pending = dict(enumerate(nodes))
        self._finished = Flag()

    def start(self) -> None:
        for index in list(self._pending):
            with suppress(RuntimeError):  # Python 3.12 starts no threads in exit handlers
                Task("dmalloc-probe", functools.partial(self._ask, index)).start()

    def _ask(self, index: int) -> None:
        node = self._pending[index]
        with suppress(OSError, Error):
            self.ready[node] = self._is_ready(node)
            self.answered.set()

        del self._pending[index]
        if not self._pending:
            self.answered.set()
            self._finished.set()

    def wait(self, limit: float, cancel: Flag | None) -> None:
        """Wait until shortly after the first answer, but at most until the survey is `limit` seconds old."""
        end = self.began + limit
        self.answered.wait(end - time.monotonic(), unless=cancel)
        self._finished.wait(min(_GRACE, end - time.monotonic()), unless=cancel)
