import base64
import io
import itertools
import json
import pickle
import re
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

import dmalloc
import dmalloc.arrays
from dmalloc._array_store import _prefix
from dmalloc._selection import Selection
from harness import ROOT, run
from proxy import refusal, reply

SAMPLES = [
    np.arange(24, dtype=">i2").reshape(2, 3, 4),
    np.asfortranarray(np.arange(6.0).reshape(2, 3)),
    np.arange(10, dtype=np.complex64)[::-3],
    np.array(2**64 - 1, np.uint64),
    np.zeros((0, 3)),
    np.zeros((3, 0), bool),
    np.array(["é☃", ""]),
    np.array(["2020-01-01"], "datetime64[ns]"),
    np.ones(2, np.dtype([("☃'", "u1"), ("b", "f8", (2,)), ("c", [("d", "S3")])], align=True)),
    np.ones(2, [(f"field{i}", "f2") for i in range(1000)]),
]


def same(got, want):
    kind = np.ndarray if type(got) is Selection else type(got)
    return (kind, got.shape, got.dtype) == (type(want), want.shape, want.dtype) and np.array_equal(got, want)


def versions(heap, name):
    return [allocation for allocation in heap.names() if allocation.startswith(_prefix(name))]


def test_shape_and_dtype_survive_and_nothing_leaks(heap, name):
    name += "/../☃?"
    before = set(heap.blocks())
    for sample in SAMPLES:
        heap.put_array(name, sample)
        assert same(np.asarray(heap.get_array(name)), sample) and same(heap.read_array(name), sample)
        assert len(set(heap.blocks()) - before) == len(versions(heap, name)) == 1
    assert name in heap.arrays()
    heap.delete_array(name)
    assert set(heap.blocks()) == before and name not in heap.arrays()
    pytest.raises(dmalloc.Missing, heap.get_array, name)
    pytest.raises(dmalloc.Missing, heap.delete_array, name)


def test_numpy_can_load_the_allocation(direct, name):
    direct.put_array(name, SAMPLES[0])
    assert same(np.load(io.BytesIO(bytes(direct.block(*versions(direct, name))))), SAMPLES[0])


def test_refusals(direct, name):
    for value in (np.array([{}]), np.zeros(1, [("a", "O")]), np.ma.array([1], mask=[True])):
        pytest.raises(dmalloc.InvalidArgument, direct.put_array, name, value)
    direct.put_array(name, [1.0, 2.0])
    for index in (2, -3, [0, 2], 0.5, (0, 0), [True], 2**70):
        pytest.raises(IndexError, direct.read_array, name, index)
    for out in (np.empty(3), np.empty(2, int), np.empty(4)[::2]):
        pytest.raises(dmalloc.InvalidArgument, direct.get_array(name).read, out)
    pytest.raises(dmalloc.Unsupported, direct.map_array, name).match("dmalloc run")


def test_indexing_agrees_with_numpy(direct, name, rng):
    model = np.arange(20 * 3 * 50).reshape(20, 3, 50)
    direct.put_array(name, model)
    array = direct.get_array(name)
    for _ in range(200):
        span = slice(*(rng.choice([None, rng.randrange(-25, 25)]) for _ in range(2)), rng.choice([1, -1, 2, -3, 7]))
        rows = [rng.randrange(-20, 20) for _ in range(6)]
        mask = np.array([rng.random() < 0.3 for _ in model])
        first = rng.choice([span, span, span, rows, rows[0], np.int8(rows[0]), [rows, rows], [], mask, ..., None, True])
        index = (first, *rng.choice([(), (1,), (1, 2), (slice(1), [2]), (None, -1)]))
        assert same(array[index], model[index]), index
    assert same(np.array(list(array)), model) and same(array[()], model) and same(array[model > 9], model[model > 9])


def test_only_the_selected_rows_are_read(proxied, proxy, name):
    proxied.put_array(name, np.zeros((1000, 1000)))
    array = proxied.get_array(name)
    for index, rows in [(999, 1), (np.s_[10:20, 5], 10), (np.s_[::-100], 10), ([7, 900, 7], 2)]:
        proxy.requests.clear()
        array[index]
        sent = " ".join(request.target + request.body.decode() for request in proxy.requests)
        reads = set(re.findall(r'(?:memory/|\+)(\w+)\S*?size(?:=|":)(\d+)', sent))
        assert sum(int(size) for _, size in reads) == rows * 8000


def test_a_write_to_a_result_is_refused(direct, name):
    model = np.arange(24).reshape(2, 3, 4)
    direct.put_array(name, model)
    array = direct.get_array(name)
    for index in (0, np.s_[:], np.s_[::-1], ..., [1, 0], (0, 1), None):
        pytest.raises(dmalloc.InvalidArgument, array[index].__setitem__, 0, 5).match(r"array\[i, j\]")
        pytest.raises(ValueError, array[index].fill, 5)
        pytest.raises(ValueError, np.add, 1, 1, out=array[index])
    with pytest.raises(dmalloc.InvalidArgument):
        array[0][1] += 1
    with pytest.raises(ValueError):
        for row in array:
            row += 1
    array[0] += 1
    array[:, 1] //= 2
    model[0] += 1
    model[:, 1] //= 2
    assert same(array.read(), model)

    direct.put_array(name, np.zeros(2, [("a", "i4")]))
    pytest.raises(ValueError, direct.get_array(name)[0].__setitem__, "a", 5)


def test_what_is_computed_from_a_result_is_ordinary(direct, name):
    model = np.arange(6).reshape(2, 3)
    direct.put_array(name, model)
    array = direct.get_array(name)
    row = array[1]
    for local in (row.copy(), row + 0, np.array(row), pickle.loads(pickle.dumps(row, 5)), direct.read_array(name, 1)):
        assert type(local) is np.ndarray and local.flags.writeable and same(local, model[1])
    assert array.read().flags.writeable and same(row.sum(), model[1].sum()) and repr(row) == repr(model[1])
    converted = alias = row.astype(float)
    converted += 1
    assert same(alias, model[1] + 1.0)


@pytest.mark.parametrize("shape", [(30, 1000), (30, 40_000)])
def test_separate_rows_are_from_one_state(direct, name, shape):
    direct.put_array(name, np.zeros(shape))
    array, done = direct.get_array(name), threading.Event()

    def write():
        for value in itertools.takewhile(lambda _: not done.is_set(), itertools.count(1)):
            array[:, 7] = value

    with ThreadPoolExecutor(1) as pool:
        writer, states = pool.submit(write), set()
        try:
            while len(states) < 30 and not writer.done():
                for index in (np.s_[::3, 7], ([29, 0, 11], 7)):
                    (state,) = set(array[index])
                    states.add(state)
        finally:
            done.set()
    writer.result()
    direct.delete_array(name)


def test_more_separate_rows_than_a_batch_takes(direct, name):
    model = np.arange(12 * 100_000).reshape(12, -1)
    direct.put_array(name, model)
    assert same(direct.get_array(name)[::2], model[::2])
    direct.delete_array(name)


def test_a_failed_row_repeats_the_whole_read(proxied, proxy, name):
    model = np.arange(3000).reshape(3, -1)
    proxied.put_array(name, model)
    other_state = base64.b64encode(bytes(8000)).decode()
    replies = [reply(200, json.dumps({"results": [{"data": other_state}, {"error": {"code": "busy", "message": ""}}]}))]
    proxy.intercept = lambda request: replies.pop() if replies and "/batch/read" in request.target else None
    assert same(proxied.get_array(name)[::2], model[::2]) and not replies


def test_ten_times_the_usual_size(heap, name):
    model = np.arange(10**7).reshape(10_000, 1000)
    heap.put_array(name, model)
    assert same(heap.get_array(name).read(np.empty_like(model)), model)
    heap.delete_array(name)


def random_index(rng, shape):
    def item(length):
        ends = (rng.choice([None, rng.randrange(-length - 2, length + 3)]) for _ in range(2))
        span, number = slice(*ends, rng.choice([None, None, -1, 2, -3, 7])), rng.randrange(-length, length + 1)
        return rng.choice([span, span, slice(None), number, np.int16(number)])

    items = [item(length) for length in shape]
    start, stop = sorted(rng.randrange(len(shape) + 1) for _ in range(2))
    items = rng.choice([items, items[:stop], [*items[:start], ..., *items[stop:]]])
    if rng.random() < 0.2:
        items.insert(rng.randrange(len(items) + 1), rng.choice([None, None, 0, ...]))
    return items[0] if len(items) == 1 else tuple(items)


def failure(function, *arguments):
    try:
        function(*arguments)
    except (IndexError, ValueError, TypeError) as error:
        return next(kind for kind in (IndexError, ValueError, TypeError) if isinstance(error, kind))


def test_assignment_agrees_with_numpy(direct, name, rng, monkeypatch):
    monkeypatch.setattr(dmalloc.arrays._slices, "ATOMIC_BYTES", 600)
    monkeypatch.setattr(dmalloc.arrays._slices, "PART_BYTES", 200)
    monkeypatch.setattr(dmalloc.arrays._slices, "PART_RUNS", 20)
    changed = 0
    for dtype in ["u1", ">i2", "f8", "?", "c8", "S3", "U60", "m8[s]", [("a", "u1"), ("b", "f4", (2,))]] * 2:
        model = np.zeros([rng.choice([0, 1, 2, 3, 3, 5, 5, 8, 8]) for _ in range(rng.randrange(4))], dtype)
        direct.put_array(name, model)
        array = direct.get_array(name)
        for _ in range(25):
            index, before = random_index(rng, model.shape), model.copy()
            target = () if failure(model.__getitem__, index) else np.shape(model[index])
            shape = [rng.choice([n] * 8 + [1, 2]) for n in target[rng.choice([0, 0, rng.randrange(4)]) :]]
            value = np.reshape([rng.uniform(1, 100) for _ in range(int(np.prod(shape)))], shape)
            value = rng.choice([value, value.astype("i4"), np.asfortranarray(value), value.astype("i8").tolist(), "7"])
            if failed := failure(model.__setitem__, index, value):
                model = before  # NumPy may have assigned a part
            assert failure(array.__setitem__, index, value) == failed, (model.shape, index, value)
            assert same(array.read(), model), (model.shape, index, value)
            changed += not same(before, model)
    assert changed > 100


def test_assignment_refuses_other_indexes(direct, name):
    direct.put_array(name, np.zeros((2, 2)))
    array = direct.get_array(name)
    for index in ([0], np.array([0, 1]), (0, [1]), np.eye(2, dtype=bool), True, np.True_, "field", 0.5):
        pytest.raises(dmalloc.InvalidArgument, array.__setitem__, index, 1).match("use integers, slices")
    pytest.raises(dmalloc.InvalidArgument, direct.atomically, lambda tx: array.__setitem__(0, 1))
    assert not array.read().any()


def test_writers_of_interleaved_slices_keep_each_others_elements(direct, name):
    direct.put_array(name, np.zeros((1000, 4), "u1"))
    array = direct.get_array(name)

    def count(column):
        for number in range(20):
            assert set(array[:, column]) == {number}
            array[:, column] += 1
            assert len(set(array[:, column - 1])) == 1  # a neighbor's assignment is atomic

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(count, range(4)))


def test_assignment_at_ten_times_the_usual_size(direct, name):
    model = np.zeros((10_000, 1000))
    direct.put_array(name, model)
    array = direct.get_array(name)
    for index in (..., np.s_[::-1, 7], np.s_[1::2, 3:-3], np.s_[-50:, ::2]):
        array[index] = model[index] = np.random.default_rng(model[index].size).random(model[index].shape)
    assert same(array.read(), model)
    direct.delete_array(name)


@pytest.mark.parametrize("runs, size", [(1, 3_999_936), (3, 1_333_269), (16_000, 186)])
def test_the_largest_atomic_assignments_are_one_transaction(proxied, proxy, name, runs, size):
    model = np.zeros((runs, size + 1), "u1")
    proxied.put_array(name, model)
    array = proxied.get_array(name)
    bodies = set()  # a retry has the same body
    proxy.intercept = lambda request: bodies.add(request.body) if request.method == "POST" else None
    array[:, 1:] = model[:, 1:] = np.random.default_rng(runs).integers(1, 256, (runs, size), "u1")
    assert len(bodies) == 1
    assert same(array.read(), model)
    proxied.delete_array(name)


def test_a_failed_assignment_says_whether_it_may_be_partial(proxied, proxy, name):
    proxied.put_array(name, np.zeros((16_001, 2)))
    array = proxied.get_array(name)
    array._store = proxied.with_timeout(0.2)._arrays
    proxy.intercept = lambda request: refusal(503, "busy") if request.method == "POST" else None
    pytest.raises(dmalloc.Busy, array.__setitem__, np.s_[1:, 0], 1)
    pytest.raises(dmalloc.OutcomeUnknown, array.__setitem__, np.s_[:, 0], 1)


def test_a_stale_handle_never_returns_other_data(direct, name):
    direct.put_array(name, np.zeros((3, 1000)))
    old = direct.get_array(name)
    for value in range(3):  # its address is freed, and then reused
        direct.put_array(name, np.full((3, 1000), value))
        pytest.raises(dmalloc.ArrayReplaced, old.__getitem__, [0, 2])
        pytest.raises(dmalloc.ArrayReplaced, old.read)
        pytest.raises(dmalloc.ArrayReplaced, old.__setitem__, 0, 99)
        assert (direct.read_array(name) == value).all()


def test_concurrent_writers_readers_and_collectors(direct, name):
    done = threading.Event()

    def write(value):
        direct.put_array(name, np.full(150_000, value))

    def read():
        while not done.is_set():
            array = direct.read_array(name)
            assert array.min() == array.max() > 0
            direct.collect_arrays()

    write(1)
    with ThreadPoolExecutor(5) as pool:
        readers = [pool.submit(read) for _ in range(2)]
        try:
            list(pool.map(write, range(2, 40)))
        finally:
            done.set()
    assert [reader.result() for reader in readers] == [None, None]
    assert len(versions(direct, name)) == 1


def test_a_late_collector_spares_reused_memory(direct, proxied, proxy, name):
    direct.put_array(name, [1])
    old, successors = direct.block(*versions(direct, name)), []

    def overtake(request):
        if request.method == "DELETE" and "/allocations/" in request.target and not successors:
            direct.collect_arrays()
            while old.address not in [block.address for block in successors] and len(successors) < 500:
                successors.append(direct.malloc(old.size))

    proxy.intercept = overtake
    proxied.delete_array(name)
    assert successors[-1].address == old.address
    for block in successors:
        block.free()


@pytest.mark.parametrize("step", [b"ndarray-", b"\x93NUMPY", b"elements", b'{"if":[{"lock"'])
def test_a_failed_replacement_keeps_the_old_array(proxied, proxy, name, step):
    proxied.put_array(name, [1])
    proxy.intercept = lambda request: refusal(403, "forbidden") if request.body.startswith(step) else None
    pytest.raises(dmalloc.Forbidden, proxied.put_array, name, [b"elements"])
    assert proxied.read_array(name) == [1] and len(versions(proxied, name)) == 1


def test_a_crashed_writer_is_cleaned_up(direct, cluster, name):
    direct.put_array(name, [1])
    program = f"""if True:
        import os, dmalloc
        dmalloc.Lock.atomically = lambda *arguments: os._exit(0)
        dmalloc.connect({cluster.addresses}).put_array({name!r}, [2])
    """
    run(sys.executable, "-c", program)
    assert len(versions(direct, name)) == 2
    for lock in direct.locks():
        if lock.name in versions(direct, name):
            direct.break_lock(lock.name, lock.token)  # instead of waiting for it to expire
    assert direct.collect_arrays() >= 1
    assert direct.read_array(name) == [1] and len(versions(direct, name)) == 1


def test_mapping(direct, cluster, mapping_python, name):
    direct.put_array(name, np.arange(10_000.0).reshape(100, 100))
    start = f"""if True:
        import gc, os, time, dmalloc
        heap, name = dmalloc.connect({cluster.addresses}, timeout=120), {name!r}
        row = heap.map_array(name)[99]
        gc.collect()  # the view alone must keep the mapping
    """
    writer = """
        row[0] += 0.5
        if os.fork() == 0:
            row[1] = -1
            os._exit(0)
        os.wait()
        heap.sync_array(row[::-1])
    """
    run(*mapping_python(1), "-c", start + writer)
    assert list(direct.get_array(name)[99, :3]) == [9900.5, -1, 9902]
    assigner = """
        row[3] = 1
        heap.get_array(name)[:, 4] = 2
        assert list(row[3:5]) == [1, 2]
    """
    run(*mapping_python(1), "-c", start + assigner)
    replacer = """
        heap.put_array(name, [7])
        assert list(row[:2]) == [9900.5, -1] and heap.collect_arrays() == 0 and heap.map_array(name) == [7]
        del row
        while not heap.collect_arrays():
            time.sleep(0.1)
    """
    run(*mapping_python(2), "-c", start + replacer)
    assert len(versions(direct, name)) == 1


def test_mapping_without_userfaultfd_is_an_error_and_not_a_crash(direct, cluster, mapping_python, name, tmp_path):
    direct.put_array(name, [1])
    run("cc", "-D_GNU_SOURCE", "-o", tmp_path / "confined", ROOT / "internal/e2e/testdata/programs/confined.c")
    program = f"""if True:
        import dmalloc
        try:
            print(dmalloc.connect({cluster.addresses}, timeout=120).map_array({name!r}))
        except dmalloc.Unsupported as error:
            print(error)
    """
    assert "cannot use userfaultfd" in run(tmp_path / "confined", *mapping_python(0), "-c", program)


def test_a_handle_compares_by_element(direct, name):
    direct.put_array(name, np.arange(2))
    handle = direct.get_array(name)
    assert ((handle == 0).tolist(), (handle != 0).tolist()) == ([True, False], [False, True])
