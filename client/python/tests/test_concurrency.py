import multiprocessing
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

import dmalloc
from harness import PATIENCE, events_until, eventually


def test_threads_share_a_heap(direct, name):
    block, table = direct.malloc(16), direct.create_table(name, "int")
    table.update(dict.fromkeys(range(160)))

    def work(_):
        return block.fetch_add(0, 1), direct.atomically(lambda tx: tx.block(block).fetch_add(8, 1)), table.popitem()[0]

    with ThreadPoolExecutor(20) as pool:
        assert [sorted(column) for column in zip(*pool.map(work, range(160)))] == [list(range(160))] * 3


@pytest.mark.parametrize("closing", ["watch", "heap"])
def test_closing_ends_a_loop_in_another_thread(direct, name, closing):
    watch, seen = direct.create_table(name).watch(), []
    with ThreadPoolExecutor(1) as pool:
        loop = pool.submit(lambda: [seen.append(event.kind) for event in watch])
        eventually(lambda: "ready" in seen)
        (watch if closing == "watch" else direct).close()
        loop.result(PATIENCE)
    pytest.raises(dmalloc.Closed, watch.poll)


def test_closing_ends_a_wait_for_a_lock(direct, proxied, proxy, name):
    with direct.lock(name, 3600), ThreadPoolExecutor(1) as pool:
        waiter = pool.submit(proxied.lock(name).acquire)
        eventually(lambda: any(request.method == "POST" for request in proxy.requests))
        proxied.close()
        assert isinstance(waiter.exception(PATIENCE), dmalloc.OutcomeUnknown)
    pytest.raises(dmalloc.Closed, proxied.malloc, 1)


def check_fork(heap, name):
    """Fork with an idle connection, a watch, a held lock, and mutexes that another thread has locked."""
    block, table = heap.malloc(8), heap.create_table(name)

    def child():
        random.seed(0)  # idempotency keys must differ nevertheless
        for _ in range(20):
            block.fetch_add(0, 1)
        table["child"] = 1
        events_until(watch, lambda e: e.key == "child")
        assert not lock.held
        pytest.raises(dmalloc.LockLost, lock.atomically, id)
        pytest.raises(dmalloc.Taken, lock.acquire)
        lock.release()
        watch.close()
        heap.close()

    with heap.lock(name, 3600, wait=0) as lock, table.watch() as watch, ThreadPoolExecutor(1) as other:
        block.load()
        mutexes = [watch._reading]
        children = [multiprocessing.get_context("fork").Process(target=child, daemon=True) for _ in range(3)]
        other.submit(lambda: [mutex.acquire() for mutex in mutexes]).result()
        for process in children:
            process.start()
        other.submit(lambda: [mutex.release() for mutex in mutexes]).result()
        for _ in range(20):
            block.fetch_add(0, 1)
        for process in children:
            process.join(PATIENCE)
            assert process.exitcode == 0
        lock.atomically(lambda tx: tx.table(table).put("parent", 1))
        events_until(watch, lambda e: e.key == "parent")
    assert block.load() == 80


def test_fork(direct, name):
    check_fork(direct, name)
