"""Changes carry a basis. It must save the directory's log entries, and never make a call fail or count twice."""

import pytest

import dmalloc
from dmalloc._transport import Response
from harness import PATIENCE, Cluster
from proxy import Proxy, refusal, reply


def bases(proxy, call):
    """Return the basis of each keyed request of a call."""
    proxy.requests.clear()
    call()
    return [request.basis for request in proxy.requests if request.key]


def test_every_change_but_the_first_has_a_basis(proxy, proxied, name):
    table = proxied.create_table(name, values="int")

    def lock():
        proxied.lock(name).acquire().release()

    assert bases(proxy, lambda: table.put("a", 1)) == ["none"]
    assert bases(proxy, lock) == ["none", None]
    for call in (
        lambda: table.put("a", 2),
        lambda: table.increment("a"),
        lambda: table.expire("a", 1000),
        lambda: table.persist("a"),
        lambda: proxied.atomically(lambda tx: tx.table(table).increment("a")),
        lambda: table.remove("a"),
        lock,
    ):
        assert bases(proxy, call)[0] not in ("none", None)


def test_a_table_object_follows_the_definition(heap, name):
    table = heap.create_table(name, values={"n": "int"})
    table["a"] = {"n": 1}
    heap.create_table(name, values={"n": "int", "note": "text?"})["a"] = {"n": 2, "note": "x"}
    assert table["a"] == {"n": 2, "note": "x"}

    table.drop()
    table = heap.create_table(name, values="int")
    assert table.increment("a") == 1

    table.drop()
    with pytest.raises(dmalloc.Missing, match="does not exist"):
        table["a"] = 1


@pytest.fixture
def single(binary):
    with Cluster(binary, "--companies", "3", nodes=1) as cluster, Proxy(cluster.addresses) as proxy:
        with dmalloc.connect(proxy.address, timeout=PATIENCE, attempt_timeout=30) as heap:
            yield cluster, proxy, heap


def restore(cluster):
    cluster.do(f"snap restore {cluster.do('snap')['id']} --yes")


def lose_next_reply(proxy, then):
    """Let the next change be applied, lose its reply, and call `then` before the retry."""
    proxy.lose = lambda request: request.key and not proxy.lost
    pending = [then]

    def before_retry(request):
        if proxy.lost and pending:
            pending.pop()()

    proxy.intercept = before_retry


def test_calls_succeed_after_a_restore(single):
    cluster, _, heap = single
    table = heap.create_table("t", values="int")
    for call in (
        lambda: table.increment("a"),
        lambda: heap.atomically(lambda tx: tx.table(table).increment("a")),
        lambda: heap.lock("l", wait=0).acquire().release(),
    ):
        call()
        restore(cluster)
        call()
    assert table["a"] == 4


def test_a_retry_after_a_restore_is_not_applied(single):
    cluster, proxy, heap = single
    table = heap.create_table("t", values="int")
    table["a"] = 0
    lose_next_reply(proxy, lambda: restore(cluster))
    with pytest.raises(dmalloc.OutcomeUnknown):
        table.increment("a")
    assert table["a"] == 1


def test_an_attempt_that_a_proxy_repeats_after_a_restore_is_not_applied(single):
    cluster, proxy, heap = single
    table = heap.create_table("t", values="int")
    table["a"] = 0

    def restore_once(request):
        proxy.repeat = lambda request: False
        restore(cluster)
        return True

    proxy.repeat = restore_once
    with pytest.raises(dmalloc.TooOld):
        table.increment("a")
    assert table["a"] == 1


def test_a_call_after_a_restore_survives_a_failed_attempt(single):
    cluster, proxy, heap = single
    table = heap.create_table("t", values="int")
    table["a"] = 0
    restore(cluster)
    proxy.intercept = lambda request: reply(502, "") if request.age == "0" and request.basis != "none" else None
    assert table.increment("a") == 1


def advise(advice):
    return refusal(409, "too_old").replace(b"\r\n", f"\r\nIdempotency-Basis: {advice}\r\n".encode(), 1)


def test_a_renewed_basis_keeps_the_key(proxy, proxied, name):
    table = proxied.create_table(name, values="int")
    table["a"] = 0
    (basis,) = bases(proxy, lambda: table.put("a", 0))
    replies = [advise(f"{basis}; max-age=9999")]
    proxy.intercept = lambda request: replies.pop() if request.key and replies else None
    assert bases(proxy, lambda: table.increment("a")) == [basis, basis]
    assert len({request.key for request in proxy.requests if request.key}) == 1


def test_an_outage_after_a_renewal_does_not_hide_the_doubt(proxy, name):
    with dmalloc.connect(proxy.address, timeout=PATIENCE) as heap:
        heap.create_table(name, values="int")
        table = heap.with_timeout(0.5).table(name)
        replies = [advise("renewed; max-age=9999")]
        proxy.intercept = lambda request: replies.pop() if replies else refusal(429, "busy")
        with pytest.raises(dmalloc.TooOld):
            table.increment("a")


@pytest.mark.parametrize(
    "first, later, kind",
    [
        (advise("outdated"), advise("outdated"), dmalloc.Timeout),
        (advise("outdated"), refusal(429, "busy"), dmalloc.Busy),
        (advise("renewed; max-age=9999"), advise("renewed; max-age=9999"), dmalloc.TooOld),
    ],
    ids=["outdated", "busy", "renewed"],
)
def test_one_timeout_covers_all_rounds(proxy, proxied, name, clock, monkeypatch, first, later, kind):
    table = proxied.create_table(name, values="int")
    replies, decode = iter([first]), Response.error

    def decode_late(response):
        clock.advance(0.6 * PATIENCE)  # so the second refusal arrives after the timeout
        return decode(response)

    monkeypatch.setattr(Response, "error", decode_late)
    proxy.intercept = lambda request: next(replies, later) if request.key else None
    assert len(bases(proxy, lambda: pytest.raises(kind, table.increment, "a"))) == 2


def test_a_retry_does_not_reach_a_new_table_of_the_same_name(single):
    cluster, proxy, heap = single
    table = heap.create_table("t", values="int")
    table["a"] = 0

    def recreate():
        with cluster.connect() as other:
            other.table("t").drop()
            other.create_table("t", values="int")

    lose_next_reply(proxy, recreate)
    assert table.increment("a") == 1
    assert "a" not in table
