import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import dmalloc
from dmalloc import Document, Edit
from harness import PATIENCE, events_until, eventually, run


def texts(document):
    return [entry["text"] for entry in document.entries]


def accept(call):
    return None


def fresh(watch):
    return texts(events_until(watch, lambda event: event.document and event.fresh)[-1].document)


def test_reads_and_writes(heap, name):
    space, writes = heap.create_namespace(name, "custom", {"word": "hello"}), {}

    def load(call):
        if call.document == "none":
            raise dmalloc.NoDocument
        return Document([{"text": call.options["word"]}], next="a?" if call.document == "first" else None)

    def write(call):
        writes[call.id] = call.kind
        if call.kind == "edit":
            entry = call.proposed.entry(call.changes[0][2]["_id"])
            if entry["text"] == "bad":
                raise dmalloc.Rejected("no bad words")
            entry["text"] = entry["text"].upper()
            return call.proposed

    with heap.pager(name, load=load, write=write, ttl=3600, holder="mine") as pager:
        assert [(page.id, texts(page)) for page in space.walk("first")] == [("first", ["hello"]), ("a?", ["hello"])]
        with pytest.raises(dmalloc.Missing):
            space.read("none")
        space.edit("b", Edit().add({"text": "quiet"}))
        with pytest.raises(dmalloc.Rejected, match="^no bad words"):
            space.edit("b", Edit().add({"text": "bad"}))
        space.remove("first")
        assert pager.push("c", [{"text": "x"}]) == pager.push("c", [{"text": "x"}])
        pager.evict("a?")
        assert [row.id for row in space.list()] == ["b", "c"]
        with pytest.raises(dmalloc.InvalidArgument, match="transaction"):
            heap.atomically(lambda tx: pager.push("c", []))
    assert list(writes.values()) == ["edit", "edit", "delete"]
    assert texts(space.read("b")) == ["hello", "QUIET"]
    with pytest.raises(dmalloc.Fenced):
        pager.push("c", [])


def test_without_a_pager(proxied, name):
    with proxied.lock(f"pager:{name}", 3600), pytest.raises(dmalloc.Missing, match="ns add"), proxied.pager(name):
        pass  # even a standby notices
    proxied.create_namespace(name, "custom")
    with pytest.raises(dmalloc.PagerUnavailable, match=name):
        proxied.create_namespace(name).put("a", [])  # it keeps its pager


def test_a_lost_reply_leaves_the_outcome_unknown(proxy, proxied, name):
    space = proxied.create_namespace(name, "custom")
    proxy.lose_first_replies()
    with pytest.raises(dmalloc.OutcomeUnknown, match="not running") as raised:
        space.put("a", [])
    assert "nothing was changed" not in str(raised.value)


def test_a_pager_with_its_own_store(heap, name):
    space = heap.create_namespace(name, "custom")
    store = {"a": Document([{"_id": "1", "text": "milk"}]), "bare": Document([{"text": "milk"}])}

    def write(call):
        if call.kind != "edit":
            raise dmalloc.Rejected
        store[call.document] = store[call.document].apply(call.changes)
        return store[call.document]

    with heap.pager(name, load=lambda call: store[call.document], write=write, ttl=3600):
        space.edit("a", Edit().delete(space.read("a").entries[0]))
        assert texts(space.read("a")) == texts(store["a"]) == []
        with pytest.raises(dmalloc.Error, match="have no _id"):
            space.edit("bare", Edit().delete(space.read("bare").entries[0]))
        with pytest.raises(dmalloc.Rejected, match="no reason"):
            space.remove("a")


def test_faulty_handlers(proxied, name):
    space = proxied.create_namespace(name, "custom")
    answers = {"TypeError": {"text": "x"}, "two entries": [{"_id": "a"}, {"_id": "a"}], "JSON": [{"n": float("nan")}]}
    answers["list_iterator"] = iter([])
    with proxied.pager(name, load=lambda call: answers[call.document], ttl=3600) as pager:
        for problem in (*answers, "KeyError"):
            with pytest.raises(dmalloc.PagerUnavailable, match=f"failed: .*{problem}"):
                space.read(problem)
        pager.push("a", [])
        with pytest.raises(dmalloc.Rejected):
            space.remove("a")


def test_watches(direct, name):
    space, gate, left, options = direct.create_namespace(name, "custom"), threading.Event(), [], []

    def load(call):
        gate.wait(PATIENCE)
        return [{"text": "new"}]

    def active(given, ended):
        options.append(given)
        ended.wait()

    with direct.pager(name, load=load, unwatch=left.append, active=active, ttl=3600) as pager:
        pager.push("a", [{"text": "old"}])
        with space.watch("a") as watch:
            first = events_until(watch, lambda event: event.document)[-1]
            gate.set()
            assert (texts(first.document), first.fresh) == (["old"], False)
            assert fresh(watch) == ["new"]
        eventually(lambda: [call.document for call in left] == ["a"])
        direct.create_namespace(name, "custom", {"n": 1})
        eventually(lambda: options == [{}, {"n": 1}])


def test_large_documents_and_many_writers(direct, name):
    space, large = direct.create_namespace(name, "custom"), [{"text": "x" * 200} for _ in range(3500)]
    with direct.pager(name, write=lambda call: call.proposed, ttl=3600), ThreadPoolExecutor(50) as pool:
        space.put("large", large)
        space.edit("large", Edit().add({"text": "y"}))
        list(pool.map(lambda i: space.edit(str(i % 40), Edit().add({"text": i})), range(400)))
    assert len(space.read("large").entries) == 3501
    assert sorted(text for i in range(40) for text in texts(space.read(str(i)))) == list(range(400))


def test_nested_reads(direct, name):
    space, crowd = direct.create_namespace(name, "custom"), threading.Barrier(32)

    def load(call):
        if call.document.startswith("xx"):
            return [{"text": call.document}]
        if call.document.isdigit():
            crowd.wait(PATIENCE)  # until these calls have all the places
        return space.read({"a": "b", "b": "a"}.get(call.document, "x" + call.document)).entries

    with direct.pager(name, load=load, ttl=3600), ThreadPoolExecutor(64) as pool:
        assert list(pool.map(lambda i: texts(space.read(str(i))), range(64))) == [[f"xx{i}"] for i in range(64)]
        with pytest.raises(dmalloc.PagerUnavailable, match=f'cycle, in which "{name}/b" waits for "{name}/a"'):
            space.read("a")


def test_standbys_are_listed(cluster, direct, name):
    def instances():
        (row,) = (row for row in cluster.do("ns ls")["namespaces"] if row["name"] == name)
        return row["served_by"], row["standbys"]

    direct.create_namespace(name, "custom")
    first, second, third = (direct.pager(name, holder=holder, ttl=3600) for holder in "123")
    with first, second:
        with third:
            assert instances() == ("1", ["2", "3"])
        assert instances() == ("1", ["2"])
        first.stop()
        eventually(lambda: instances() == ("2", []))
    assert instances() == ("", [])


def test_a_forked_child_does_not_serve(direct, name):
    space = direct.create_namespace(name, "custom")
    with direct.pager(name, write=accept, ttl=3600) as pager:
        if (child := os.fork()) == 0:
            status = 1
            try:
                active = pager.active
                pager.__exit__(None)
                space.put("a", [{"text": "child"}])
                status = int(active)
            finally:
                os._exit(status)
        assert os.waitpid(child, 0)[1] == 0 and pager.active
    assert texts(space.read("a")) == ["child"]


def test_serving_after_the_main_thread_has_returned(cluster, direct, name):
    direct.create_namespace(name, "custom")
    program = f"""if True:
        import dmalloc, threading
        heap = dmalloc.connect({cluster.addresses}, timeout={PATIENCE})
        def work():
            threading.main_thread().join()
            with heap.pager("{name}", load=lambda call: [dict(text="served")], ttl=3600), heap.lock("{name}", 3600):
                block = heap.malloc_batch([17 << 20])[0]
                print(heap.namespace("{name}").read("a").entries[0]["text"], len(block.read()))
                block.free()
        threading.Thread(target=work).start()"""
    assert run(sys.executable, "-c", program) == f"served {17 << 20}\n"


def test_kills_and_takeover(own_cluster):
    with own_cluster.connect() as heap:
        space = heap.create_namespace("n", "custom")
        first = heap.pager("n", write=accept, ttl=3600)
        second = heap.pager("n", load=lambda call: [*call.cached.entries[:3], {"text": "second"}], ttl=3600)
        with first, second, space.watch("a") as watch:
            for node in range(3):
                own_cluster.do(f"kill {node}")
                space.edit("a", Edit().add({"text": node}))
                own_cluster.do(f"revive {node}")
            assert (first.active, second.active) == (True, False)
            first.stop()
            events_until(watch, lambda event: event.document and texts(event.document) == [0, 1, 2, "second"])

            token = heap.lock_info("pager:n").token
            heap.break_lock("pager:n", token)
            eventually(lambda: (held := heap.lock_info("pager:n")) and held.token > token)
