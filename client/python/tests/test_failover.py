import contextlib
import dataclasses
import itertools
import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import dmalloc
from dmalloc._survey import Survey
from dmalloc._transport import Transport
from harness import PATIENCE, events_until, eventually
from proxy import Proxy, refusal, reply


@pytest.mark.parametrize("fault", ["kill", "pause", "drain"])
def test_work_continues_and_is_applied_once(own_cluster, monkeypatch, fault):
    monkeypatch.setattr(dmalloc.watches, "_SILENCE", 2.0)
    cluster, stop, counts = own_cluster, threading.Event(), [0] * 4
    with cluster.connect(attempt_timeout=1) as heap, heap.lock("job", ttl=3600) as lock, ThreadPoolExecutor(4) as pool:
        block, table, space = heap.malloc(16), heap.create_table("t"), heap.create_namespace("n")
        table["count"] = 0
        keys, documents = table.watch(), space.watch("log")

        def transfer(tx):
            tx.table(table)["count"] += 1
            tx.block(block).add(8, 1)

        def repeat(index, change):
            while not stop.wait(0.05):
                change()
                counts[index] += 1

        def await_progress():
            before = counts.copy()
            eventually(lambda: all(n > old + 2 for n, old in zip(counts, before)) or any(w.done() for w in workers))

        changes = [
            lambda: block.fetch_add(0, 1),
            lambda: lock.atomically(transfer),
            lambda: space.edit("log", [["+", 0, {}]]),
            lambda: heap.put_array("m", [counts[3] + 1] * 10_000),
        ]
        workers = [pool.submit(repeat, *pair) for pair in enumerate(changes)]
        try:
            for last in (False, False, True) if fault == "kill" else (True,):
                await_progress()
                node = cluster.addresses.index(str(heap._transport.pool.preferred))
                if fault == "drain":
                    os.kill(cluster.nodes[node]["pid"], signal.SIGTERM)
                    eventually(lambda: str(heap._transport.pool.preferred) != cluster.addresses[node])
                else:
                    cluster.do(f"{fault} {node}")
                await_progress()
                if not last:
                    cluster.do(f"revive {node}")
        finally:
            stop.set()
        for worker in workers:
            worker.result()
        assert [block.load(0), block.load(8), len(space.read("log").entries), *set(heap.read_array("m"))] == counts
        assert len(list(heap.blocks())) == 2
        events_until(keys, lambda e: e.value == counts[1])
        events_until(documents, lambda e: e.document and len(e.document.entries) == counts[2])
        if fault == "pause":  # the node now handles the requests that the client gave up on
            cluster.do(f"resume {node}")
            with dmalloc.connect(cluster.addresses[node], timeout=PATIENCE) as late:
                assert [late.block(block.address).load(), late.table("t")["count"]] == counts[:2]


def test_streams_leave_a_node_that_is_cut_off(own_cluster, monkeypatch):
    monkeypatch.setattr(dmalloc.locks, "_POLL", 1.0)
    with contextlib.ExitStack() as stack:
        # Each has its own heap, so that it cannot profit from another's failover.
        heaps = [stack.enter_context(own_cluster.connect()) for _ in range(4)]
        other = stack.enter_context(dmalloc.connect(own_cluster.addresses[1:], timeout=PATIENCE))
        table, space = other.create_table("t"), other.create_namespace("n")
        served, held = other.create_namespace("p", "custom"), other.lock("job", 3600).acquire()
        table["before"] = 0
        space.put("a", [{"n": 0}])
        keys, documents = heaps[0].table("t").watch(), heaps[1].namespace("n").watch("a")
        events_until(keys, lambda e: e.kind == "ready")
        events_until(documents, lambda e: e.document and e.fresh)
        stack.enter_context(heaps[2].pager("p", load=lambda call: [{"n": 2}], ttl=3600))
        pool = stack.enter_context(ThreadPoolExecutor(3))
        waiter = pool.submit(heaps[3].lock("job", 3600).acquire)

        def follow(watch, done):
            states = []
            while not done(event := watch.poll(PATIENCE)):
                assert event.kind != "document" or event.document.entries[0]["n"] != 0
                states += [event.fresh] if event.kind == "state" else []
            return states[0], states[-1]

        own_cluster.do("partition 0|1,2")
        table["after"] = 1
        space.put("a", [{"n": 1}])
        held.release()
        followers = [
            pool.submit(follow, keys, lambda e: e.key == "after"),
            pool.submit(follow, documents, lambda e: e.document and e.document.entries[0]["n"] == 1),
        ]
        assert [follower.result() for follower in followers] == [(False, True)] * 2
        assert served.read("a").entries[0]["n"] == 2 and waiter.result(PATIENCE).held

        own_cluster.do("partition 0|1|2")  # no node is better, so the watch stays and raises nothing
        eventually(lambda: (event := keys.poll(1)) and not event.fresh)
        node = own_cluster.addresses.index(str(keys._stream.connection.endpoint))
        own_cluster.do("heal")
        own_cluster.do(f"partition {node}|{(node + 1) % 3},{(node + 2) % 3}")
        heaps[0].table("t")["last"] = 2
        events_until(keys, lambda e: e.key == "last")


@pytest.fixture
def patient_surveys(monkeypatch):
    """Lets a survey wait for its first answer, however busy the machine is."""
    wait, is_ready = Survey.wait, Transport._is_ready
    monkeypatch.setattr(Survey, "wait", lambda self, limit, cancel: wait(self, PATIENCE, cancel))
    monkeypatch.setattr(
        Transport, "_is_ready", lambda self, node: is_ready(dataclasses.replace(self, attempt_timeout=PATIENCE), node)
    )


@pytest.mark.parametrize("others", ["silent", "cut off"])
def test_a_retry_skips_the_rest_of_a_failed_zone(cluster, patient_surveys, monkeypatch, others):
    attempts, power = [], threading.Event()

    def fail(node):
        def intercept(request):
            if request.key:
                attempts.append(node)
            if node is live:
                return reply(200, "{}") if request.target == "/readyz" else None
            if node is not first and others == "cut off":
                return refusal(503, "unavailable")
            return power.wait(PATIENCE) and b""

        return intercept

    with contextlib.ExitStack() as stack:
        first, *_, live = nodes = [stack.enter_context(Proxy(cluster.addresses)) for _ in range(5)]
        stack.callback(power.set)
        heap = stack.enter_context(dmalloc.connect([n.address for n in nodes], timeout=PATIENCE, attempt_timeout=0.5))
        heap._transport.pool.preferred = heap._transport.pool.given[0]
        if others == "cut off":
            monkeypatch.setattr(dmalloc._survey, "_GRACE", PATIENCE)
        for node in nodes:
            node.intercept = fail(node)
        heap.malloc(8)
    assert attempts[:2] == [first, live]


def test_a_watch_leaves_a_node_that_is_cut_off_behind_a_balancer(own_cluster):
    cut_off, *others = own_cluster.addresses
    with (
        Proxy([cut_off]) as balancer,
        dmalloc.connect(others, timeout=PATIENCE) as writer,
        dmalloc.connect(balancer.address, timeout=PATIENCE) as heap,
    ):
        table = writer.create_table("t")
        table["before"] = 0
        watch = heap.table("t").watch()
        events_until(watch, lambda e: e.kind == "ready")

        # After each stream from a good node comes one from the bad node, so the watch must keep the one that it finds.
        turns = itertools.cycle([others[0], cut_off])
        balancer.intercept = lambda request: setattr(balancer, "nodes", [next(turns)])
        own_cluster.do("partition 0|1,2")
        table["after"] = 1
        assert "before" not in [e.key for e in events_until(watch, lambda e: e.key == "after")]


@pytest.mark.parametrize("retry_forever", [False, True])
def test_a_watch_reports_a_total_outage_and_resumes(direct, proxied, proxy, name, monkeypatch, retry_forever):
    monkeypatch.setattr(dmalloc.watches, "_OUTAGE", 0)
    table, space = direct.create_table(name), direct.create_namespace(name + "n")
    space.put("a", [{"n": 0}])
    keys = proxied.table(name).watch(retry_forever=retry_forever)
    documents = proxied.namespace(space.name).watch("a", retry_forever=retry_forever)
    events_until(keys, lambda e: e.kind == "ready")
    events_until(documents, lambda e: e.document and e.fresh)

    proxy.intercept = lambda request: b""
    proxy.cut()
    for watch in (keys, documents):
        eventually(lambda: (event := watch.poll(PATIENCE)).kind == "state" and not event.fresh)
        watch._transport = watch._transport.with_timeout(0.1)
        if retry_forever:
            assert watch.poll(0.5) is None
        else:
            pytest.raises((dmalloc.Unavailable, dmalloc.Timeout), watch.poll, PATIENCE)
        watch._transport = proxied._transport

    table["k"] = 1
    space.put("a", [{"n": 1}])
    proxy.intercept = lambda request: None
    for watch in (keys, documents):
        event = watch.poll(PATIENCE)
        assert (event.kind, event.fresh) == ("state", True)
    events_until(keys, lambda e: e.key == "k")
    events_until(documents, lambda e: e.document and e.document.entries[0]["n"] == 1)


def test_a_resumed_watch_repeats_no_change(proxied, proxy, name):
    def stream(*events):
        return b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n" + "".join(events).encode()

    def put(key, version, id=""):
        return f'event: put\n{id}data: {{"key":"{key}","value":0,"version":{version}}}\n\n'

    table, gone = proxied.create_table(name), 'event: remove\ndata: {"key":"c","version":1}\n\n'
    first = stream(put("a", 2), put("b", 3), gone)  # only the last event of a burst has an id
    replies = iter([first, stream(put("a", 2), gone, put("b", 4), put("d", 5, "id: next\n"))])
    proxy.intercept = lambda request: next(replies)
    with table.watch(resume="start") as watch:
        events = events_until(watch, lambda e: e.key == "d")
    assert [(e.key, e.version) for e in events] == [("a", 2), ("b", 3), ("c", 1), ("b", 4), ("d", 5)]


def test_without_a_majority(own_cluster):
    with dmalloc.connect(own_cluster.addresses[0], timeout=PATIENCE) as heap:
        block = heap.malloc(8)
        own_cluster.do("kill 1")
        own_cluster.do("kill 2")
        pytest.raises(dmalloc.OutcomeUnknown, heap.with_timeout(2).write_register, 1, b"x")
        error = pytest.raises((dmalloc.Unavailable, dmalloc.Timeout), heap.with_timeout(1).read_register, 1)
        error.match(own_cluster.addresses[0])
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(block.fetch_add, 0, 1)
            own_cluster.do("revive 1")
        assert (waiting.result(), block.load()) == (0, 1)


def test_another_cluster_at_the_same_address(cluster, own_cluster, proxy, proxied, name):
    table = proxied.create_table(name)
    with own_cluster.connect() as other:
        theirs = other.create_table(name)
        proxy.nodes = own_cluster.addresses
        for call in (lambda: table.put("k", 1), lambda: table.get("k"), lambda: proxied.with_timeout(60).malloc(8)):
            with pytest.raises(dmalloc.Unavailable, match="another cluster now answers .*; nothing was changed"):
                call()
        assert "k" not in theirs
    proxy.nodes = cluster.addresses
    table["k"] = 2
