import pytest

import dmalloc


def test_all_changes_commit_once(heap, name):
    block, old = heap.malloc(32, name=name), heap.malloc(8)
    table = heap.create_table(name, "a:text,b:int", "bytes")
    table["old", 1] = b"x"

    def change(tx):
        memory, rows, new = tx.block(name), tx.table(name), tx.malloc(16)
        memory.add(0, -1)
        assert memory.compare_and_swap(8, 0, 7) and memory.fetch_add(8, 1) == 7
        new[8:] = memory[0:8]
        pytest.raises(dmalloc.InvalidArgument, lambda: new.committed)
        tx.block(old).free()
        rows.put(("a,/", 2), rows.pop(("old", 1)) + b"\xff", ttl=3600)
        assert ("old", 1) not in rows and rows.setdefault(("a,/", 2), b"") == b"x\xff"
        return new

    new = heap.atomically(change).committed
    assert (block.load(0), block.load(8), new.load(8)) == (2**64 - 1, 8, 2**64 - 1)
    assert table == {("a,/", 2): b"x\xff"} and table.row(("a,/", 2)).ttl
    pytest.raises(dmalloc.NotAllocated, old.load)
    pytest.raises(dmalloc.NotAllocated, heap.block, old.address)


def test_reads_predict_the_commit(heap, rng):
    block = heap.malloc(32)

    def scramble(tx):
        memory = tx.block(block)
        for _ in range(4):
            memory.write(rng.randbytes(rng.randrange(9)), rng.randrange(24))
            memory.add(8 * rng.randrange(4), rng.getrandbits(64))
        cut = rng.randrange(32)
        return memory[:cut] + memory[cut:]

    for _ in range(30):
        assert heap.atomically(scramble) == bytes(block)


@pytest.mark.parametrize("ending", ["write", "read", "raise"])
@pytest.mark.parametrize("changed", ["word", "key", "absent"])
def test_a_conflict_runs_the_function_again(heap, cluster, name, changed, ending):
    block, table, runs = heap.malloc(16), heap.create_table(name), []
    table["key"] = 0

    def function(tx):
        runs.append(tx.block(block).load() + tx.table(table)["key"] + tx.table(table).get("absent", 0))
        if ending == "write":
            tx.block(block).add(8, 1)
        if len(runs) == 1:
            cluster.do(f"add {block.address:#x} 5" if changed == "word" else f"kv put {name} {changed} 5")
            if ending == "raise":
                raise RuntimeError("caused by a stale read")

    heap.atomically(function)
    assert runs == [0, 5] and block.load(8) == (ending == "write")


def test_a_stale_pointer_runs_the_function_again(direct, cluster, name):
    old, new, table = direct.malloc(8), direct.malloc(8), direct.create_table(name)
    table["pointer"] = old.address

    def function(tx):
        address = tx.table(table)["pointer"]
        tx.block(address).fetch_add(0, 1)
        if address == old.address:
            cluster.do(f"kv put {name} pointer {new.address}")
            cluster.do(f"f {old.address:#x}")

    direct.atomically(function)
    assert new.load() == 1


def test_a_failure_changes_nothing(heap):
    block = heap.malloc(2 << 20)
    pytest.raises(ZeroDivisionError, heap.atomically, lambda tx: 1 / tx.block(block).fetch_add(0, 1))
    pytest.raises(dmalloc.InvalidArgument, heap.atomically, lambda tx: tx.block(block).write(b"x" * len(block)))
    pytest.raises(TypeError, heap.atomically, lambda tx: (yield))
    escaped = heap.atomically(lambda tx: tx.block(block))
    pytest.raises(dmalloc.Closed, escaped.store, 0, 1)
    assert block.load() == 0
    block.free()


def test_nothing_bypasses_a_transaction(proxied, proxy, name):
    heap = proxied
    block, table, space = heap.malloc(20 << 20), heap.create_table(name), heap.create_namespace(name + "n")
    lock = heap.lock(name, ttl=3600).acquire()
    calls = [
        *[(heap.malloc, 8), (block.read,), (block.write, bytes(len(block))), (block.store, 0, 1), (block.free,)],
        *[(block.fetch_add, 0, 1), (block.compare_and_swap, 0, 0, 1), (block.set_name, name), (heap.remove_name, name)],
        *[(heap.block, name), (heap.write_register, 1, b""), (heap.with_timeout(5).create_table, name)],
        *[(table.get, "k"), (table.put, "k", 1), (table.add, 1), (table.remove, "k"), (table.remove_prefix, "k")],
        *[(table.drop,), (table.watch,), (heap.create_namespace, name), (space.put, "a", []), (space.create,)],
        *[(space.edit, "a", []), (space.remove, "a"), (space.drop,), (heap.lock(name).acquire,), (lock.release,)],
        *[(heap.break_lock, name, 1), (heap.put_array, name, [1]), (heap.delete_array, name), (heap.atomically, id)],
    ]
    proxy.requests.clear()
    for function, *arguments in calls:
        with pytest.raises(dmalloc.InvalidArgument, match="bypass the transaction"):
            heap.atomically(lambda tx: function(*arguments))
    assert proxy.requests == [] and lock.held
    block.free()
