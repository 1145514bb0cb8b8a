from concurrent.futures import ThreadPoolExecutor

import pytest

import dmalloc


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


def test_a_torn_read_says_why(proxied, proxy):
    block = proxied.malloc(5 << 20)
    cut_off = f"HTTP/1.1 200 OK\r\nContent-Length: {block.size}\r\n\r\nthe first part".encode()
    proxy.intercept = lambda request: cut_off if request.target.startswith("/v1/memory/") else None
    with pytest.raises(dmalloc.Unavailable, match="bytes change during the read"):
        proxied.with_timeout(1).block(block.address).read()
    block.free()
