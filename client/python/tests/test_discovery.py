"""These tests simulate failed, added and removed nodes with proxies, so that they can share one cluster."""

import contextlib
import json
import socket

import pytest

import dmalloc
from dmalloc import _discovery, _pool
from harness import PATIENCE, events_until, eventually
from proxy import Proxy, refusal, reply


@pytest.fixture
def nodes(cluster, direct):
    """Returns three nodes, and the list of addresses that they report."""

    def intercept(request):
        if request.target.startswith("/v1/origins"):
            origins = ["http://" + address for address in listed]
            return reply(200, json.dumps({"cluster": direct._transport.cluster, "origins": origins}))

    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Proxy(cluster.addresses)) for _ in range(3)]
        listed = [node.address for node in nodes]
        for node in nodes:
            node.intercept = intercept
        yield *nodes, listed


def kill(node):
    node.intercept = lambda request: b""
    node.cut()


def test_one_address_is_enough(nodes, name):
    first, second, _, _ = nodes
    with dmalloc.connect(first.address, timeout=PATIENCE) as heap, heap.lock(name, ttl=3600):
        table = heap.create_table(name)
        with table.watch() as watch:
            for value, node in enumerate([first, second]):
                kill(node)
                table["k"] = value
                events_until(watch, lambda e: e.value == value)


def test_a_watch_follows_added_and_removed_nodes(nodes, direct, name, monkeypatch):
    monkeypatch.setattr(_pool, "_LEARN_INTERVAL", 0)
    first, removed, added, listed = nodes
    listed.remove(added.address)
    table = direct.create_table(name)
    with dmalloc.connect(first.address, timeout=PATIENCE) as heap, heap.table(name).watch() as watch:
        listed[1] = added.address
        eventually(lambda: table.put("k", 1) and watch.poll(1) and str(heap._transport.pool.candidates[0]) in listed)
        kill(first)
        table["k"] = 2
        events_until(watch, lambda e: e.value == 2)
    assert added.requests and not removed.requests


def test_strangers_get_no_requests_and_no_token(nodes):
    tunnel, other_cluster, web_server, listed = nodes
    other_cluster.intercept = lambda request: refusal(421, "unavailable")
    web_server.intercept = lambda request: reply(200, "{}")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        listed.append(f"127.0.0.1:{silent.getsockname()[1]}")
        with dmalloc.connect(tunnel.address, token="secret", timeout=PATIENCE) as heap:
            tunnel.lose_first_replies()
            heap.malloc(8).free()
            eventually(lambda: other_cluster.requests and web_server.requests)
            assert heap._transport.pool.endpoints == heap._transport.pool.given
            silent.close()
            kill(tunnel)
            tunnel.requests.clear()
            tunnel.intercept = other_cluster.intercept
            pytest.raises(dmalloc.Unavailable, heap.names).match("another cluster")
    for stranger in (tunnel, other_cluster, web_server):
        assert {(request.target, request.token) for request in stranger.requests} == {("/healthz", None)}


def test_a_proxy_is_not_bypassed(proxied):
    assert proxied._transport.pool.candidates == []


def test_tls_is_never_turned_off():
    response = {"origins": ["http://a:1", "https://b:2", "https://user@c:3"]}
    assert list(map(str, _discovery.parse_origins(response, secure=True))) == ["b:2"]


@pytest.mark.skipif("sys.platform != 'linux'", reason="only Linux has control sockets")
def test_the_default_node_is_down(cluster, direct, monkeypatch):
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        first = dmalloc._config.Endpoint(*dead.getsockname(), False)
        ours = [node for node in _discovery.local_nodes(first) if node.cluster == direct._transport.cluster]
        assert [node.port - first.port for node in ours] == [1, 2]
        # The shared cluster's ports are not consecutive.
        second = ours[0]._replace(port=int(cluster.addresses[1].split(":")[1]))
        monkeypatch.setattr(_discovery, "local_nodes", lambda _: [second])
        monkeypatch.setattr(dmalloc.heap, "_DEFAULT_NODE", str(first))
        with dmalloc.connect(timeout=PATIENCE) as heap:
            heap.malloc(8).free()
        # A cluster whose node 0 has the next port is not the default one.
        second = second._replace(port=int(cluster.addresses[0].split(":")[1]))
        pytest.raises(dmalloc.Unavailable, dmalloc.connect, timeout=1)


def test_the_message_port_names_the_http_port(cluster):
    node = cluster.nodes[0]
    error = pytest.raises(dmalloc.Unavailable, dmalloc.connect, node["address"], timeout=PATIENCE)
    error.match("HTTP port, which is " + node["http"].split(":")[1])
