"""Seeded fuzz tests. They use no network."""

import contextlib
from urllib.parse import parse_qs, unquote, urlsplit

import numpy as np
import pytest

import dmalloc
from dmalloc import _config, _http, _npy, _sse, _wire
from dmalloc._schema import Schema


def text(rng):
    return "".join(rng.choices('ab1 :,./%?#&=+[]"\\é\x0b\x85\u2028😀', k=rng.randrange(1, 8)))


def pieces(rng, data):
    while data:
        size = rng.choice([1, 1, 2, 7, 100])
        yield data[:size]
        data = data[size:]


def mutate(rng, data):
    data = bytearray(data)
    for _ in range(rng.randrange(1, 4)):
        at = rng.randrange(len(data) + 1)
        data[at : at + rng.randrange(3)] = rng.choices(b"\r\n\0\xff :;,-019fO()[]{}'", k=rng.randrange(3))
    return bytes(data)


class FakeSocket:
    """Delivers a response in random pieces. If `stalls` is set, it also times out at random."""

    def __init__(self, rng, data):
        self.rng, self.data, self.stalls = rng, data, False
        self.send, self.settimeout, self.close = len, lambda timeout: None, lambda: None

    def recv(self, size):
        if self.stalls and self.rng.random() < 0.3:
            raise TimeoutError
        piece = next(pieces(self.rng, self.data[:size]), b"")
        self.data = self.data[len(piece) :]
        return piece

    def recv_into(self, view):
        piece = self.recv(len(view))
        view[: len(piece)] = piece
        return len(piece)


def respond(rng, data):
    connection = _http.Connection(FakeSocket(rng, data), _config.Endpoint("fake", 1, False))
    connection.exchange("GET", "/", {}, b"")
    return connection


def test_http_responses(rng):
    for _ in range(1000):
        body = bytes(rng.choices(b"0a\r\n", k=rng.randrange(1, 200)))
        chunks = b"".join(b"%x%s\r\n%s\r\n" % (len(p), rng.choice([b"", b";x=y"]), p) for p in pieces(rng, body))
        chunked = b"Transfer-Encoding: chunked\r\n\r\n%s0\r\n%s\r\n" % (chunks, rng.choice([b"", b"Trailer: x\r\n"]))
        data = rng.choice([b"", b"HTTP/1.1 100 Continue\r\n\r\n"]) + b"HTTP/1.1 200 OK\r\n"
        data += rng.choice([chunked, b"content-LENGTH:  %d\r\n\r\n%s" % (len(body), body)])

        connection, parts = respond(rng, data), []
        connection._socket.stalls = True
        while b"" not in parts:
            with contextlib.suppress(TimeoutError):
                parts.append(connection.read_some())
        assert b"".join(parts) == body and connection.reusable

        view = memoryview(bytearray(len(body) + 1))
        respond(rng, data).read_into(view[1:])
        assert view[1:] == body
        pytest.raises(ConnectionError, respond(rng, data).read_into, rng.choice([view, view[2:]]))
        with pytest.raises(ConnectionError):
            respond(rng, data[: rng.randrange(len(data))]).read_all()
        with contextlib.suppress(ConnectionError):
            respond(rng, mutate(rng, data)).read_all()


def test_event_streams(rng):
    def parse(data):
        parser = _sse.Parser()
        return [event for piece in pieces(rng, data) for event in parser.feed(piece)]

    for _ in range(1000):
        kind, first, second, id = (text(rng) for _ in range(4))
        lines = ["retry: 1", "", f"event: {kind}", f"data: {first}", ": alive", f"data: {second}", ""]
        lines += [f"id: {id}", "", "data", "", "id: 9", "data: incomplete", ""]
        data = rng.choice(["\n", "\r", "\r\n"]).join(lines).encode()
        assert parse(data) == [(kind, f"{first}\n{second}", None), ("message", None, id), ("message", "", None)]
        data = mutate(rng, data)
        assert parse(data) == _sse.Parser().feed(data)


def test_endless_lines_are_refused(rng):
    pytest.raises(_http.ProtocolError, respond, rng, b"x" * 100_000)
    pytest.raises(_http.ProtocolError, _sse.Parser().feed, bytes(_sse.MAX_EVENT + 1))


@pytest.mark.filterwarnings("ignore")
def test_array_headers(rng):
    headers = [_npy.encode(np.dtype(dtype), (3, 2)) for dtype in ("<f8", [("a", "<u2", (2,)), ("b", "S4")])]
    for _ in range(5000):
        header = rng.choice(headers)
        with contextlib.suppress(dmalloc.Corrupt):
            dtype, shape = _npy.decode(mutate(rng, header.rstrip()).ljust(len(header)), 48)
            assert np.empty(shape, dtype).nbytes == 48 and not dtype.hasobject
    pytest.raises(dmalloc.Corrupt, _npy.decode, headers[0].replace(b"<f8", b"|O8"), 48)
    pytest.raises(dmalloc.Corrupt, _npy.decode, headers[0][:12].ljust(len(headers[0]), b"("), 48)


def test_addresses(rng):
    nodes = "a, b:1,https://c/,http://[::1]:2,:3,a:8000,"
    assert [(str(e), e.secure) for e in _config.parse_endpoints(nodes, False)] == [
        *[("a:8000", False), ("b:1", False), ("c:443", True), ("[::1]:2", False), ("localhost:3", False)]
    ]
    for wrong in ("", "a:0", "a:x", "a:70000", "ftp://a:1", "a/v1", "u:p@a", "a b", "a\nb", "[::1", "http://"):
        pytest.raises(dmalloc.InvalidArgument, _config.parse_endpoints, wrong, False)
    for _ in range(3000):
        with contextlib.suppress(dmalloc.InvalidArgument):
            for endpoint in _config.parse_endpoints(mutate(rng, nodes.encode()).decode("latin-1"), False):
                assert all(" " < character < "\x7f" for character in str(endpoint)) and 0 < endpoint.port < 65536


def test_keys_in_urls(rng):
    schema = Schema("a:text,b:int,c:bytes", "any")
    for _ in range(2000):
        key = (text(rng), rng.randrange(-(2**63), 2**63), rng.randbytes(2))
        url = urlsplit(_wire.target(_wire.path("", key[0], schema.encode_key(key)), {"prefix": key[0]}))
        _, plain, composite = map(unquote, url.path.split("/"))
        assert (plain, schema.decode_key(composite), parse_qs(url.query)) == (key[0], key, {"prefix": [key[0]]})
