"""A signal handler can raise an exception between any two bytecodes. These tests raise one at each of them in turn."""

import gc
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import dmalloc
from dmalloc._interrupts import Flag
from harness import PATIENCE, events_until, eventually
from proxy import refusal

LONG = 3600


class Alarm(TimeoutError, dmalloc.Error, ValueError, LookupError, RuntimeError):
    """It matches the clauses with which the client catches the errors of sockets, nodes, parsers and mutexes."""

    message = "alarm"


@pytest.fixture(params=[KeyboardInterrupt, Alarm])
def kind(request):
    return request.param


def interrupted(kind, action, *modules):
    """Run the action repeatedly, and yield after each run. Each is interrupted at a new bytecode of the modules."""
    visited, raised, names = set(), [], {f"dmalloc.{module}" for module in modules} | {"threading", "_weakrefset"}

    def trace(frame, event, argument):
        # The end of a generator is traced while it is being destroyed, but signals are not handled there.
        if frame.f_globals["__name__"] not in names or frame.f_code.co_name == "<genexpr>":
            return None
        frame.f_trace_opcodes = True
        # Hashing the code objects themselves would take most of the time.
        place = id(frame.f_code), frame.f_lasti, id(frame.f_back.f_code), frame.f_back.f_lasti
        if event == "opcode" and place not in visited:
            visited.add(place)
            raised.append(f"{frame.f_code.co_name}, line {frame.f_lineno}, offset {frame.f_lasti}")
            raise kind
        return trace

    while True:
        raised.clear()
        gc.disable()
        try:
            sys._getframe().f_trace_opcodes = True  # Python 3.12 needs this before settrace
            sys.settrace(trace)
            action()
        except kind as error:
            kept = error  # as in an interactive session, its traceback keeps all local variables alive
        else:
            assert not raised, f"the exception was swallowed in {raised}"
            assert len(visited) > 100
            return
        finally:
            sys.settrace(None)
            gc.enable()
        print(raised)
        yield kept


def threads(name):
    return [thread for thread in threading.enumerate() if thread.name == name]


def test_requests(direct, name, kind):
    table = direct.create_table(name)
    table.update(mine="x" * 100_000, other=1)

    def action():
        assert len(table["mine"]) == 100_000 and table.get("absent") is None

    with ThreadPoolExecutor(1) as pool:
        for _ in interrupted(kind, action, "_transport", "_pool", "_http", "_interrupts"):
            assert pool.submit(table.get, "other").result(PATIENCE) == 1


def test_taking_a_turn(direct, kind):
    block, data = direct.malloc(100_000), bytes(100_000)
    link = dmalloc._link.link_to(direct._transport.pool.preferred.host)
    for _ in interrupted(kind, lambda: block.write(data) or block.read(), "_transport", "_http", "_link", "_sockets"):
        assert not link.outbound.turns and not link.inbound.turns


def test_connecting(cluster, kind):
    address = cluster.addresses[0].replace("127.0.0.1", "localhost")
    modules = "heap", "_pool", "_http", "_sockets", "_link", "_fork"
    assert list(interrupted(kind, lambda: dmalloc.connect(address).close(), *modules))


def test_holding_a_lock(direct, name, kind, monkeypatch):
    monkeypatch.setattr(dmalloc.locks, "_GRACE", PATIENCE)
    lock = direct.lock(name, LONG)

    def action():
        with lock:
            pass

    for _ in interrupted(kind, action, "locks", "_interrupts"):
        assert not lock.held and direct.lock_info(name) is None
    eventually(lambda: not threads("dmalloc-lock"))


def test_an_unrecognized_interrupt_does_not_leave_a_lock_renewing(direct, name, monkeypatch):
    monkeypatch.setattr(dmalloc.locks, "is_interrupt", lambda error: False)
    lock = direct.lock(name, LONG).acquire()
    monkeypatch.setattr(lock, "_release", lambda hold: passes_frame(0, None))
    pytest.raises(Alarm, lock.release)
    assert not lock.held
    eventually(lambda: direct.lock_info(name) is None)


def test_being_refused_a_lock(direct, name, kind):
    lock = direct.lock(name, LONG, wait=0)

    def action():
        try:
            lock.acquire()
        except dmalloc.Taken:
            pass

    with direct.lock(name, LONG) as holder:
        for _ in interrupted(kind, action, "locks"):
            eventually(lambda: not lock._holds)
        assert direct.lock_info(name).token == holder.token
    eventually(lambda: not threads("dmalloc-lock"))


def test_transactions(direct, name, kind):
    block = direct.malloc(8)
    for _ in interrupted(kind, lambda: direct.atomically(lambda tx: tx.block(block).load()), "transactions"):
        assert block.load() == 0  # the thread has left the transaction


def test_batches(direct, name, kind):
    table = direct.create_table(name)
    for _ in interrupted(kind, lambda: table.put_batch({"a": 1, "b": 2}), "_batch"):
        assert table.put_batch({"c": 3})


def test_transfers(direct, kind, monkeypatch):
    block, buffer, active, request = direct.malloc(32), bytearray(32), [], dmalloc._transport.Transport.request

    def counted(*arguments, **options):
        active.append(1)
        try:
            return request(*arguments, **options)
        finally:
            active.pop()

    monkeypatch.setattr(dmalloc._transport.Transport, "request", counted)
    rows = [(block.address + start, memoryview(buffer)[start : start + 8]) for start in range(0, 32, 8)]
    for _ in interrupted(kind, lambda: dmalloc._transfer.read(block._transport, rows), "_transfer", "_interrupts"):
        assert not active, "a thread can still write to the caller's buffer"


def test_watches(direct, name, kind):
    table = direct.create_table(name, "int")
    with table.watch() as watch, ThreadPoolExecutor(1) as pool:
        events_until(watch, lambda event: event.kind == "ready")

        def action():
            while watch.poll(PATIENCE).kind != "put":
                pass

        table[0], position, returning = 0, watch.position, 0
        for key, _ in enumerate(interrupted(kind, action, "watches", "_sse")):
            if watch.position != position:  # the event was on its way to the caller
                returning += 1
                table[key] = "again"
            pool.submit(events_until, watch, lambda event: event.key == key).result()
            while watch.poll(0.002):
                pass
            table[key + 1], position = 0, watch.position
        assert returning < key / 3


def test_pagers(direct, name, kind):
    direct.create_namespace(name, "custom")
    pager = direct.pager(name, ttl=LONG)

    def action():
        with pager:
            pass

    for _ in interrupted(kind, action, "pagers"):
        eventually(lambda: not threads("dmalloc-pager"))
        assert direct.lock_info(f"pager:{name}") is None


def passes_frame(number, frame):
    raise Alarm


def deletes_frame(number, frame):
    del number, frame
    raise Alarm


@pytest.fixture(params=[passes_frame, deletes_frame])
def alarm(request):
    """Returns a function with which another thread interrupts the test."""
    previous = signal.signal(signal.SIGUSR1, request.param)
    yield lambda: signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
    signal.signal(signal.SIGUSR1, previous)


def test_a_signal_ends_a_request(proxied, proxy, alarm):
    ended = threading.Event()
    proxy.intercept = lambda request: alarm() or ended.wait(PATIENCE) and b""
    pytest.raises(Alarm, proxied.names)
    ended.set()


def test_a_signal_ends_a_wait_for_a_lock(direct, name, alarm, monkeypatch):
    monkeypatch.setattr(dmalloc.locks, "_POLL", 2 * PATIENCE)
    lock = direct.lock(name, LONG)

    def has_asked():
        return any(hold.request and hold.request[0].first_sent for hold in lock._holds)

    with direct.lock(name, LONG), ThreadPoolExecutor(1) as pool:
        with pytest.raises(Alarm):
            pool.submit(lambda: eventually(has_asked) and alarm())
            lock.acquire()
        eventually(lambda: len(threads("dmalloc-lock")) == 1)  # the waiting request has ended


def test_a_lock_is_released_if_it_is_won_after_the_interrupt(direct, proxied, proxy, name, alarm):
    ordered, won = threading.Event(), []

    def intercept(request):
        """Let reads overtake the acquisition, as they can in a cluster."""
        if request.method == "POST" and not ordered.is_set():
            alarm()
            ordered.wait(PATIENCE)
        elif request.method == "PUT":
            ordered.set()
            won.append(eventually(lambda: direct.lock_info(name)))

    proxy.intercept = intercept
    pytest.raises(Alarm, proxied.lock(name, LONG).acquire)
    eventually(lambda: won and direct.lock_info(name) is None)


def test_ctrl_c_does_not_wait_for_an_outage(direct, proxied, proxy, name, monkeypatch):
    monkeypatch.setattr(dmalloc.locks, "_GRACE", 0.1)
    with pytest.raises(KeyboardInterrupt), proxied.lock(name, LONG):
        proxy.intercept = lambda request: refusal(503, "unavailable")
        raise KeyboardInterrupt
    proxy.intercept = lambda request: None
    eventually(lambda: direct.lock_info(name) is None)


def test_a_wait_ends_if_its_timeout_passes_before_it_blocks():
    """A busy machine can suspend the thread for longer than the pause between two attempts."""
    rescue = Flag()
    with ThreadPoolExecutor(1) as pool:
        waits = pool.submit(lambda: [Flag().wait(n * 1e-9, unless=rescue) for n in range(3000)])
        try:
            assert not any(waits.result(PATIENCE))
        finally:
            rescue.set()
