"""What the error of a request says after every node has failed."""

import pytest

import dmalloc
from dmalloc._config import parse_endpoints
from dmalloc._transport import _exhausted
from harness import PATIENCE, Cluster, events_until, run


def test_each_cause_appears_once():
    a, b, c = parse_endpoints("a:1,b:1,c:1", secure=False)
    causes = {a: "no majority", b: "Connection refused", c: "no majority"}
    failures = {node: dmalloc.Unavailable(cause) for node, cause in causes.items()}
    for in_doubt in (False, True):
        assert "(a:1, c:1: no majority; b:1: Connection refused)" in str(_exhausted("PUT /", failures, [], 1, in_doubt))


def test_an_outage_names_the_learned_nodes(binary):
    with Cluster(binary) as cluster:
        heap = dmalloc.connect(cluster.addresses[0], timeout=PATIENCE)
    with heap, pytest.raises(dmalloc.Unavailable) as raised:
        heap.with_timeout(0.5).names()
    for address in cluster.addresses:
        assert ":" + address.rpartition(":")[2] in str(raised.value)


def test_a_host_that_the_certificate_lacks(binary, tmp_path):
    certs = tmp_path / "certs"
    run(binary, "certs", certs)
    with Cluster(binary, "--certs", certs) as cluster:
        unlisted = "127.1:" + cluster.addresses[0].rpartition(":")[2]  # another spelling of 127.0.0.1
        pytest.raises(dmalloc.TLSError, dmalloc.connect, unlisted, certs=certs).match("with all hosts in --hosts")


@pytest.mark.parametrize("retry_forever", [False, True])
def test_a_watch_of_a_dropped_table(heap, name, retry_forever):
    table = heap.create_table(name)
    with table.watch(retry_forever=retry_forever) as watch:
        events_until(watch, lambda event: event.kind == "ready")
        table.drop()
        pytest.raises(dmalloc.Missing, events_until, watch, lambda event: False)
