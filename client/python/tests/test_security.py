import ssl

import pytest

import dmalloc
from harness import PATIENCE, Cluster, events_until, run
from test_concurrency import check_fork

ADMIN, READER, SCOPED = "admin-kR7vQ2mZx0Tn", "reader-h5NcT8wKe2Pd", "scoped-y1GbV4sMu7Zr"


@pytest.fixture(scope="module")
def certs(binary, tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls") / "certs"
    run(binary, "certs", directory)
    run(binary, "certs", directory, "--role", "read-only")
    return directory


@pytest.fixture(scope="module")
def secure(binary, certs):
    tokens = certs.parent / "tokens"
    tokens.touch(0o600)
    tokens.write_text(f"{ADMIN}\n{READER} role:read-only\n{SCOPED} documents:todo\n")
    with Cluster(binary, "--certs", certs, "--token-file", tokens) as cluster:
        yield cluster


def test_environment_transfers_and_fork(secure, certs, monkeypatch, name, rng):
    monkeypatch.setenv("DMALLOC_HTTP", ",".join("https://" + address for address in secure.addresses))
    monkeypatch.setenv("DMALLOC_CERTS", str(certs))
    monkeypatch.setenv("DMALLOC_TOKEN", ADMIN + "\n")
    with dmalloc.connect(timeout=PATIENCE) as heap:
        data, block = rng.randbytes(20 << 20), heap.malloc(20 << 20)
        block.write(data)
        assert block.read().startswith(data)
        assert ADMIN not in repr(heap) + repr(heap._transport)
        check_fork(heap, name)


def test_files_and_contexts(secure, certs):
    secure.connect(token=ADMIN, ca=certs / "ca.crt", cert=certs / "client.crt", key=certs / "client.key").close()
    context = ssl.create_default_context(cafile=certs / "ca.crt")
    context.load_cert_chain(certs / "client.crt", certs / "client.key")
    secure.connect(token=ADMIN, ssl_context=context).close()


def test_roles_and_scopes(secure, certs, name):
    with secure.connect(certs=certs, token=ADMIN) as heap:
        heap.malloc(8 << 20, name=name)
        heap.create_namespace("todo")
        heap.put_array(name, [1])
    for options in ({"certs": certs, "token": READER}, {"certs": certs / "read-only", "token": ADMIN}):
        with secure.connect(**options) as heap:
            assert heap.read_array(name) == [1]
            pytest.raises(dmalloc.Forbidden, heap.block(name).store, 0, 1)
    with secure.connect(certs=certs, token=SCOPED) as heap, heap.namespace("todo").watch("a") as watch:
        while watch.poll(0.01):  # a timeout must not damage a TLS stream
            pass
        heap.namespace("todo").put("a", [])
        events_until(watch, lambda e: e.document)
        pytest.raises(dmalloc.Forbidden, heap.names)


def test_wrong_credentials(secure, cluster, certs, binary, tmp_path):
    for token in ("", "wrong"):
        pytest.raises(dmalloc.Unauthorized, secure.connect, certs=certs, token=token)
    pytest.raises(dmalloc.InvalidArgument, secure.connect, certs=certs, token="a\r\nX:y")
    pytest.raises(dmalloc.TLSError, secure.connect, certs=tmp_path).match("ca.crt")
    other = tmp_path / "other"
    run(binary, "certs", other)
    pytest.raises(dmalloc.TLSError, secure.connect, certs=certs, ca=other / "ca.crt")
    pytest.raises(dmalloc.TLSError, secure.connect, certs=other, ca=certs / "ca.crt")
    pytest.raises(dmalloc.TLSError, secure.connect, ca=certs / "ca.crt")
    pytest.raises(dmalloc.Error, secure.connect).match("certs=")
    pytest.raises(dmalloc.TLSError, cluster.connect, certs=certs)
    pytest.raises(dmalloc.InvalidArgument, dmalloc.connect, "http://" + secure.addresses[0], certs=certs)
