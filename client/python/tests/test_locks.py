import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import dmalloc
from harness import PATIENCE, eventually
from proxy import Proxy, refusal

LONG = 3600  # a TTL that no load on the machine can exhaust


def test_exclusion_and_tokens(heap, name):
    name += "/../é ?%"
    with heap.lock(name, LONG, holder="first ☃") as lock:
        token = lock.token
        assert heap.lock_info(name)[:3] == (name, token, "first ☃")
        assert name in [info.name for info in heap.locks()]
        for wait in (0, 0.05):
            assert pytest.raises(dmalloc.Taken, heap.lock(name, wait=wait).acquire).value.details["holder"] == "first ☃"
        pytest.raises(dmalloc.InvalidArgument, lock.acquire)
    assert not lock.held and heap.lock_info(name) is None
    pytest.raises(dmalloc.LockLost, lock.atomically, id)
    with lock:
        assert lock.token > token


def test_waiters_take_turns(heap, name):
    block = heap.malloc(8)

    def increment(_):
        with heap.lock(name, LONG):
            block.store(0, block.load() + 1)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(increment, range(20)))
    assert block.load() == 20


def test_the_cluster_fences_a_holder_that_does_not_know(heap, name):
    block, lock = heap.malloc(8), heap.lock(name, LONG).acquire()
    lock.atomically(lambda tx: tx.block(block).add(0, 1))
    heap.break_lock(name, lock.token)
    with heap.lock(name, LONG):
        assert lock.held
        pytest.raises(dmalloc.LockLost, lock.atomically, lambda tx: tx.block(block).add(0, 1))
        assert not lock.held
        pytest.raises(dmalloc.LockLost, lock.release)
    assert block.load() == 1


def test_leaving_reports_a_loss_but_hides_no_exception(heap, name):
    with pytest.raises(dmalloc.LockLost), heap.lock(name, LONG) as lock:
        heap.break_lock(name, lock.token)
    with pytest.raises(ZeroDivisionError), heap.lock(name, LONG) as lock:
        heap.break_lock(name, lock.token)
        raise ZeroDivisionError


def test_leaving_reports_a_release_by_the_exit_guard(direct, name):
    lock = direct.lock(name, LONG)
    leave = lock.__exit__
    lock.__enter__()
    del leave  # as an interpreter might, if it looked the method up again at the end of the block
    pytest.raises(dmalloc.LockLost, lock.__exit__, None, None, None)
    with lock:
        lock.release()


def test_renewal_outlasts_the_ttl_and_a_hung_node(cluster, proxy, name):
    for ttl in (1, 4, 16, 64):  # a loaded machine may rightly lose a short lock
        proxy.requests.clear()
        with (
            contextlib.suppress(dmalloc.LockLost),
            Proxy(cluster.addresses) as first,
            dmalloc.connect([first.address, proxy.address], timeout=PATIENCE) as heap,
            heap.lock(name, ttl) as lock,
        ):
            first.intercept = lambda request: eventually(lambda: not lock.held) and None
            eventually(lambda: not lock.held or sum(r.method == "PUT" for r in proxy.requests) >= 5)
            lock.atomically(lambda tx: None)
            break
    else:
        pytest.fail("the lock was lost with every TTL")
    assert not [thread for thread in threading.enumerate() if thread.name == "dmalloc-lock"]


def test_renewal_outlasts_too_old(proxied, proxy, name, monkeypatch):
    monkeypatch.setattr(dmalloc.locks, "_CLOCK_CHECK", 0.01)
    with proxied.lock(name, LONG) as lock:
        proxy.intercept = lambda request: refusal(409, "too_old") if request.method == "PUT" else None
        monkeypatch.setattr(dmalloc.locks, "_RENEW", 0)
        eventually(lambda: not lock.held or sum(r.method == "PUT" for r in proxy.requests) >= 2)
        assert lock.held


@pytest.mark.parametrize("cause", ["broken", "unreachable"])
def test_the_renewer_reports_a_loss(proxied, proxy, name, cause):
    lost = threading.Event()
    lock = proxied.lock(name, 1, on_lost=lambda lock: lost.set()).acquire()
    if cause == "broken":
        with contextlib.suppress(dmalloc.Fenced):
            proxied.break_lock(name, lock.token)
    else:
        proxy.intercept = lambda request: b"" if request.method == "PUT" else None
    assert lost.wait(PATIENCE) and not lock.held
    pytest.raises(dmalloc.LockLost, lock.check)
    pytest.raises(dmalloc.LockLost, lock.release)


def test_a_wait_outlasts_an_outage(direct, proxied, proxy, name, caplog, monkeypatch):
    monkeypatch.setattr(dmalloc.locks, "_POLL", 0.5)
    proxy.lose = lambda request: True
    with ThreadPoolExecutor(1) as pool:
        waiter = pool.submit(proxied.with_timeout(1).lock(name, LONG).acquire)
        won = eventually(lambda: direct.lock_info(name))
        eventually(lambda: "still waiting" in caplog.text or waiter.done())
        proxy.lose = lambda request: False
        assert waiter.result(PATIENCE).token == won.token  # it does not wait for the lock that it has won


def test_a_limited_wait_ends_in_an_outage(proxied, proxy, name):
    proxy.intercept = lambda request: refusal(503, "busy")
    pytest.raises(dmalloc.Busy, proxied.with_timeout(0.1).lock(name, wait=0.3).acquire)
    proxy.intercept = lambda request: refusal(401, "unauthorized")
    pytest.raises(dmalloc.Unauthorized, proxied.lock(name).acquire)


def test_the_wait_limits_the_call_and_a_late_win_is_undone(direct, proxy, name):
    with ThreadPoolExecutor(1) as pool, dmalloc.connect(proxy.address, timeout=LONG, attempt_timeout=1) as heap:
        proxy.lose = lambda request: True
        with pytest.raises(dmalloc.Unavailable, match="was not acquired"):
            pool.submit(heap.lock(name, LONG, wait=2).acquire).result(PATIENCE)
        eventually(lambda: direct.lock_info(name))
        proxy.lose = lambda request: False
        eventually(lambda: direct.lock_info(name) is None)
        proxy.intercept = lambda request: b""
        pytest.raises(dmalloc.Unavailable, heap.with_timeout(0.1).lock(name, wait=0).acquire)


def test_a_wait_warns_before_its_request_has_timed_out(proxied, proxy, name, caplog):
    proxy.intercept = lambda request: None if caplog.text else refusal(503, "unavailable")
    with proxied.lock(name, LONG):
        assert caplog.text.count("still waiting") == 1
    assert sum(request.method == "POST" for request in proxy.requests) == 2


def test_a_suspend_counts_against_the_ttl(direct, name, monkeypatch):
    lost, uptime = threading.Event(), dmalloc._clock.uptime
    lock = direct.lock(name, LONG, on_lost=lambda lock: lost.set()).acquire()
    monkeypatch.setattr(dmalloc._clock, "uptime", lambda: uptime() + LONG)  # time.monotonic and timers notice nothing
    assert not lock.held and lost.wait(PATIENCE)
    pytest.raises(dmalloc.LockLost, lock.release)


def test_closing_the_heap_releases(direct, cluster, name):
    with cluster.connect() as heap:
        heap.with_timeout(PATIENCE).lock(name, LONG).acquire()
    assert direct.lock_info(name) is None
