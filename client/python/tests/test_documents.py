import pytest

import dmalloc
from dmalloc import Document, Edit
from harness import events_until


def texts(document):
    return [entry["text"] for entry in document.entries]


def test_lifecycle(heap, name):
    todo = heap.create_namespace(name)
    assert heap.namespaces()[name] == (name, "cluster", {})
    assert name not in heap.tables()
    first = todo.put("a", [{"_id": "milk", "text": "milk", "n": 2**63 - 1}], if_missing=True)
    second = todo.edit("a", Edit().add({"text": "eggs"}).add({"text": "tea"}, at=0).move("milk", 2), if_match=first)
    document = todo.read("a")
    assert texts(document) == ["tea", "eggs", "milk"]
    assert (document.rev, document.hash, document.entry("milk")["n"]) == (second.rev, second.hash, 2**63 - 1)
    for stale in (
        lambda: todo.put("a", [], if_missing=True),
        lambda: todo.put("a", [], if_match=first),
        lambda: todo.edit("a", Edit().delete("milk"), if_match=first),
        lambda: todo.remove("a", if_match=first),
    ):
        pytest.raises(dmalloc.Conflict, stale)
    copy = todo.create(document)
    todo.remove("a", if_match=document)
    assert [(row.id, row.rev) for row in todo.list()] == [(copy.id, copy.rev)]
    pytest.raises(dmalloc.Missing, todo.read, "a")
    pytest.raises(TypeError, todo.put, "a", {"text": "not in a list"})
    todo.drop()
    assert name not in heap.namespaces()


def test_edits_report_conflicts(heap, name):
    todo = heap.create_namespace(name)
    todo.put("a", [{"_id": "x", "text": "old"}])
    seen = todo.read("a")
    assert todo.edit("a", Edit().replace({**seen.entry("x"), "text": "theirs"}), rev=seen.rev).met == []
    result = todo.edit("a", Edit().replace({**seen.entry("x"), "text": "mine"}).move("nothing", 0), rev=seen.rev)
    assert [met["entry"]["text"] for met in result.met] == ["theirs"]
    assert len(result.dropped) == 1
    assert texts(todo.read("a")) == ["mine"]


def test_walk_ends_at_a_cycle(heap, name):
    pages = heap.create_namespace(name)
    pages.put("1", Document(next="2"))
    pages.put("2", Document(prev="1"))
    assert [page.id for page in pages.walk("1")] == ["1", "2"]
    pages.edit("2", Edit().set_next("1").set_head("1"))
    assert [(page.id, page.prev, page.head) for page in pages.walk("2")] == [("2", "1", "1"), ("1", None, None)]


def test_ids_stay_text(direct, name):
    space = direct.create_namespace(name)
    ids = ["watch", "a?b=c", "100%", "%2F", "a#b", "a+b", "é☃", "..."]
    for id in ids:
        space.put(id, [{"text": id + "\u2028\n"}])
        with space.watch(id, sync=True) as watch:
            assert texts(events_until(watch, lambda e: e.document)[-1].document) == [id + "\u2028\n"]
    assert [row.id for row in space.list()] == sorted(ids)
    for id in ("", "..", "a/watch"):
        pytest.raises(dmalloc.InvalidArgument, space.read, id)


def test_large_document(heap, name):
    space = heap.create_namespace(name)
    with space.watch("a") as watch:
        space.put("a", [{"text": f"{i:100}"} for i in range(3000)])
        rev = space.edit("a", [["+", i, {"text": "new"}] for i in range(1000)]).rev
        document = events_until(watch, lambda e: e.rev >= rev)[-1].document
    assert document == space.read("a") and len(document.entries) == 4000


@pytest.mark.parametrize("ordered", [True, False])
def test_watch_follows_random_edits_across_reconnections(direct, proxied, proxy, name, rng, ordered):
    space = direct.create_namespace(name)
    space.put("a", Document([{"_id": f"pad{i}", "text": "x" * 200} for i in range(8)], ordered=ordered))
    kinds = set()
    with proxied.watch_documents(f"{name}/a") as watch:
        for step in range(60):
            edit = Edit().add({"_id": f"step{step}"}, rng.randrange(20))
            for _ in range(4):
                id, at = rng.choice("abcdé"), rng.randrange(12)
                entry = {"_id": id, "n": rng.random()}
                edit.append(rng.choice([["+", at, entry], ["-", id], ["M", entry], [">", at, id], ["NEXT_M", id]]))
            if step % 20 == 10:
                proxy.cut()
            rev = space.edit("a", edit).rev
            event = events_until(watch, lambda e: e.rev >= rev)[-1]
            assert event.document == space.read("a")
            event.document.entries[0].clear()  # must not affect later events
            kinds.add(event.kind)
        space.remove("a")
        assert events_until(watch, lambda e: e.kind == "gone")[-1].document is None
    assert "changes" in kinds
