import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

import dmalloc
from dmalloc import _transport


def test_reads_return_one_write(direct, rng):
    states = [rng.randbytes(4 << 20) for _ in range(2)]
    block = direct.malloc(4 << 20)
    block.write(states[0])
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(lambda: [block.write(state) for state in states * 5])
        while not writer.done():
            whole = block.read() in states  # pytest would take minutes to show a difference
            assert whole
        writer.result()
    block.free()


def test_a_read_is_one_request(proxied, proxy):
    block = proxied.malloc(17 << 20)
    block.read()
    assert sum(request.target.startswith("/v1/memory/") for request in proxy.requests) == 1
    block.free()


@pytest.mark.parametrize("last_attempt", ["cut off", "timed out"])
def test_a_torn_read_says_why(proxied, proxy, monkeypatch, last_attempt):
    block = proxied.malloc(5 << 20)
    cut_off = f"HTTP/1.1 200 OK\r\nContent-Length: {block.size}\r\n\r\nthe first part".encode()
    proxy.intercept = lambda request: cut_off if request.target.startswith("/v1/memory/") else None
    exchange, attempts = _transport.Transport._exchange, []

    def expire_in_second_attempt(transport, connection, method, target, *arguments):
        if target.startswith("/v1/memory/"):
            attempts.append(target)
        if len(attempts) == 2:
            patch.setattr(_transport, "time", SimpleNamespace(monotonic=lambda: time.monotonic() + 1e6))
            if last_attempt == "timed out":
                raise TimeoutError
        return exchange(transport, connection, method, target, *arguments)

    with monkeypatch.context() as patch, pytest.raises(dmalloc.Unavailable, match="bytes change during the read"):
        patch.setattr(_transport.Transport, "_exchange", expire_in_second_attempt)
        block.read()
    block.free()
