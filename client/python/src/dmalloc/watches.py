"""An event stream that reconnects by itself."""

from __future__ import annotations

import abc
import json
import math
import threading
import time
from collections import deque
from typing import Any, Generic, TypeVar

from . import _fork, _sse, _wire, errors
from ._http import Connection
from ._interrupts import Flag
from ._transport import Repeat, Transport, backoff

_E = TypeVar("_E")
_W = TypeVar("_W", bound="Watch[Any]")

_SILENCE = 15.0  # a node sends a comment every 10 s


class Watch(abc.ABC, Generic[_E]):
    """An iterator over events, which continues at another node if its node fails.

    It reads only when asked, so it has no thread and no growing queue. Any thread may close it. If no node accepts it
    within the heap's timeout, it raises the error but keeps its position, and the next call tries again.
    """

    def __init__(self, transport: Transport, last_id: str | None = None) -> None:
        self._transport = transport
        self._last_id = last_id
        self._closed = Flag()
        self._failures = 0
        self._after_fork()
        _fork.register(self)
        self._connect()

    @abc.abstractmethod
    def _request(self) -> dict[str, Any]:
        """Return the arguments of Transport.request that open or resume the stream."""

    @abc.abstractmethod
    def _convert(self, kind: str, data: Any) -> _E | None:
        """Return the event for the caller, or None to skip it."""

    def _after_fork(self) -> None:
        if not self._closed.is_set():
            self._closed = Flag()
        self._reading = threading.Lock()
        self._connection: Connection | None = None
        self._pending: deque[_sse.Event] = deque()  # at most the events of one read from the socket

    def poll(self, timeout: _wire.Duration | None = None) -> _E | None:
        """Return the next event, or None after the timeout. Reconnecting can add up to the heap's timeout."""
        limit = math.inf if timeout is None else _wire.seconds(timeout, "timeout")
        deadline = time.monotonic() + limit
        if not self._reading.acquire(timeout=min(limit, threading.TIMEOUT_MAX)):
            return None
        try:
            return self._next(deadline)
        finally:
            self._reading.release()
            if self._closed.is_set():
                self.close()

    def _next(self, deadline: float) -> _E | None:
        progress = True
        while not self._closed.is_set():
            if self._pending:
                event = self._deliver(self._pending.popleft())
                if event is not None:
                    return event
            elif not progress and time.monotonic() >= deadline:
                return None
            else:
                progress = self._receive(deadline)
        raise errors.Closed("the watch has been closed; start a new one")

    def _deliver(self, raw: _sse.Event) -> _E | None:
        if raw.id is not None:
            self._last_id = raw.id
        if raw.data is None:
            return None
        data = json.loads(raw.data)
        if raw.kind != "error":
            return self._convert(raw.kind, data)
        self._disconnect()
        error = errors.from_json(data["error"])
        if isinstance(error, (errors.Unavailable, errors.Timeout, errors.Busy, errors.Canceled)):
            return None
        raise error

    def _connect(self) -> Connection:
        if self._failures:
            self._closed.wait(backoff(self._failures - 1))
        connection = self._transport.request(
            **self._request(),
            headers={"Last-Event-ID": self._last_id} if self._last_id else None,
            repeat=Repeat.SAFE,
            stream=True,
            cancel=self._closed,
        ).connection
        assert connection is not None
        connection.deadline = math.inf
        self._parser = _sse.Parser()
        self._opened = self._heard = time.monotonic()
        self._connection = connection
        return connection

    def _receive(self, deadline: float) -> bool:
        """Read from the socket once, and report whether anything arrived."""
        connection = self._connection or self._connect()
        if self._closed.is_set():  # close may not have seen the new connection
            return False
        connection.silence = max(min(deadline, self._heard + _SILENCE) - time.monotonic(), 0.001)
        try:
            if chunk := connection.read_some():
                self._heard = time.monotonic()
                self._pending.extend(self._parser.feed(chunk))
                return True
        except TimeoutError:
            if time.monotonic() < self._heard + _SILENCE:
                return False
        except OSError:
            pass  # reconnecting reports the error if it lasts
        self._disconnect()
        return False

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        self._pending.clear()
        if connection is not None:
            self._failures = self._failures + 1 if time.monotonic() - self._opened < _SILENCE else 0
            self._transport.pool.give_back(connection)
            if not self._closed.is_set():
                self._transport.pool.failed(connection.endpoint)

    def close(self) -> None:
        """End the watch, and any loop over it in another thread."""
        if not self._closed.is_set():
            self._closed.set()
        if self._reading.acquire(blocking=False):
            try:
                self._disconnect()
            finally:
                self._reading.release()
        elif connection := self._connection:
            connection.interrupt()

    def __iter__(self: _W) -> _W:
        return self

    def __next__(self) -> _E:
        try:
            event = self.poll()
        except errors.Closed:
            raise StopIteration from None
        assert event is not None
        return event

    def __enter__(self: _W) -> _W:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
