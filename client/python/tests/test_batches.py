import json
import pickle

import numpy as np
import pytest

import dmalloc
from harness import Cluster
from proxy import refusal, reply


def failure(function, *arguments):
    with pytest.raises(dmalloc.BatchError) as caught:
        function(*arguments)
    return caught.value


def kinds(error):
    return {index: type(cause) for index, cause in error.errors.items()}


def results(*codes):
    """Return a raw reply in which each element fails with its code, or succeeds if that is None."""
    rows = [{"error": {"code": code, "message": "injected"}} if code else {} for code in codes]
    return reply(200, json.dumps({"failed": sum(map(bool, codes)), "results": rows}))


def test_more_elements_than_a_request_takes(heap):
    count = 11_000
    before = len(list(heap.blocks()))
    blocks = heap.malloc_batch(8 for _ in range(count))
    assert len(set(blocks)) == count == len(list(heap.blocks())) - before
    heap.write_batch((block, 0, b"%08d" % index) for index, block in enumerate(blocks))
    assert heap.read_batch((block, 2, 6) for block in blocks) == [b"%06d" % index for index in range(count)]
    assert blocks[-1][:] == b"00010999"
    heap.free_batch(blocks)
    assert len(list(heap.blocks())) == before
    pytest.raises(dmalloc.NotAllocated, blocks[0].read)
    assert heap.malloc_batch([]) == heap.read_batch([]) == []


def test_overlapping_writes_keep_their_order_across_requests(heap, rng):
    model = bytearray(3 << 20)
    block = heap.malloc_batch([len(model)])[0]
    sizes = [0, 1, 100, 900_000, 900_000, 900_000, 900_000, 2 << 20, 900_000, 7]
    writes = [(block, rng.randrange(1000), rng.randbytes(size)) for size in sizes] + [(block, 5, np.arange(3))]
    for _, offset, data in writes:
        model[offset : offset + len(bytes(data))] = bytes(data)
    heap.write_batch(writes)
    reads = [(block, offset, size) for offset, size in enumerate(sizes + [1 << 20] * 5)]
    assert heap.read_batch(reads) == [model[offset : offset + size] for _, offset, size in reads]
    block.free()


def test_each_element_fails_by_itself(heap):
    error = failure(heap.malloc_batch, [8, 0, 1 << 50, -1, 8])
    assert kinds(error) == {1: dmalloc.InvalidArgument, 2: dmalloc.OutOfMemory, 3: dmalloc.InvalidArgument}
    summary = "3 of 5 elements of the batch failed, and 2 succeeded; element 1 failed first: cannot allocate 0"
    assert str(error).startswith(summary)
    first, *failed, last = error.results
    assert failed == [None] * 3

    heap.block(last.address).free()
    error = failure(heap.write_batch, [(first, 4, b"too long"), (last, 0, b"x"), (first, 0, b"ok")])
    assert kinds(error) == {0: dmalloc.OutOfBounds, 1: dmalloc.NotAllocated}
    error = failure(heap.read_batch, [(last, 0, 1), (first, 0, 2)])
    assert pickle.loads(pickle.dumps(error)).results == [None, b"ok"]
    assert kinds(failure(heap.free_batch, [first, first])) == {1: dmalloc.AlreadyFree}


def test_mistakes_send_nothing(proxied, proxy, name):
    block, table = proxied.malloc(8), proxied.create_table(name)
    proxy.requests.clear()
    for function, items in [
        (proxied.malloc_batch, [8, "8"]),
        (proxied.free_batch, [block, block.address]),
        (proxied.write_batch, [(block, 0, b"x"), (block, 0, "text")]),
        (proxied.read_batch, [(block, 0, 1), (block, 0, 1.0)]),
        (table.put_batch, [("a", 1), (2, 1)]),
        (table.put_batch, ["ab"]),
        (table.get_batch, "ab"),
    ]:
        pytest.raises(TypeError, function, items)
    assert not proxy.requests
    with pytest.raises(dmalloc.InvalidArgument, match="would bypass the transaction"):
        proxied.atomically(lambda tx: proxied.malloc_batch([2 << 20]))


def test_tables(heap, name):
    table = heap.create_table(name, "name:text,n:int", {"data": "bytes"})
    items = {("k,", index): {"data": b"%d" % index} for index in range(11_000)}
    versions = table.put_batch(items)
    rows = table.get_batch(items)
    assert rows == [dmalloc.Row(*item, version, None) for item, version in zip(items.items(), versions)]

    old, new, value = ("k,", 0), ("new", 0), {"data": b"\xff"}
    puts = [dmalloc.Put(old, value, if_version=versions[0])] * 2 + [(new, {"data": b""}), dmalloc.Put(new, value, 3600)]
    error = failure(table.put_batch, puts + [(old, 5), dmalloc.Put(old, value, 0)])
    assert kinds(error) == {1: dmalloc.Conflict, 4: dmalloc.InvalidArgument, 5: dmalloc.InvalidArgument}
    got = failure(table.get_batch, [old, ("absent", 0), new])
    assert kinds(got) == {1: dmalloc.MissingKey}
    assert got.results[0] == (old, value, error.results[0], None)
    assert got.results[2][:3] == (new, value, error.results[3]) and got.results[2].ttl > 3000

    table.drop()
    pytest.raises(dmalloc.Missing, table.get_batch, [old])
    pytest.raises(dmalloc.Missing, table.put_batch, {old: value})


def test_large_values(direct, name, rng):
    table, files = direct.create_table(name, "int", "bytes"), direct.create_table(name + "f", "content", "bytes")
    values = [rng.randbytes(size) for size in [700_000] * 7 + [990_000, 0]]
    table.put_batch(enumerate(values))
    assert [row.value for row in table.get_batch(range(len(values)))] == values
    chunked = rng.randbytes(3 << 20)
    assert [row.value for row in files.get_batch([files.add(b"small"), files.add(chunked)])] == [b"small", chunked]
    table.drop()
    files.drop()


def test_unsettled_elements_are_repeated_under_the_same_key(proxied, proxy):
    block, replies = proxied.malloc(8), [results(None, "timeout"), results("leased", "busy")]
    proxy.requests.clear()
    proxy.intercept = lambda request: replies.pop(0) if replies else None
    proxied.write_batch([(block, 0, b"a"), (block, 1, b"b")])
    assert len(proxy.requests) == 3 and len({(request.key, request.body) for request in proxy.requests}) == 1
    assert block[:2] == b"ab"


@pytest.mark.parametrize("code, kind", [("timeout", dmalloc.OutcomeUnknown), ("leased", dmalloc.Leased)])
def test_nothing_is_sent_after_an_unsettled_element(proxied, proxy, code, kind):
    block = proxied.malloc(2 << 20)
    proxy.intercept = lambda request: results(None, "leased", code) if "batch" in request.target else None
    writes = [(block, 0, b"a"), (block, 1, b"b"), (block, 2, b"c"), (block, 0, b"x" * block.size)]
    error = failure(proxied.with_timeout(2).write_batch, writes)
    assert kinds(error) == {1: kind, 2: kind, 3: dmalloc.Canceled} and block[:4] == bytes(4)
    block.free()


def test_a_later_refusal_keeps_the_earlier_results(proxied, proxy):
    proxy.requests.clear()
    proxy.intercept = lambda request: refusal(403, "forbidden") if len(proxy.requests) == 2 else None
    error = failure(proxied.malloc_batch, [8] * 9000)
    blocks = [block for block in error.results if block is not None]
    assert len(blocks) == 4096 == min(error.errors)
    assert (kinds(error)[8191], kinds(error)[8192]) == (dmalloc.Forbidden, dmalloc.Canceled)
    proxied.free_batch(blocks)


def test_full_heap(binary):
    with Cluster(binary, "--memory", "12MiB") as cluster, cluster.connect() as heap:
        error = failure(heap.malloc_batch, [100_000] * 200)
        blocks = [block for block in error.results if block is not None]
        assert set(kinds(error).values()) == {dmalloc.OutOfMemory} and set(blocks) == set(heap.blocks())
        # The last blocks span what is left in several companies, as they would with `malloc`.
        pytest.raises(dmalloc.OutOfMemory, heap.malloc, 100_000)
        assert not [cause for cause in error.errors.values() if "idempotency" in str(cause)]
        heap.write_batch((block, 0, b"x") for block in blocks)
        heap.free_batch(blocks)
        assert not list(heap.blocks())
