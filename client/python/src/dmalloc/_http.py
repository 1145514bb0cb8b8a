"""One HTTP/1.1 connection.

The standard library's http.client cannot continue a response after a timeout, which polling a watch requires. Its
buffered reader also has a mutex, which can remain locked in the child of a fork.
"""

from __future__ import annotations

import functools
import math
import re
import select
import socket
import ssl
import time
from collections.abc import Callable, Mapping

from . import _fork, _sockets
from ._config import Endpoint
from ._interrupts import pass_interrupt, suppress
from ._link import SMALL, Turn, Window, link_to, poll_interval

_MAX_HEAD = 64 << 10
_RECEIVE = 64 << 10
_EARLY_WAIT = 0.02  # seconds; a nearby node responds within them, so its client wakes up only once
_STATUS = re.compile(r"HTTP/1\.([01]) ([1-5][0-9][0-9])(?: .*)?")
_LENGTH = re.compile("[0-9]{1,18}")
_CHUNK = re.compile(rb"([0-9a-fA-F]{1,15})[ \t]*(?:;.*)?")


class ProtocolError(ConnectionError):
    """The peer sent something that is not a valid response."""


class Connection:
    """A connection that one thread uses at a time. Any thread may call `interrupt`."""

    def __init__(self, sock: socket.socket, endpoint: Endpoint, path: _sockets.Path = _sockets.Path()) -> None:
        self.endpoint = endpoint
        self.silence = 5.0  # how long no bytes may move
        self.deadline = math.inf
        self._socket = sock
        self._host = str(endpoint)
        self._timeout: float | None = None  # of the socket, if it is known; setting it takes a system call
        self._poll: select.poll | None = None  # tells whether the socket is readable; Windows has none
        self._buffer = bytearray()
        self._left: int | None = 0  # in the body or its current chunk; None if it ends with the connection
        self._chunked = False
        self._trailers = False
        self._keep_alive = False

        link = link_to(endpoint.host)
        link.note_round_trip(path.round_trip)
        self._outbound = Window(link.outbound, path.segment_size)
        self._inbound = Window(link.inbound, path.segment_size)
        self._in_flight = 0  # bytes of a transfer that were sent, and are not known to have arrived
        _fork.register(self)

    @classmethod
    def open(cls, endpoint: Endpoint, tls: ssl.SSLContext | None, timeout: float) -> Connection:
        sock = _sockets.connect(endpoint, timeout)
        try:
            _sockets.configure(sock)
            path = _sockets.path_of(sock)
            if endpoint.secure:
                assert tls is not None
                sock = tls.wrap_socket(sock, server_hostname=endpoint.host)
        except BaseException:
            sock.close()
            raise
        connection = cls(sock, endpoint, path)
        if hasattr(select, "poll"):
            connection._poll = select.poll()
            connection._poll.register(sock, select.POLLIN)
        return connection

    def close(self) -> None:
        self._keep_alive = False
        self._socket.close()

    def abandon(self) -> None:
        """Close the connection, and drop what the kernels at both ends have queued for it."""
        _sockets.discard_on_close(self._socket)
        self.close()

    def _after_fork(self) -> None:
        self.close()  # this sends nothing, so the parent's connection continues

    def interrupt(self) -> None:
        """Make the thread that uses the connection fail now."""
        with suppress(OSError):
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)  # SSLSocket.shutdown is not thread-safe

    @property
    def reusable(self) -> bool:
        return self._keep_alive and self._left == 0 and not self._chunked and not self._buffer

    def still_open(self) -> bool:
        """Report whether the peer has left an idle connection open."""
        if self._poll is not None and not self._poll.poll(0):
            return True
        try:  # with TLS, what has arrived may be only a session ticket
            self._set_timeout(0)
            self._socket.recv(1)
        except OSError as error:
            pass_interrupt(error)
            return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
        return False

    def exchange(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes | memoryview,
        keep_waiting: Callable[[], bool] | None = None,
        turn: Turn | None = None,
    ) -> tuple[int, dict[str, str]]:
        """Send a request, and return the response's status and its headers, with names in lower case.

        keep_waiting is asked after each period of silence before the response. turn is that of the body, or that of
        the response if the body is small.
        """
        lines = [f"{method} {target} HTTP/1.1\r\nHost: {self._host}", *map(": ".join, headers.items())]
        if method not in ("GET", "HEAD"):
            lines.append(f"Content-Length: {len(body)}")
        head = ("\r\n".join(lines) + "\r\n\r\n").encode()

        self._keep_alive = complete = False
        try:
            if len(body) <= SMALL:
                self._inbound.begin(turn)
                self._send(head + body)
            else:
                self._inbound.begin(None)
                self._outbound.begin(turn)
                self._transfer(head, body)
            complete = True
        except (ConnectionError, ssl.SSLError) as error:  # a node that refuses a request does not read its body
            pass_interrupt(error)

        while True:
            try:
                response = self._read_head(method)
            except TimeoutError as error:
                pass_interrupt(error)
                if keep_waiting is None or not keep_waiting():
                    raise
            else:
                self._keep_alive &= complete
                return response

    def _send(self, data: bytes | memoryview) -> None:
        view = memoryview(data)
        while view:
            self._arm()
            view = view[self._socket.send(view) :]

    def _transfer(self, head: bytes, body: bytes | memoryview) -> None:
        """Send a request within the window, and wait until it has arrived. Only then does the node's silence count."""
        self._in_flight = 0
        for part in [head + body] if len(body) <= _RECEIVE else [head, body]:
            view = memoryview(part)
            while view:
                self._await_delivery(self._has_room, functools.partial(_sockets.pause, self._socket))
                self._arm()
                room = max(self._outbound.size() - self._in_flight, SMALL)
                count = self._socket.send(view[: min(room, _sockets.MAX_UNSENT)])
                self._in_flight += count
                view = view[count:]

        self._await_delivery(lambda: not self._in_flight or bool(self._buffer), self._receive_early)
        self._outbound.end()

    def _has_room(self) -> bool:
        return self._in_flight + SMALL <= self._outbound.size()

    def _await_delivery(self, enough: Callable[[], bool], pause: Callable[[float], None]) -> None:
        """Wait until the peer has acknowledged enough. Each acknowledgment is a sign of life."""
        began = moved = time.monotonic()
        while True:
            now = time.monotonic()
            arrived = self._in_flight - _sockets.unacknowledged(self._socket)
            if arrived > 0:  # with TLS, the kernel has a few more bytes than were counted here
                self._in_flight -= arrived
                self._outbound.delivered(arrived)
                moved = now
            if enough():
                return
            if now >= min(moved + self.silence, self.deadline):
                raise TimeoutError("timed out")
            pause(poll_interval(now - began))

    def _receive_early(self, seconds: float) -> None:
        """Wait briefly for the response, which often carries the last acknowledgment."""
        self._set_timeout(max(seconds, _EARLY_WAIT))
        with suppress(TimeoutError):
            self._receive()

    def _read_head(self, method: str) -> tuple[int, dict[str, str]]:
        status = 100
        while status < 200:
            first, *lines = self._until(b"\r\n\r\n").decode("latin-1").split("\r\n")
            match = _STATUS.fullmatch(first)
            if not match:
                raise ProtocolError(f"the response is not HTTP: {first[:40]!r}")
            status = int(match[2])
            persistent = match[1] == "1"
        headers = {}
        for line in lines:
            name, _, value = line.partition(":")
            headers[name.lower()] = value.strip()
        length = headers.get("content-length")
        self._left, self._chunked, self._trailers = 0, False, False
        if method == "HEAD" or status in (204, 304):
            pass
        elif headers.get("transfer-encoding", "").lower() == "chunked":
            self._chunked = True
        elif length is None:
            self._left = None
        elif _LENGTH.fullmatch(length):
            self._left = int(length)
        else:
            raise ProtocolError(f"the response has an invalid Content-Length: {length[:40]!r}")
        self._keep_alive = persistent and "close" not in headers.get("connection", "").lower()
        return status, headers

    def read_some(self) -> bytes:
        """Return the next bytes of the body, or none at its end. After a TimeoutError, it can be called again."""
        while self._chunked and self._left == 0:
            line = self._until(b"\r\n")
            if self._trailers:
                self._chunked = bool(line)
            elif line:  # an empty line ends the previous chunk
                match = _CHUNK.fullmatch(line)
                if not match:
                    raise ProtocolError(f"the response has an invalid chunk size: {line[:40]!r}")
                self._left = int(match[1], 16)
                self._trailers = self._left == 0
        if self._left == 0:
            return b""
        if not self._buffer:
            self._fill(may_end=self._left is None)
        data = bytes(self._buffer[: self._left])
        del self._buffer[: len(data)]
        self._received(len(data))
        if self._left is not None:
            self._left -= len(data)
        return data

    def read_all(self) -> bytes:
        if self._left == len(self._buffer) and not self._chunked:  # a small body arrives with the head
            body = bytes(self._buffer)
            self._buffer.clear()
            self._left = 0
            self._received(len(body))
            return body
        return b"".join(iter(self.read_some, b""))

    def read_into(self, view: memoryview) -> None:
        """Receive a body of exactly the view's size, without an intermediate copy where possible."""
        while view:
            if self._left and not self._buffer:
                self._arm()
                count = self._socket.recv_into(view[: self._left])
                self._left -= count
                self._received(count)
            else:
                data = self.read_some()
                count = len(data)
                if count > len(view):
                    break
                view[:count] = data
            if not count:
                break
            view = view[count:]
        if view or self.read_some():
            raise ProtocolError("the response does not have the requested length")

    def _received(self, count: int) -> None:
        """Adjust the window to the arrival of a part of a body."""
        self._inbound.delivered(count)
        if self._inbound.is_transfer:
            _sockets.limit_incoming(self._socket, self._inbound.size())

    def _until(self, separator: bytes) -> bytes:
        while (end := self._buffer.find(separator)) < 0:
            if len(self._buffer) > _MAX_HEAD:
                raise ProtocolError(f"the response has a header of more than {_MAX_HEAD} bytes")
            self._fill()
        data = bytes(self._buffer[:end])
        del self._buffer[: end + len(separator)]
        return data

    def _fill(self, may_end: bool = False) -> None:
        self._arm()
        self._receive(may_end)

    def _receive(self, may_end: bool = False) -> None:
        data = self._socket.recv(_RECEIVE)
        if not data and not may_end:
            raise ConnectionError("the connection was closed before the response was complete")
        self._buffer += data

    def _arm(self) -> None:
        timeout = min(self.silence, self.deadline - time.monotonic())
        if timeout <= 0:
            raise TimeoutError("timed out")
        if timeout != self._timeout:
            self._set_timeout(timeout)

    def _set_timeout(self, timeout: float) -> None:
        self._timeout = None  # an interrupt must not leave the two different
        self._socket.settimeout(timeout)
        self._timeout = timeout
