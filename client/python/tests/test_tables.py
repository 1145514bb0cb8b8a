import hashlib
import operator
from collections import OrderedDict
from datetime import timedelta

import pytest

import dmalloc
from harness import events_until, eventually, unique
from proxy import refusal

AWKWARD = ["/", "a/b", ".", "..", "../x", "%", "%2F", "?watch=true", "a&b=c", "#", "+", " ", "é☃😀", "remove", "watch"]
AWKWARD += ["a\r\nX: y", "\0", "\u2028", "a,b", '["x"]', "\\"]


def test_mapping(heap, name):
    table = heap.create_table(name)
    table.update(b=None, a=[2**64 - 1, -(2**63), 0.1], c={"x": True})
    assert heap.table(name) == {"a": [2**64 - 1, -(2**63), 0.1], "b": None, "c": {"x": True}}
    assert list(table) == ["a", "b", "c"] and len(table) == 3
    assert "b" in table and "z" not in table and None in table.values()
    assert (table.setdefault("d", 1), table.setdefault("d", 2)) == (1, 1)
    assert (table.pop("d"), table.pop("d", "gone"), table.popitem()[0]) == (1, "gone", "a")
    del table["b"]
    for method in (table.__getitem__, table.__delitem__, table.pop):
        pytest.raises(KeyError, method, "b")
    table.clear()
    pytest.raises(KeyError, table.popitem)
    table.drop()
    pytest.raises(dmalloc.Missing, table.get, "a dropped table must not look empty")
    pytest.raises(dmalloc.Missing, heap.table, name)


def test_versions(heap, name):
    table = heap.create_table(name)
    first = table.put("k", 1, if_version=0)
    second = table.put("k", 2, if_version=first)
    assert table.row("k") == ("k", 2, second, None)
    for version in (0, first):
        pytest.raises(dmalloc.Conflict, table.put, "k", 3, if_version=version)
    pytest.raises(dmalloc.Conflict, table.remove, "k", if_version=first)
    table.remove("k", if_version=second)


def test_ranges(heap, name):
    table = heap.create_table(name, keys="job:text,step:int", values="int")
    table.put_batch(((job, step), step) for job in "ab" for step in range(-1, 1100))

    def steps(*prefix, **options):
        return [row.value for row in table.scan(*prefix, **options)]

    assert steps(("b", None), start=("b", 9), end=("b", 12)) == [9, 10, 11]
    assert steps(start=("a", 1098), limit=3) == [1098, 1099, -1]
    assert steps(end="b") == steps(limit=1101) == list(range(-1, 1100))
    assert steps(limit=0) == steps(start="b", end="a") == []
    pytest.raises(dmalloc.InvalidArgument, table.scan, limit=-1)
    texts = heap.create_table(unique())
    texts["a"] = 1
    assert list(texts.scan(end="")) == []


@pytest.mark.parametrize("values, stored", [("any", -4), ("int", -4), ("text", "-4"), ("bytes", b"-4")])
def test_increment(heap, name, values, stored):
    table = heap.create_table(name, values=values)
    assert (table.increment("a/b", ttl=3600), table.increment("a/b", -5, ttl=1)) == (1, -4)
    assert table["a/b"] == stored and round(table.row("a/b").ttl / 3600) == 1
    pytest.raises(dmalloc.OutOfBounds, table.increment, "a/b", -(2**63))
    pytest.raises(dmalloc.InvalidArgument, table.increment, "a/b", 2**63)
    pytest.raises(TypeError, table.increment, "a/b", 0.5)


def test_changing_and_keeping_a_ttl(heap, name):
    table = heap.create_table(name)
    version = table.put("k", "text", ttl=60)
    table.expire("k", timedelta(hours=1), if_version=version)
    pytest.raises(dmalloc.InvalidArgument, table.increment, "k")
    table.put("k", 1, ttl="keep", if_version=version)
    table.put_batch([dmalloc.Put("k", 2, ttl="keep")])
    assert table["k"] == 2 and round(table.row("k").ttl / 60) == 60
    pytest.raises(dmalloc.Conflict, table.persist, "k", if_version=version)
    table.persist("k")
    assert table.row("k").ttl is None
    for change in (lambda: table.expire("z", 1), lambda: table.persist("z"), lambda: table.put("z", 1, ttl="keep")):
        pytest.raises(dmalloc.MissingKey, change)


@pytest.mark.parametrize("values, stored", [("any", -4), ("int", -4), ("text", "-4"), ("bytes", b"-4")])
def test_counters_and_ttls_in_a_transaction(heap, name, values, stored):
    table = heap.create_table(name, values=values)
    for key in "abcd":
        table.increment(key, ttl=3600)

    def change(tx):
        view = tx.table(table)
        view.put("b", stored, ttl="keep")
        view.expire("c", 120)
        view.persist("d")
        return view.increment("a", -5, ttl=1), view.increment("e", -5, ttl=60), view.increment("e"), view["e"]

    assert heap.atomically(change) == (-4, -5, -4, stored)
    assert [row.ttl and round(row.ttl / 60) for row in table.scan()] == [60, 60, 2, None, 1]
    assert table["a"] == table["b"] == table["e"] == stored
    for missing in (lambda t: t.expire("z", 1), lambda t: t.persist("z"), lambda t: t.put("z", stored, ttl="keep")):
        pytest.raises(dmalloc.MissingKey, heap.atomically, lambda tx: missing(tx.table(table)))


def test_expiry(heap, name):
    table = heap.create_table(name)
    table.put("long", 1, ttl=timedelta(days=1))
    table.put("short", 1, ttl=0.001)
    eventually(lambda: "short" not in table)
    assert [round(row.ttl / 3600) for row in [*table.scan(), table.row("long")]] == [24, 24]
    for ttl in (0, -1, float("nan")):
        pytest.raises(dmalloc.InvalidArgument, table.put, "k", 1, ttl=ttl)


def test_copying_while_keys_disappear(direct, proxied, proxy, name):
    table, rows = direct.create_table(name), {f"k{i:04}": i for i in range(1001)}
    copied, other = proxied.table(name), direct.create_table(unique())

    def into_table():
        other.update(copied)
        return other

    table.put_batch(rows)
    for copy in (lambda: dict(copied), lambda: {**copied}, lambda: OrderedDict(copied), into_table):
        table["k0999"] = 999
        proxy.requests.clear()
        proxy.intercept = lambda request: table.remove("k0999") if "from=" in request.target else None
        assert copy() == rows and len(proxy.requests) <= 3
    proxy.intercept = lambda request: None
    for key in copied.keys():  # any other lookup must see the current state
        del table[key]
        pytest.raises(KeyError, lambda: copied[key])
        break


def test_calls_from_one_instruction_read_current_values(direct, proxied, proxy, name):
    def worker():
        """Make every call from the same instruction and frame, as a thread pool does."""
        result = None
        while True:
            function, *arguments = yield result
            try:
                result = function(*arguments)
            except dmalloc.Error as error:
                result = error

    direct.create_table(name, "int").put_batch({key: "old" for key in range(1001)})
    table, call = proxied.table(name), worker().send
    call(None)
    assert len(call([list, call([table.keys])])) == 1001
    table[0] = "after a listing"
    assert call([operator.getitem, table, 0]) == "after a listing"

    proxy.intercept = lambda request: refusal(403, "forbidden") if "from=" in request.target else None
    assert isinstance(call([dict, table]), dmalloc.Error)
    table[0] = "after a failed copy"
    assert call([operator.getitem, table, 0]) == "after a failed copy"


def test_keys_stay_text(heap, name):
    table = heap.create_table(name)
    table.update({key: key for key in AWKWARD})
    for key in AWKWARD:
        assert table[key] == key
        assert [row.key for row in table.scan(key)] == sorted(k for k in AWKWARD if k.startswith(key))
        with table.watch(key=key) as watch:
            assert {e.value for e in events_until(watch, lambda e: e.kind == "ready") if e.key} == {key}
    for key in ("", "\ud800"):
        pytest.raises(dmalloc.InvalidArgument, table.remove, key)
    for key in AWKWARD:
        del table[key]
    assert not table


def test_key_types(direct, rng):
    numbers = [-(2**63), -1, 0, 2**63 - 1]
    composite = [(text, rng.choice(numbers), rng.randbytes(rng.randrange(3))) for text in ["", "a", *AWKWARD]]
    for kind, keys in [("int", numbers), ("bytes", [b"\0", b"\xff/"]), ("a:text,b:int,c:bytes", composite)]:
        table = direct.create_table(unique(), kind)
        table.update(dict.fromkeys(keys))
        assert list(table) == sorted(keys)
        assert [row.key for row in table.scan(start=sorted(keys)[1])] == sorted(keys)[1:]
        pytest.raises(TypeError, table.put, "1", 1)
    assert (table.count("a"), table.count(("a", None)), table.count("a,")) == (5, 1, 1)


def test_value_types(heap, name):
    table = heap.create_table(name, values={"f": "float", "b": "bytes?", "list?": ["bytes"], "map": {"*": "bytes"}})
    table["k"] = value = {"f": 1.0, "b": b"\xff", "list": [b""], "map": {"x": b"y"}}
    assert [table["k"], *table.values()] == [value, value] and isinstance(table["k"]["f"], float)
    pytest.raises(dmalloc.InvalidArgument, table.put, "k", {"f": "text", "map": {}})
    pytest.raises(dmalloc.InvalidArgument, table.put, "k", {"f": float("inf"), "map": {}})
    pytest.raises(TypeError, table.put, "k", {"f": 1, "map": {1: b""}})


@pytest.mark.parametrize("size", [0, 100, 10_000_000])
def test_files(heap, name, rng, size):
    files, data = heap.create_table(name, "content", "bytes"), rng.randbytes(size)
    key = files.add(data)
    assert key in files and key[:10] not in files
    assert [hashlib.sha256(value).hexdigest() for value in (data, files[key], *files.values())] == [key] * 3
    del files[key]
    assert key not in files


def test_ten_pages(heap, name):
    table, keys = heap.create_table(name), [f"k&/{i:05}" for i in range(10_001)]
    for start in range(0, len(keys), 2000):
        heap.atomically(lambda tx: [tx.table(table).put(key, 1) for key in keys[start : start + 2000]])
    assert list(table) == keys
    with table.watch() as watch:
        assert {e.key for e in events_until(watch, lambda e: e.kind == "ready") if e.key} == set(keys)
    for everything in ("", None, ()):
        pytest.raises(dmalloc.InvalidArgument, table.remove_prefix, everything)
    assert table.remove_prefix("k&/0") <= 10_000
    assert list(table) == keys[-1:]


def test_watch_resumes(direct, proxied, proxy, name):
    table = direct.create_table(name)
    table.update({"p/a": 1, "p/b": 2, "other": 0})
    state = {}

    def follow(watch, goal):
        def update(event):
            if event.kind == "reset":
                state.clear()
            elif event.kind == "put":
                state[event.key] = event.value
            else:
                state.pop(event.key, None)
            return state == goal if goal else event.kind == "ready"

        events_until(watch, update)

    with proxied.table(name).watch("p/") as watch:
        follow(watch, None)
        assert state == {"p/a": 1, "p/b": 2}
        proxy.cut()
        del table["p/a"]
        table["p/c"] = 3
        follow(watch, {"p/b": 2, "p/c": 3})
    table.put("p/b", 4, ttl=0.001)
    with table.watch("p/", resume=watch.position) as watch:
        follow(watch, {"p/c": 3})
        eventually(lambda: watch.poll(0) is None)
        table.drop()
        pytest.raises(dmalloc.Missing, events_until, watch, lambda e: False)
    pytest.raises(dmalloc.InvalidArgument, table.watch, resume="1\r\nX: y")
