"""Locks and watches under asyncio, and what a cancellation leaves behind."""

import asyncio
import threading

import pytest

import dmalloc
from harness import PATIENCE, eventually
from proxy import refusal

LONG = 3600  # a TTL that no load on the machine can exhaust


@pytest.fixture(autouse=True)
def patient_cleanup(monkeypatch):
    monkeypatch.setattr(dmalloc._asyncio, "_GRACE", PATIENCE)


@pytest.fixture(autouse=True)
def no_thread_remains(direct, proxied):
    """Checks while the heaps are still open, because closing them would end the threads anyway."""
    before = set(threading.enumerate())
    yield
    eventually(lambda: not [t for t in set(threading.enumerate()) - before if t.name.startswith("dmalloc-")])


def run(coroutine):
    return asyncio.run(asyncio.wait_for(coroutine, PATIENCE))


async def until(condition):
    while not condition():
        await asyncio.sleep(0.01)


async def cancel(task):
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def hold_forever(lock):
    async with lock:
        await asyncio.Event().wait()


def test_tasks_take_turns(heap, name):
    inside, tokens = [], []

    async def enter():
        async with heap.lock(name, LONG) as lock:
            inside.append(lock)
            await asyncio.sleep(0.01)
            assert inside == [lock]
            tokens.append(inside.pop().token)

    async def main():
        await asyncio.gather(*(enter() for _ in range(5)))

    run(main())
    assert tokens == sorted(set(tokens)) and len(tokens) == 5
    assert heap.lock_info(name) is None


def test_errors_are_those_of_with(direct, name):
    async def main():
        async with direct.lock(name, LONG) as lock:
            with pytest.raises(dmalloc.Taken):
                await hold_forever(direct.lock(name, wait=0))
            with pytest.raises(dmalloc.InvalidArgument):
                await hold_forever(lock)
            assert lock.held
        with pytest.raises(dmalloc.LockLost):
            async with lock:
                direct.break_lock(name, lock.token)
        with pytest.raises(ZeroDivisionError):
            async with lock:
                direct.break_lock(name, lock.token)
                raise ZeroDivisionError

    run(main())


def test_a_canceled_wait_never_wins(direct, name):
    async def main():
        with direct.lock(name, LONG):
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(hold_forever(direct.lock(name, LONG, holder="gave up")), 0.2)
        async with direct.lock(name, LONG, holder="next"):
            pass

    run(main())
    assert direct.lock_info(name) is None


def test_a_wait_that_is_canceled_as_it_wins_releases_the_lock(direct, name):
    lock = direct.lock(name, LONG)

    async def main():
        waiter = asyncio.create_task(hold_forever(lock))
        await asyncio.sleep(0)
        eventually(lambda: lock.held)  # blocks the loop, so the task does not learn of it
        await cancel(waiter)

    run(main())
    assert not lock.held and direct.lock_info(name) is None


def test_a_canceled_holder_releases_the_lock(heap, name):
    lock = heap.lock(name, LONG)

    async def main():
        holder = asyncio.create_task(hold_forever(lock))
        await until(lambda: lock in heap._held)
        await cancel(holder)

    run(main())
    assert not lock.held and heap.lock_info(name) is None


def test_a_canceled_release_continues(direct, proxied, proxy, name):
    lock, canceled = proxied.lock(name, LONG), threading.Event()
    busy = refusal(503, "busy")
    proxy.intercept = lambda request: busy if request.method == "DELETE" and not canceled.is_set() else None

    async def use():
        async with lock:
            pass

    async def main():
        user = asyncio.create_task(use())
        await until(lambda: any(request.method == "DELETE" for request in proxy.requests))
        asyncio.get_running_loop().call_soon(canceled.set)
        await cancel(user)

    run(main())
    assert direct.lock_info(name) is None


def test_a_wait_whose_loop_is_closed_keeps_no_lock(direct, name):
    lock, loop = direct.lock(name, LONG, holder="orphan"), asyncio.new_event_loop()
    with direct.lock(name, LONG):
        waiter = hold_forever(lock)
        loop.call_soon(waiter.send, None)  # starts the coroutine without a task, which would complain of its end
        loop.run_until_complete(asyncio.sleep(0))
        loop.close()
        assert lock._holds
    eventually(lambda: not lock._holds and direct.lock_info(name) is None)
    waiter.close()


def test_canceled_reads_lose_and_repeat_nothing(direct, name, rng):
    table, seen = direct.create_table(name, "int", "int"), []

    async def main():
        async with table.watch() as watch:
            assert [(await anext(watch)).kind for _ in range(2)] == ["reset", "ready"]
            for key in range(20):
                read = asyncio.ensure_future(anext(watch))
                await asyncio.sleep(0)
                if key % 4:
                    table[key] = key
                await asyncio.sleep(rng.choice([0, 0.002]))
                if read.done():
                    seen.append(read.result())
                else:
                    await cancel(read)

            while len(seen) < 15:
                seen.append(await anext(watch))

    run(main())
    assert sorted((event.kind, event.key) for event in seen) == [("put", key) for key in range(20) if key % 4]


def test_closing_ends_the_loop(direct, name):
    kinds = []

    async def read(watch):
        async for event in watch:
            kinds.append(event.kind)

    async def main():
        watch = direct.create_table(name).watch()
        reader = asyncio.create_task(read(watch))
        await until(lambda: "ready" in kinds)
        watch.close()
        await reader

    run(main())
    assert kinds == ["reset", "ready"]


def test_a_read_can_be_canceled_during_an_outage(proxied, proxy, name, monkeypatch):
    monkeypatch.setattr(dmalloc.watches, "_OUTAGE", 0)
    table = proxied.create_table(name, "int", "int")

    async def main():
        async with table.watch(retry_forever=True) as watch:
            assert [(await anext(watch)).kind for _ in range(2)] == ["reset", "ready"]
            proxy.intercept = lambda request: refusal(503, "unavailable")
            proxy.cut()
            assert not (await anext(watch)).fresh

            attempts, read = len(proxy.requests), asyncio.ensure_future(anext(watch))
            await until(lambda: len(proxy.requests) > attempts)
            await cancel(read)
            assert not watch._readers

            proxy.intercept = lambda request: None
            table[1] = 1
            async for event in watch:
                if event.kind == "put":
                    return event.key

    assert run(main()) == 1
