"""The connections to a cluster, and the choice of the node."""

from __future__ import annotations

import ssl
import threading
import time
import weakref

from . import _fork
from ._config import Endpoint
from ._http import Connection
from .errors import Closed

_MAX_IDLE = 16  # connections per node
_IDLE_TIME = 30.0  # a node closes an idle connection after 60 s


class Pool:
    """All threads use one node until it fails, so a hung node delays each of them only once."""

    def __init__(self, endpoints: list[Endpoint], tls: ssl.SSLContext | None) -> None:
        self.endpoints = endpoints
        self.preferred = 0
        self._tls = tls
        self._closed = False
        self._after_fork()
        _fork.register(self)

    def _after_fork(self) -> None:
        self._mutex = threading.Condition()
        self._idle: dict[Endpoint, list[tuple[Connection, float]]] = {endpoint: [] for endpoint in self.endpoints}
        self._busy: weakref.WeakSet[Connection] = weakref.WeakSet()

    def __reduce__(self) -> str:
        raise TypeError("cannot pickle a dmalloc heap or its objects; pass a name, and open it in the other process")

    def failed(self, endpoint: Endpoint) -> None:
        with self._mutex:
            if self.endpoints[self.preferred] == endpoint:
                self.preferred = (self.preferred + 1) % len(self.endpoints)
            self._close_idle(endpoint)  # after a host has crashed, each of them would hang

    def take(self, endpoint: Endpoint, timeout: float, fresh: bool) -> Connection:
        with self._mutex:
            self.check_open()
            while self._idle[endpoint] and not fresh:
                connection, since = self._idle[endpoint].pop()
                if time.monotonic() - since < _IDLE_TIME and connection.still_open():
                    self._busy.add(connection)
                    return connection
                connection.close()
        connection = Connection.open(endpoint, self._tls, timeout)
        with self._mutex:
            if self._closed:
                connection.close()
            self.check_open()
            self._busy.add(connection)
        return connection

    def give_back(self, connection: Connection) -> None:
        with self._mutex:
            idle = self._idle[connection.endpoint]
            if connection in self._busy and connection.reusable and not self._closed and len(idle) < _MAX_IDLE:
                idle.append((connection, time.monotonic()))
            else:
                connection.close()
            self._busy.discard(connection)

    def sleep(self, seconds: float) -> None:
        """Wait, but no longer than the pool is open."""
        with self._mutex:
            self._mutex.wait_for(lambda: self._closed, seconds)

    def check_open(self) -> None:
        if self._closed:
            raise Closed("the heap has been closed; call dmalloc.connect again")

    def close(self) -> None:
        with self._mutex:
            self._closed = True
            for endpoint in self.endpoints:
                self._close_idle(endpoint)
            for connection in self._busy:
                connection.interrupt()
            self._mutex.notify_all()

    def _close_idle(self, endpoint: Endpoint) -> None:
        while self._idle[endpoint]:
            self._idle[endpoint].pop()[0].close()
