"""The connections to a cluster, and the choice of the node."""

from __future__ import annotations

import ssl
import time
import weakref
from collections import deque

from . import _fork
from ._config import Endpoint
from ._http import Connection
from ._interrupts import Flag, suppress
from .errors import Closed

_MAX_IDLE = 16  # connections per node
_IDLE_TIME = 30.0  # a node closes an idle connection after 60 s


class Pool:
    """All threads use one node until it fails, so a hung node delays each of them only once.

    It has no mutex, which an interrupt could leave locked. A connection belongs to the thread that pops it.
    """

    def __init__(self, endpoints: list[Endpoint], tls: ssl.SSLContext | None) -> None:
        self.endpoints = endpoints
        self.preferred = 0
        self._tls = tls
        self._closed = Flag()
        self._after_fork()
        _fork.register(self)

    def _after_fork(self) -> None:
        self._idle: dict[Endpoint, deque[tuple[Connection, float]]] = {node: deque() for node in self.endpoints}
        self._busy: set[weakref.ref[Connection]] = set()

    def __reduce__(self) -> str:
        raise TypeError("cannot pickle a dmalloc heap or its objects; pass a name, and open it in the other process")

    def failed(self, endpoint: Endpoint) -> None:
        index = self.preferred
        if self.endpoints[index] == endpoint:
            self.preferred = (index + 1) % len(self.endpoints)
        self._close_idle(endpoint)  # after a host has crashed, each of them would hang

    def take(self, endpoint: Endpoint, timeout: float, fresh: bool) -> Connection:
        self.check_open()
        connection = None if fresh else self._take_idle(endpoint)
        connection = connection or Connection.open(endpoint, self._tls, timeout)
        self._busy.add(weakref.ref(connection, self._busy.discard))
        if self._closed.is_set():  # close may not have seen it
            connection.close()
            self.check_open()
        return connection

    def _take_idle(self, endpoint: Endpoint) -> Connection | None:
        with suppress(IndexError):
            while True:
                connection, since = self._idle[endpoint].pop()
                if time.monotonic() - since < _IDLE_TIME and connection.still_open():
                    return connection
                connection.close()
        return None

    def give_back(self, connection: Connection) -> None:
        """Keep a connection whose exchange has ended normally. Any other connection is just closed."""
        self._busy.discard(weakref.ref(connection))
        idle = self._idle[connection.endpoint]
        if connection.reusable and len(idle) < _MAX_IDLE:
            idle.append((connection, time.monotonic()))
        else:
            connection.close()
        if self._closed.is_set():
            self._close_idle(connection.endpoint)

    def sleep(self, seconds: float, cancel: Flag | None = None) -> None:
        """Wait, but no longer than the pool is open."""
        self._closed.wait(seconds, unless=cancel)

    def check_open(self) -> None:
        if self._closed.is_set():
            raise Closed("the heap has been closed; call dmalloc.connect again")

    def close(self) -> None:
        self._closed.set()
        for reference in self._busy.copy():
            if connection := reference():
                connection.interrupt()
        for endpoint in self.endpoints:
            self._close_idle(endpoint)

    def _close_idle(self, endpoint: Endpoint) -> None:
        with suppress(IndexError):
            while True:
                self._idle[endpoint].pop()[0].close()
