import contextlib
import itertools
import json

import numpy as np
import pytest

import dmalloc
from harness import Cluster
from proxy import refusal, reply


@pytest.fixture
def cluster(binary):
    """Three companies of 4 MiB each."""
    with Cluster(binary, "--memory", "12MiB") as cluster:
        yield cluster


def fill(heap):
    table, keys = heap.create_table("filler", "int", "bytes"), itertools.count()
    for size in (1 << 20, 1 << 17, 1 << 14, 1 << 12):
        with contextlib.suppress(dmalloc.OutOfMemory):
            while True:
                heap.malloc(size)
    for size in (2000, 200, 1):
        refusals = 0
        while refusals < 30:  # keys are hashed, so it takes several to try every company
            try:
                table[next(keys)], refusals = bytes(size), 0
            except dmalloc.OutOfMemory:
                refusals += 1


def test_growing_fails_cleanly_and_the_rest_works(heap, direct):
    block, table, space = heap.malloc(16), heap.create_table("t"), heap.create_namespace("n")
    files, lock, large = heap.create_table("f", "content", "bytes"), heap.lock("l", 3600).acquire(), "x" * 100_000
    table.update(a=1, b=2, c=3)
    space.put("d", [])
    heap.put_array("m", np.ones(50_000))
    fill(direct)
    before = list(heap.blocks())
    for function, *arguments in [
        (heap.malloc, 100_000),
        (table.put, "a", large),
        (files.add, large.encode()),
        (space.put, "d", [{"text": large}]),
        (space.create, [{"text": large}]),
        (space.edit, "d", [["+", 0, {"text": large}]]),
        (heap.put_array, "m", np.zeros(50_000)),
        (heap.atomically, lambda tx: (tx.block(block).add(0, 1), tx.malloc(100_000))),
        (heap.atomically, lambda tx: (tx.block(block).add(0, 1), tx.table(table).put("a", large))),
    ]:
        pytest.raises(dmalloc.OutOfMemory, function, *arguments)
    assert list(heap.blocks()) == before
    assert table["a"] == 1 and not space.read("d").entries and heap.read_array("m").all()

    heap.lock("x" * 255, holder="x" * 255).acquire().release()
    block[8:10] = b"ok"
    assert block.fetch_add(0, 1) == 0 and block.compare_and_swap(0, 1, 2)
    lock.atomically(lambda tx: tx.block(block).add(0, 1))
    block.set_name("b")
    heap.remove_name("b")
    heap.write_register(1, b"x")
    assert table.pop("a") == 1
    table.remove_prefix("b")
    space.remove("d")
    heap.delete_array("m")
    for undo in (lock.release, table.drop, space.drop, block.free):
        undo()
    heap.put_array("m", np.ones(20_000))


def test_allocations_that_span_companies(proxied, proxy):
    heap, model = proxied, np.arange(900_000)
    proxy.lose_first_replies()
    block = heap.malloc(model.nbytes)
    block.write(model)
    assert block.load(model.nbytes - 8) == model[-1]
    block.free()
    assert proxy.lost[0].target.startswith("/v1/malloc")
    heap.put_array("m", model)
    pytest.raises(dmalloc.OutOfMemory, heap.put_array, "m", -model)
    for index in (np.s_[1:], np.s_[::-100]):
        heap.get_array("m")[index] = model[index] = model[index] * 3
    assert np.array_equal(heap.read_array("m"), model)
    assert np.array_equal(heap.read_array("m", np.s_[::1000]), model[::1000])
    heap.delete_array("m")
    assert not list(heap.blocks())
    block = heap.create_block("b", model.nbytes)
    assert block.created and list(heap.blocks()) == [block]


def test_arrays_can_use_all_companies(direct):
    with pytest.raises(dmalloc.OutOfMemory):
        for count in range(1000):
            direct.put_array(f"m{count}", np.zeros((64 << 10) - 4200, np.uint8))
    assert count * (64 << 10) > 10 << 20


def test_spanning_element_of_a_batch_is_allocated_once(proxied, proxy):
    proxy.lose_first_replies()
    with pytest.raises(dmalloc.BatchError) as caught:
        proxied.malloc_batch([7 << 20, 12 << 20])
    assert {type(error) for error in caught.value.errors.values()} == {dmalloc.OutOfMemory}
    assert len(caught.value.errors) == 1 and set(proxied.blocks()) == set(caught.value.results) - {None}


def refuse_keys(request):
    """Refuse every allocation with a key, as a cluster refuses a large one during a rolling upgrade."""
    error = {"error": {"code": "out_of_memory", "message": "a request with an idempotency key must fit in one company"}}
    if request.target.startswith("/v1/batch/malloc"):
        return reply(200, json.dumps({"results": [error] * request.body.count(b'"size"')}))
    return reply(507, json.dumps(error)) if request.target.startswith("/v1/malloc") and request.key else None


def test_an_allocation_without_a_key_is_not_repeated(proxied, proxy):
    size = 7 << 20
    proxy.intercept, proxy.lose = refuse_keys, lambda request: request.target.startswith("/v1/malloc")
    proxied.put_array("m", np.zeros(size, "u1"))
    assert proxy.lost
    proxied.delete_array("m")
    assert not list(proxied.blocks())
    pytest.raises(dmalloc.OutcomeUnknown, proxied.malloc, size)
    (block,) = proxied.blocks()
    block.free()
    with pytest.raises(dmalloc.BatchError) as caught:
        proxied.malloc_batch([size])
    assert isinstance(caught.value.errors[0], dmalloc.OutcomeUnknown) and len(list(proxied.blocks())) == 1


def test_batch_asks_for_the_free_space_once_even_if_that_fails(proxied, proxy):
    forbidden = refusal(403, "forbidden")
    proxy.intercept = lambda request: forbidden if request.target.startswith("/v1/companies") else refuse_keys(request)
    with pytest.raises(dmalloc.BatchError) as caught:
        proxied.malloc_batch([100_000] * 200)
    assert {type(error) for error in caught.value.errors.values()} == {dmalloc.OutOfMemory}
    assert sum(request.target.startswith("/v1/companies") for request in proxy.requests) == 1
