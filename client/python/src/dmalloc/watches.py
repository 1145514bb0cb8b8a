"""An event stream that reconnects by itself."""

from __future__ import annotations

import abc
import functools
import itertools
import math
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Any, Generic, TypeVar

from . import _asyncio, _fork, _numbers, _sse, _wire, errors
from ._config import Endpoint
from ._http import Connection
from ._interrupts import Flag, Task, pass_interrupt, suppress, try_finally
from ._transport import Repeat, Transport, backoff, is_outage

_E = TypeVar("_E")
_T = TypeVar("_T")
_W = TypeVar("_W", bound="Watch[Any]")

_SILENCE = 15.0  # a node sends a comment every 10 s
_PROBE = 4.0  # a node reports within 3 s that it cannot reach the data
_OUTAGE = 3.0  # a watch that has had no node for this long reports it, as a node does that cannot reach the data
_MAX_PROBED = 1 << 20  # bytes; a node that sends as much reaches the data
_MAX_SINCE_ID = 10_000
_CANCEL_CHECK = 0.1  # the longest read for a coroutine; interrupting a read would cost the watch its connection
_FRESH = _sse.Event("state", '{"fresh":true}', None)


class _Outage(Exception):
    """Ends an attempt to reconnect, so that the caller hears of the outage before the timeout."""


class _Stream:
    """The events from one connection."""

    def __init__(self, connection: Connection, progress: int) -> None:
        connection.deadline = math.inf
        self.connection = connection
        self.pending: deque[_sse.Event] = deque()  # at most the events of one read from the socket, or of a probe
        self.progress = progress  # of the watch, when it asked for this stream
        self.received = 0  # bytes
        self.opened = self._heard = time.monotonic()
        self.broken = False
        self.stop_search = Flag()
        self.successors: list[_Stream] = []  # what the search has found; it belongs to the thread that pops it
        self._parser = _sse.Parser()

    def receive(self, deadline: float) -> bool:
        """Read from the socket once, and report whether anything arrived."""
        self.connection.silence = max(min(deadline, self._heard + _SILENCE) - time.monotonic(), 0.001)
        try:
            if chunk := self.connection.read_some():
                self._heard = time.monotonic()
                self.received += len(chunk)
                self.pending.extend(self._parser.feed(chunk))
                return True
        except OSError as error:  # reconnecting reports it if it lasts
            pass_interrupt(error)
            if isinstance(error, TimeoutError) and time.monotonic() < self._heard + _SILENCE:
                return False
        self.broken = True
        return False

    def take_successor(self) -> _Stream | None:
        with suppress(IndexError):
            return self.successors.pop()
        return None

    def close(self) -> None:
        self.broken = True
        self.stop_search.set()
        self.connection.close()
        if successor := self.take_successor():
            successor.close()


class Watch(abc.ABC, Generic[_E]):
    """Events for `for` or `async for`. The watch continues at another node if its node fails or is cut off.

    It reads only when asked, so it has no growing queue. Any thread may close it. It reports an outage with a
    "state" event. If no node then accepts it within the heap's timeout, it raises the error but keeps its position, and
    the next call tries again. With `retry_forever`, it tries again by itself.
    """

    def __init__(self, transport: Transport, last_id: str | None, retry_forever: bool) -> None:
        self._transport = transport
        self._retry_forever = retry_forever
        self._progress = 0  # counts the events that have changed where a new stream must begin
        self._last_id = last_id
        self._since_id: dict[str, int] = {}  # the version of each key delivered since, which a new stream would repeat
        self._fresh = True  # as the caller was last told
        self._outage_due = False  # the caller must be told next that the watch has no node
        self._closed = Flag()
        self._failures = 0
        self._lost: float | None = None  # when the watch lost its node, until it has another
        self._after_fork()
        _fork.register(self)
        self._connect(self._closed)

    @abc.abstractmethod
    def _request(self) -> dict[str, Any]:
        """Return the arguments of Transport.request that open or resume the stream."""

    @abc.abstractmethod
    def _convert(self, kind: str, data: Any) -> _E | None:
        """Return the event for the caller, or None to skip it. Advance any position of its own last."""

    def _after_fork(self) -> None:
        self._reading = threading.RLock()  # unlike a Lock, it knows whether an interrupted thread has acquired it
        self._readers: set[int] = set()
        self._stream: _Stream | None = None

    def poll(self, timeout: _wire.Duration | None = None) -> _E | None:
        """Return the next event, or None after the timeout. Reconnecting can add up to the heap's timeout."""
        limit = math.inf if timeout is None else _wire.seconds(timeout, "timeout")
        deadline = time.monotonic() + limit
        return self._as_reader(limit, lambda: self._next(deadline))

    def _as_reader(self, limit: float, action: Callable[[], _T]) -> _T | None:
        """Run the action as the only reader. Return None if another thread is still reading after `limit` seconds."""

        def read() -> _T | None:
            self._readers.add(threading.get_ident())
            if not self._reading.acquire(timeout=min(limit, threading.TIMEOUT_MAX)):
                return None
            try:
                return action()
            except BaseException:
                self._disconnect()  # an interrupt may have dropped bytes or an event, but the position is still right
                raise

        def leave() -> None:
            with suppress(RuntimeError):
                self._reading.release()
            self._readers.discard(threading.get_ident())
            if self._closed.is_set():
                self.close()

        return try_finally(read, leave)

    def _next(self, deadline: float) -> _E | None:
        progress = True
        while (event := self._take()) is None and (progress or time.monotonic() < deadline):
            progress = self._receive(deadline, self._closed)
        return event

    def _take(self) -> _E | None:
        """Return the next event that has been received, and advance the position. It never waits."""
        while not self._closed.is_set():
            stream = self._stream
            if self._outage_due:
                event = self._convert("state", {"fresh": False})
                self._fresh, self._outage_due = False, False
                return event
            elif stream is not None and stream.pending:
                event = self._deliver(stream, stream.pending.popleft())
                if event is not None:
                    return event
            elif stream is not None and stream.broken:
                self._leave_node(stream)
            else:
                return None
        raise errors.Closed("the watch has been closed; start a new one")

    def _receive(self, deadline: float, cancel: Flag) -> bool:
        """Reconnect, or read from the socket once, and report whether that succeeded. It delivers nothing."""
        stream = self._stream
        if stream is None:
            self._reconnect(cancel)
            return self._stream is not None
        progress = stream.receive(deadline)
        if progress and not stream.broken:  # the program may send no other requests
            self._transport.learn_nodes(stream.connection.endpoint, 0.25, cancel)
        return progress

    def _receive_until_ready(self, cancel: Flag) -> None:
        """Wait until `_take` has something to do."""

        def ready() -> bool:
            stream = self._stream
            if self._outage_due or stream is not None and (stream.pending or stream.broken):
                return True
            self._receive(time.monotonic() + _CANCEL_CHECK, cancel)
            return False

        try:
            self._closed.callbacks.add(cancel.set)
            while not cancel.is_set() and not self._closed.is_set():
                if self._as_reader(_CANCEL_CHECK, ready):
                    return
        finally:
            self._closed.callbacks.discard(cancel.set)

    def _deliver(self, stream: _Stream, raw: _sse.Event) -> _E | None:
        data = None if raw.data is None else _numbers.loads(raw.data)
        if data is not None and raw.kind == "error":
            self._leave_node(stream)
            error = errors.from_json(data["error"])
            if isinstance(error, (errors.Unavailable, errors.Timeout, errors.Busy, errors.Canceled)):
                return None
            raise error
        event = None if data is None else self._convert(raw.kind, data)
        if data is not None and raw.kind == "state":
            stream.stop_search.set()
            if not data["fresh"]:
                stream.stop_search = stop = Flag()
                Task("dmalloc-watch", lambda: self._search(stream, stop)).start()
            self._fresh = data["fresh"]
        if data is not None and "key" in data:
            version = data["version"] if raw.kind == "put" else 0
            if self._since_id.get(data["key"]) == version:
                event = None
            elif raw.id is None and len(self._since_id) < _MAX_SINCE_ID or data["key"] in self._since_id:
                self._since_id[data["key"]] = version
        moved = raw.id not in (None, self._last_id)
        if raw.id is not None:
            self._since_id, self._last_id = {}, raw.id
        if moved or (data is not None and raw.kind != "state"):
            self._progress += 1  # last, so that a search that has seen half of this event counts as outdated
        return event

    def _search(self, current: _Stream, stop: Flag) -> None:
        """Look for a stream that reaches the data. If there is one, make it the successor, and break the current one.

        Until then the watch stays: in an outage of the whole cluster, another node may not accept or resume it. The
        current address is tried too, because behind a load balancer a new connection leads to another node.
        """
        pool = self._transport.pool
        address = current.connection.endpoint
        pool.failed(address)  # its idle connections lead to the same node
        with suppress(errors.Closed):
            for rounds in itertools.count():
                pool.explore(self._transport.attempt_timeout, _PROBE, stop)
                if stop.is_set():
                    return
                pool.check_open()
                for node in pool.successors(address):
                    if found := self._probe(node, stop):
                        pool.preferred = node
                        current.successors.append(found)
                        current.connection.interrupt()
                        if stop.is_set() and (unused := current.take_successor()):
                            unused.close()
                        return
                pool.sleep(8 * backoff(rounds, first=0.125), stop)

    def _probe(self, node: Endpoint, stop: Flag) -> _Stream | None:
        """Open the same watch at a node, and return its unread stream if that is fresh."""
        try:
            stream = self._open(self._transport.with_timeout(self._transport.attempt_timeout), stop, only=node)
        except errors.Closed:
            raise
        except errors.Error:
            return None

        # Documents have no "ready" event, and a large table takes longer, so no complaint in time counts too.
        end = stream.opened + _PROBE
        verdict = None
        while verdict is None and not stream.broken and not stop.is_set():
            stream.receive(end)
            verdict = next((e.kind for e in stream.pending if e.kind in ("ready", "state", "error")), None)
            if verdict is None and (time.monotonic() >= end or stream.received > _MAX_PROBED):
                verdict = "ready"
        if verdict == "ready" and not stream.broken and not stop.is_set():
            return stream
        stream.close()
        return None

    def _open(
        self,
        transport: Transport,
        cancel: Flag,
        only: Endpoint | None = None,
        outage: Callable[[errors.Error], None] | None = None,
    ) -> _Stream:
        progress = self._progress
        headers = {"Last-Event-ID": self._last_id} if self._last_id else None
        connection = transport.request(
            **self._request(), headers=headers, repeat=Repeat.SAFE, stream=True, cancel=cancel, only=only, outage=outage
        ).connection
        assert connection is not None
        return _Stream(connection, progress)

    def _connect(self, cancel: Flag, outage: Callable[[errors.Error], None] | None = None) -> None:
        if self._failures:
            cancel.wait(backoff(self._failures - 1))
        self._use(self._open(self._transport, cancel, outage=outage))

    def _reconnect(self, cancel: Flag) -> None:
        """Connect again, unless the caller must hear of an outage first."""
        lost = self._lost = self._lost or time.monotonic()

        def report(error: errors.Error) -> None:
            if self._fresh and time.monotonic() - lost >= _OUTAGE:
                raise _Outage

        try:
            self._connect(cancel, report)
        except _Outage:
            pass
        except errors.Error as error:
            pass_interrupt(error)
            if not self._retry_forever or not is_outage(error):
                raise
        self._outage_due = self._stream is None and self._fresh

    def _use(self, stream: _Stream) -> None:
        if not self._fresh:  # a new stream reports only that it is not fresh
            stream.pending.appendleft(_FRESH)
        self._lost = None
        self._stream = stream

    def _leave_node(self, stream: _Stream) -> None:
        self._failures = self._failures + 1 if time.monotonic() - stream.opened < _SILENCE else 0
        self._transport.pool.failed(stream.connection.endpoint)
        successor = stream.take_successor()
        self._disconnect()
        if successor is None:
            return
        # A new connection may lead to the old node again, but an outdated stream would repeat events or go back.
        if successor.progress == self._progress:
            self._use(successor)
        else:
            successor.close()

    def _disconnect(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.close()

    def close(self) -> None:
        """End the watch, and any loop over it in another thread."""
        self._closed.set()
        if not self._readers:
            self._disconnect()
        elif stream := self._stream:
            stream.connection.interrupt()  # the last reader closes it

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

    def __aiter__(self: _W) -> _W:
        return self

    async def __anext__(self) -> _E:
        """Return the next event. A thread only receives it, and this task takes it, so a cancellation loses none."""
        try:
            while (event := self._as_reader(0, self._take)) is None:
                cancel = Flag()
                await _asyncio.run("dmalloc-watch", functools.partial(self._receive_until_ready, cancel), cancel.set)
        except errors.Closed:
            raise StopAsyncIteration from None
        return event

    async def __aenter__(self: _W) -> _W:
        return self

    async def __aexit__(self, *exception: object) -> None:
        self.close()
