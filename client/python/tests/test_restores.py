import numpy as np
import pytest

import dmalloc
from dmalloc import _batch, _transfer, batches
from harness import PATIENCE, Cluster
from proxy import Proxy


def test_a_restore_stops_calls_of_many_requests(binary, monkeypatch):
    monkeypatch.setattr(_batch, "_MAX_ELEMENTS", 600)
    monkeypatch.setattr(batches, "MAX_DATA", 0)  # each write is a single call
    for setting in ("_REQUEST", "_READERS", "_WRITERS"):
        monkeypatch.setattr(_transfer, setting, 1)
    with Cluster(binary, nodes=1) as cluster, Proxy(cluster.addresses) as proxy:
        with dmalloc.connect(proxy.address, timeout=PATIENCE, attempt_timeout=30) as heap:
            table, block = heap.create_table("t"), heap.malloc(2)
            rows = {str(i): 1 for i in range(1001)}
            table.put_batch(rows)
            snapshot = cluster.do("snap")["id"]

            def restore_before_second(request):
                if request.target.startswith("/v1/") and countdown and countdown.pop():
                    cluster.do(f"snap restore {snapshot} --yes")

            proxy.intercept = restore_before_second
            for call in (
                lambda: [key for key in table],
                table.clear,
                lambda: table.put_batch(dict.fromkeys(rows, 2)),
                lambda: block.write(b"xx"),
                lambda: heap.write_batch([(block, 0, b"x"), (block, 1, b"x")]),
                lambda: _transfer.read(block._transport, [(block.address, memoryview(bytearray(1)))] * 2),
            ):
                countdown = [True, False]
                with pytest.raises(dmalloc.TooOld, match="restored"):
                    call()
                assert dict(table.items()) == rows and block.read() == bytes(2)


def test_a_restore_stops_an_assignment_of_many_parts(binary, monkeypatch):
    monkeypatch.setattr(_transfer, "_WRITERS", 1)
    with Cluster(binary, nodes=1) as cluster, Proxy(cluster.addresses) as proxy:
        with dmalloc.connect(proxy.address, timeout=PATIENCE, attempt_timeout=30) as heap:
            heap.put_array("a", np.zeros(1 << 22, np.uint8))
            array, snapshot = heap.get_array("a"), cluster.do("snap")["id"]
            countdown = [True, False]

            def restore_before_second(request):
                if request.target.startswith("/v1/transactions") and countdown and countdown.pop():
                    cluster.do(f"snap restore {snapshot} --yes")

            proxy.intercept = restore_before_second
            with pytest.raises(dmalloc.TooOld, match="restored"):
                array[:] = 1
            assert not array.read().any()


def test_a_restore_into_the_middle_of_an_upload_publishes_nothing(binary):
    with Cluster(binary, nodes=1) as cluster, Proxy(cluster.addresses) as proxy:
        with dmalloc.connect(proxy.address, timeout=PATIENCE, attempt_timeout=30) as heap:
            before_each_write = ["snap restore last --yes", "snap", None]

            def undo_second_write(request):
                if request.target.startswith("/v1/memory") and before_each_write:
                    if command := before_each_write.pop():
                        cluster.do(command)

            proxy.intercept = undo_second_write
            with pytest.raises(dmalloc.LockLost):
                heap.put_array("a", np.ones(8))
            assert heap.arrays() == []
