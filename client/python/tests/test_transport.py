import ctypes
import errno
import pickle
import re
import socket
import struct
import sys
import threading

import pytest

import dmalloc
from dmalloc._config import Endpoint
from dmalloc._http import Connection
from dmalloc._transport import Repeat, backoff
from harness import PATIENCE, Cluster, events_until, run
from proxy import refusal, reply


def script(proxy, *replies):
    """Answer the next requests with these bytes, and forward the rest."""
    remaining = iter(replies)
    proxy.requests.clear()
    proxy.intercept = lambda request: next(remaining, None)


def test_every_code_of_the_server_has_a_class(binary):
    codes = set(re.findall(r"^\| \[(\w+)\]", run(binary, "docs", "errors"), re.M)) - {"ok"}
    assert set(dmalloc.errors.BY_CODE) == codes, "add the class to errors.py and __init__.py"
    for code in codes:
        name = code.title().replace("_", "")
        assert name in dmalloc.__all__ and getattr(dmalloc, name).code == code


def test_an_unknown_code_is_the_base_class(proxied, proxy):
    script(proxy, refusal(409, "from_the_future"))
    error = pytest.raises(dmalloc.Error, proxied.malloc, 1).value
    error = pickle.loads(pickle.dumps(error))  # as multiprocessing does with a worker's exception
    assert (type(error), error.code, error.status, str(error)) == (dmalloc.Error, "from_the_future", 409, "injected")


def test_retries_say_their_age(proxied, proxy):
    block = proxied.malloc(8)
    script(proxy, b"", refusal(503, "busy"))
    block.free()
    first, second, third = (float(request.age) for request in proxy.requests[-3:])
    assert 0 == first < second <= third


def test_retries_share_a_key_and_calls_do_not(proxied, proxy):
    block = proxied.malloc(8)
    script(proxy, b"", b"garbage\r\n\r\n", reply(200, "{}")[:-1], reply(502, "<html>"), refusal(503, "busy"))
    assert block.fetch_add(0, 1) == 0
    assert len(proxy.requests) >= 6 and len({request.key for request in proxy.requests}) == 1
    proxy.lose_first_replies()
    assert block.fetch_add(0, 1) == 1 and len(proxy.lost) == 1 and block.load() == 2


def test_unknown_outcomes(proxied, proxy):
    proxy.intercept = lambda request: b""
    pytest.raises(dmalloc.OutcomeUnknown, proxied.with_timeout(0.3).malloc, 1)
    pytest.raises((dmalloc.Unavailable, dmalloc.Timeout), proxied.with_timeout(0.3).names)


def test_only_a_stored_result_resolves_a_lost_reply(proxied, proxy):
    for code, kind in [("taken", "Taken"), ("too_old", "OutcomeUnknown"), ("unauthorized", "OutcomeUnknown")]:
        script(proxy, b"", refusal(409, code))
        pytest.raises(getattr(dmalloc, kind), proxied.malloc, 1)


def test_a_change_without_a_key_is_not_repeated(proxied, proxy):
    script(proxy, refusal(503, "busy"), b"")
    with pytest.raises(dmalloc.OutcomeUnknown):
        proxied._transport.json("POST", "/v1/malloc", {"size": 1}, repeat=Repeat.NEVER)
    assert [request.key for request in proxy.requests] == [None, None]


def test_dead_and_silent_addresses_are_skipped(cluster):
    with socket.socket() as dead, socket.create_server(("127.0.0.1", 0)) as silent:
        dead.bind(("127.0.0.1", 0))
        bad = [f"127.0.0.1:{sock.getsockname()[1]}" for sock in (dead, silent)]
        with dmalloc.connect(bad + cluster.addresses, timeout=PATIENCE, attempt_timeout=0.2) as heap:
            heap.malloc(1).free()
        pytest.raises(dmalloc.Unavailable, dmalloc.connect, bad[0], timeout=0.2).match(bad[0])
        pytest.raises(dmalloc.Timeout, dmalloc.connect, bad[1], timeout=0.2)


@pytest.mark.skipif(sys.platform != "linux", reason="needs a socket filter")
def test_a_dead_machine_ends_a_long_wait():
    with socket.create_server(("127.0.0.1", 0)) as server:
        connection = Connection.open(Endpoint(*server.getsockname(), False), None, PATIENCE)
        with server.accept()[0] as peer:
            drop_all = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))  # BPF: return 0
            peer.setsockopt(socket.SOL_SOCKET, 26, struct.pack("HP", 1, ctypes.addressof(drop_all)))  # SO_ATTACH_FILTER
            connection.silence = 120
            assert pytest.raises(OSError, connection.exchange, "GET", "/", {}, b"").value.errno == errno.ETIMEDOUT
        connection.close()


def test_a_watch_can_continue_after_an_error(proxied, proxy, name):
    table = proxied.create_table(name)
    with table.watch() as watch:
        script(proxy, refusal(401, "unauthorized"))
        proxy.cut()
        pytest.raises(dmalloc.Unauthorized, events_until, watch, lambda e: False)
        table["k"] = 1
        events_until(watch, lambda e: e.key == "k")


def test_backoff_is_bounded():
    assert all(0 < backoff(failures) <= 1 for failures in (0, 5, 10**9))


def test_signed_registers(binary):
    with Cluster(binary, "--registers", "signed", nodes=4) as cluster, cluster.connect() as heap:
        heap.write_register(1, "é")
        assert heap.read_register(1) == "é".encode()


def test_long_work_outlasts_the_timeout_while_the_node_is_alive(proxy):
    checks, checked = [], threading.Event()

    def intercept(request):
        if request.target.startswith("/healthz"):
            checks.append(request)
            if len(checks) == 5:  # each follows a silence of half the timeout
                checked.set()
            return reply(200, "{}")
        if "count=" in request.target:
            checked.wait(PATIENCE)
            return reply(200, '{"count":7}')

    with dmalloc.connect(proxy.address, timeout=PATIENCE, attempt_timeout=0.5) as heap:
        table = heap.create_table("long-work")
        table._transport = table._transport.with_timeout(1)
        proxy.intercept = intercept
        assert table.count() == 7
        assert sum("count=" in request.target for request in proxy.requests) == 1

        released = threading.Event()
        proxy.intercept = lambda request: released.wait(PATIENCE) and b""  # a hung node
        try:
            pytest.raises((dmalloc.Unavailable, dmalloc.Timeout), table.count)
        finally:
            released.set()
