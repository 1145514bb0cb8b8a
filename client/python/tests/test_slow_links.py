"""On a slow link, moving bytes are a sign of life, so a long request or response crosses it only once.

The link is simulated on a clock that skips its waits, so no result depends on the speed of the machine.
"""

import math
import socket
import sys

import pytest

import dmalloc
from dmalloc import _http, _sockets
from dmalloc._config import Endpoint
from harness import PATIENCE

# These have the ratio of 1 Mbit/s to the default attempt_timeout. They are scaled so that real delays do not matter.
SCALE = 40
RATE = 125_000 / SCALE  # bytes a second
SILENCE = 3 * SCALE
TIMEOUT = 30 * SCALE

SIZE = 990_000  # takes more than twice as long as SILENCE
SEND_BUFFER = 4 << 20  # the most that Linux queues for a socket by default

pytestmark = pytest.mark.skipif(not hasattr(socket, "TCP_NOTSENT_LOWAT"), reason="the kernel's queue cannot be limited")


class Link:
    """Counts the bytes of its sockets. After `capacity` bytes it carries no more."""

    def __init__(self, clock):
        self.clock = clock
        self.sent = self.received = 0
        self.capacity = math.inf


class SlowSocket(socket.socket):
    """Delivers at once, but advances the clock and times out as if the bytes crossed a slow link."""

    def __init__(self, link, sock):
        super().__init__(fileno=sock.detach())
        self.link = link
        self.queued = 0  # the bytes that the kernel has accepted, but has not sent yet

    def wait(self, seconds):
        if self.link.sent + self.link.received > self.link.capacity:
            seconds = math.inf
        self.link.clock.advance(min(seconds, self.gettimeout()))
        if seconds > self.gettimeout():
            raise TimeoutError("timed out")

    def drain(self, down_to):
        self.wait(max(self.queued - down_to, 0) / RATE)
        self.queued = min(self.queued, down_to)

    def send(self, data):
        self.drain(self.getsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT) or SEND_BUFFER)
        self.sendall(data)
        self.queued += len(data)
        self.link.sent += len(data)
        return len(data)

    def recv(self, size):
        self.drain(0)  # a node responds only to a whole request
        data = super().recv(min(size, 16 << 10))
        self.wait(len(data) / RATE)
        self.link.received += len(data)
        return data

    def recv_into(self, view):
        data = self.recv(len(view))
        view[: len(data)] = data
        return len(data)


@pytest.fixture
def link(clock, monkeypatch):
    link, connect = Link(clock), _sockets.connect

    def connect_slowly(endpoint, timeout):
        sock = SlowSocket(link, connect(endpoint, timeout))
        sock.settimeout(timeout)
        return sock

    monkeypatch.setattr(_sockets, "connect", connect_slowly)
    return link


@pytest.fixture
def distant(cluster, link):
    with cluster.connect(timeout=TIMEOUT, attempt_timeout=SILENCE) as heap:
        yield heap


def test_a_large_value_crosses_the_link_once(distant, link, name, rng):
    table, value = distant.create_table(name, values="bytes"), rng.randbytes(SIZE)
    table["k"] = value
    assert table["k"] == value
    assert SIZE < link.sent < 1.05 * SIZE
    assert SIZE < link.received < 1.05 * SIZE


def test_a_large_block_crosses_the_link_once(distant, link, rng):
    block, data = distant.malloc(SIZE), rng.randbytes(SIZE)
    block.write(data)
    assert block.read() == data
    assert SIZE < link.sent < 1.05 * SIZE
    assert SIZE < link.received < 1.05 * SIZE
    block.free()


def test_a_timeout_during_a_transfer_blames_the_link(distant, direct, link):
    block = direct.malloc(SIZE)
    hurried = distant.with_timeout(SIZE / RATE / 2).block(block.address)
    with pytest.raises(dmalloc.Timeout, match="still crossing the link.*raise timeout"):
        hurried.read()
    with pytest.raises(dmalloc.OutcomeUnknown, match="still crossing the link.*raise timeout"):
        hurried.write(bytes(SIZE))


@pytest.mark.parametrize("method, body", [("GET", b""), ("PUT", bytes(SIZE))], ids=["response", "request"])
def test_an_attempt_ends_once_its_bytes_stop(direct, cluster, link, clock, method, body):
    block = direct.malloc(SIZE)
    host, port = cluster.addresses[0].rsplit(":", 1)
    connection = _http.Connection.open(Endpoint(host, int(port), False), None, PATIENCE)
    connection.silence = SILENCE
    link.capacity = 0.8 * SIZE

    with pytest.raises(TimeoutError):
        connection.exchange(method, f"/v1/memory/{block.address:#x}" + ("" if body else f"?size={SIZE}"), {}, body)
        connection.read_all()
    connection.close()
    assert 2 * SILENCE < clock.skipped < SIZE / RATE + SILENCE


@pytest.mark.skipif(sys.platform != "linux", reason="the limit is that of Linux")
def test_the_kernel_queues_little_of_a_request():
    """SlowSocket relies on this."""
    with socket.socket() as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        server.bind(("127.0.0.1", 0))
        server.listen()
        connection = _http.Connection.open(Endpoint(*server.getsockname(), False), None, PATIENCE)
        with connection._socket as sock:
            sock.setblocking(False)
            assert sock.send(bytes(SEND_BUFFER)) < RATE * SILENCE
