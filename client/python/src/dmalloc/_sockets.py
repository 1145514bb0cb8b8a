"""Opens TCP sockets, and hides how systems differ in their options."""

from __future__ import annotations

import select
import socket
import struct
import sys
from typing import NamedTuple

from ._config import Endpoint
from ._interrupts import is_interrupt, suppress

if sys.platform == "linux":
    import fcntl
    import termios

MAX_UNSENT = 128 << 10  # on a slow link, this much must leave the kernel within the silence limit
# TCP_USER_TIMEOUT in milliseconds, and TCP_RXT_CONNDROPTIME and TCP_MAXRT in seconds. Python lacks some of the names.
_RETRANSMISSION_LIMIT = {"linux": (18, 8000), "darwin": (0x80, 8), "win32": (5, 8)}
_TCP_INFO = struct.Struct("16xI48xI")  # tcpi_snd_mss, and tcpi_rtt in microseconds
_NO_LINGER = struct.pack("HH" if sys.platform == "win32" else "ii", 1, 0)
_MAX_WINDOW = 1 << 30  # of TCP


class Path(NamedTuple):
    """What the handshake has shown."""

    segment_size: int = 1460
    round_trip: float = 0.0


def connect(endpoint: Endpoint, timeout: float) -> socket.socket:
    """Like socket.create_connection, which would take an interrupt for the failure of an address."""
    addresses = socket.getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_STREAM)
    while True:
        family, kind, protocol, _, address = addresses.pop(0)
        sock = None
        try:
            sock = socket.socket(family, kind, protocol)
            sock.settimeout(timeout)
            sock.connect(address)
            return sock
        except BaseException as error:
            if sock is not None:
                sock.close()
            if not addresses or not isinstance(error, OSError) or is_interrupt(error):
                raise


def configure(sock: socket.socket) -> None:
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    _detect_dead_peer(sock)
    _limit_unsent(sock)


def _detect_dead_peer(sock: socket.socket) -> None:
    """Make the socket fail when the node's machine has not answered for 8 s, however long the request may wait."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    keepalive = {"TCP_KEEPIDLE": 4, "TCP_KEEPALIVE": 4, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 4}
    options = [(getattr(socket, name), value) for name, value in keepalive.items() if hasattr(socket, name)]
    if sys.platform in _RETRANSMISSION_LIMIT:  # keepalive does not run while data is unacknowledged
        options.append(_RETRANSMISSION_LIMIT[sys.platform])
    for option, value in options:
        with suppress(OSError):  # without an option, the request's timeout still applies
            sock.setsockopt(socket.IPPROTO_TCP, option, value)


def _limit_unsent(sock: socket.socket) -> None:
    """Keep the kernel from queuing megabytes. The time until they have left would look like the node's silence."""
    if hasattr(socket, "TCP_NOTSENT_LOWAT"):
        with suppress(OSError):  # then a request on a slow link may be sent more than once
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, MAX_UNSENT)


def path_of(sock: socket.socket) -> Path:
    if sys.platform == "linux":
        with suppress(OSError, struct.error):
            info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            segment_size, microseconds = _TCP_INFO.unpack(info)
            return Path(max(segment_size, Path().segment_size), microseconds / 1e6)
    return Path()


def unacknowledged(sock: socket.socket) -> int:
    """Return how many of the bytes given to the kernel the peer has not acknowledged, or 0 if that is not known."""
    if sys.platform == "linux" and sock.fileno() >= 0:
        with suppress(OSError):
            return int.from_bytes(fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    return 0


def pause(sock: socket.socket, seconds: float) -> None:
    """Wait, but raise an error as soon as the connection is reset or shut down. Windows does not support this."""
    failures = select.poll()
    failures.register(sock, 0)
    if failures.poll(1000 * seconds):
        raise ConnectionError("the connection was closed before the request was complete")


def limit_incoming(sock: socket.socket, size: int) -> None:
    """Limit the bytes that the peer may have in flight. Linux replaces the limit whenever it enlarges its buffer."""
    if sys.platform == "linux":  # SO_RCVBUF is portable, but would end that growth for good, and so slow a fast link
        with suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_WINDOW_CLAMP, min(size, _MAX_WINDOW))


def discard_on_close(sock: socket.socket) -> None:
    """Make `close` reset the connection. Otherwise the kernel would go on sending what it has queued."""
    with suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
