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
                block.read,
            ):
                countdown = [True, False]
                with pytest.raises(dmalloc.TooOld, match="restored"):
                    call()
                assert dict(table.items()) == rows and block.read() == bytes(2)
