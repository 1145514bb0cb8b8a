"""The limit on the bytes in flight. TestClientScenarios in internal/e2e checks its effect on a real router's queue."""

import math
import socket
import sys
import time

import pytest

import dmalloc
from dmalloc import _http, _link, _sockets, _transport
from dmalloc._config import Endpoint
from harness import PATIENCE

SEGMENT = 1460
MEGABIT = 125_000  # bytes a second
LARGE = 1_000_000

linux_only = pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows and limits the bytes in flight")


@pytest.fixture
def still(clock):
    """A clock that stands still until the test advances it."""
    clock.real = lambda: 0
    return clock


@pytest.fixture
def line(still):
    link = _link.Link()
    link.note_round_trip(0.02)
    return link.outbound


def transfer(clock, window, rate, round_trip, seconds):
    """Send a window in each round trip, which a queue at the bottleneck prolongs. Return the last round trip."""
    end = clock() + seconds
    while clock() < end:
        size = window.size()
        took = max(round_trip, size / rate)
        for _ in range(10):
            clock.advance(took / 10)
            window.delivered(size // 10)
    return took


def never(seconds):
    pytest.fail("the transfer had to wait, want it to start at once")


def start(line, size):
    turn = _link.Turn(line, _link.Size(size))
    turn.wait(math.inf, math.inf, never)
    return turn


def must_wait(line, size):
    turn = _link.Turn(line, size)
    try:
        turn.wait(time.monotonic(), math.inf, never)
    except _link.Crowded:
        return True
    finally:
        turn.leave()
    return False


@pytest.mark.parametrize("megabits", [0.25, 1, 10, 1000])
@pytest.mark.parametrize("round_trip", [0.02, 0.2, 0.6])
def test_a_window_fills_the_link_but_not_its_queue(still, megabits, round_trip):
    link = _link.Link()
    link.note_round_trip(round_trip)
    window = _link.Window(link.outbound, SEGMENT)
    queued = transfer(still, window, megabits * MEGABIT, round_trip, seconds=60) - round_trip
    assert 0 < queued < 1


def test_a_window_shrinks_when_the_link_slows_down(line, clock):
    window = _link.Window(line, SEGMENT)
    transfer(clock, window, 100 * MEGABIT, 0.02, seconds=5)
    for _ in range(30):
        clock.advance(0.1)
        window.delivered(MEGABIT // 10)
    assert window.size() < MEGABIT


def test_transfers_take_turns_on_a_slow_link(line):
    turns = [start(line, LARGE) for _ in range(4)]
    assert must_wait(line, _link.Size(LARGE))
    assert not must_wait(line, _link.Size(5000)), "a short transfer waits for long ones"
    turns[0].leave()
    assert not must_wait(line, _link.Size(LARGE))


def test_transfers_run_together_on_a_fast_link(line, clock):
    transfer(clock, _link.Window(line, SEGMENT), 100 * MEGABIT, 0.02, seconds=2)
    for _ in range(100):
        start(line, LARGE)


def test_a_link_is_full_only_while_it_is_slow_and_moving(line, clock):
    for _ in range(4):
        start(line, LARGE)
    line.delivered(MEGABIT // 2)
    assert line.link.is_full()
    clock.advance(2)
    assert not line.link.is_full(), "a silent node would get more time"
    line.delivered(100 * MEGABIT)
    assert not line.link.is_full()


def test_all_transfers_start_once_the_line_is_silent(line, clock):
    for _ in range(40):
        line.turns.append(_link.Turn(line, _link.Size(LARGE)))
    _link.Turn(line, _link.Size(LARGE)).wait(30, 1.5, clock.advance)
    assert 1.5 <= clock() < 1.6


def test_a_response_counts_as_large_until_a_similar_one_was_small(line):
    for _ in range(4):
        start(line, LARGE)
    guess = _link.Size()
    assert must_wait(line, guess)
    guess.note(100)
    assert not must_wait(line, guess)
    guess.note(LARGE)
    guess.note(100)
    assert guess.bytes > _link.SMALL


@pytest.fixture
def crowd(proxy, monkeypatch):
    """Returns a function that fills both lines to the proxy with transfers that keep moving."""
    link = _link.Link()
    monkeypatch.setattr(_transport, "link_to", lambda host: link)

    def crowd():
        for line in link.outbound, link.inbound:
            for _ in range(4):
                start(line, LARGE)
            line.moved = math.inf
        proxy.requests.clear()

    return crowd


def test_only_transfers_wait_for_a_busy_link(proxied, proxy, crowd, name):
    block, value = proxied.malloc(LARGE), bytes(100_000)
    photos, notes = (proxied.create_table(name + kind, values="bytes") for kind in ("photos", "notes"))
    photos["k"], notes["k"] = value, b"short"
    assert (photos["k"], notes["k"]) == (value, b"short")
    for holder in block, photos:
        holder._transport = holder._transport.with_timeout(0.05)
    crowd()

    for call in lambda: block.write(value), block.read, lambda: photos["k"]:
        with pytest.raises(dmalloc.Timeout, match="busy with this program's other transfers; nothing was changed"):
            call()
    assert not proxy.requests
    notes["k"] = b"new"
    assert notes["k"] == b"new"


def test_an_attempt_has_more_time_on_a_full_link(proxied, proxy, monkeypatch):
    urgent = proxied._transport.urgent(30)
    urgent.request("GET", "/v1/names")
    monkeypatch.setattr(_link.Link, "is_full", lambda link: True)
    urgent.request("GET", "/v1/names")
    limits = [request.target.partition("timeout=")[2] for request in proxy.requests if "names" in request.target]
    assert limits == [_transport._node_timeout(10), _transport._node_timeout(20)]


@pytest.fixture
def deaf():
    """A connection, and its peer, which has a small buffer and does not read."""
    with socket.socket() as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        server.bind(("127.0.0.1", 0))
        server.listen()
        connection = _http.Connection.open(Endpoint(*server.getsockname(), False), None, PATIENCE)
        connection.silence = 0.1
        with connection._socket, server.accept()[0] as peer:
            peer.settimeout(PATIENCE)
            yield connection, peer


@linux_only
def test_a_request_waits_for_acknowledgments(deaf):
    connection, _ = deaf
    pytest.raises(TimeoutError, connection.exchange, "PUT", "/", {}, bytes(LARGE))
    assert 0 < _sockets.unacknowledged(connection._socket) < 64 << 10


def test_an_abandoned_request_leaves_the_kernel(deaf, direct):
    connection, peer = deaf
    with pytest.raises(TimeoutError):
        direct._transport._exchange(connection, "PUT", "/", {}, bytes(LARGE), False, None, None, None)
    with pytest.raises(ConnectionResetError):  # after an orderly close, the rest would arrive
        while peer.recv(LARGE):
            pass


@linux_only
def test_a_response_limits_the_receive_window(deaf):
    connection, peer = deaf
    connection.silence = PATIENCE
    peer.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 5000\r\n\r\n" + bytes(5000))
    connection._inbound = _link.Window(_link.Link().inbound, SEGMENT)
    connection.exchange("GET", "/", {}, b"")
    connection.read_all()
    assert connection._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_WINDOW_CLAMP) <= 10 * SEGMENT + 5000
