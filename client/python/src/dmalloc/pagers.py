"""Serves a namespace as its custom pager."""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import functools
import logging
import os
import queue
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Literal, TypeAlias

from . import _fork, _wire, errors
from ._interrupts import Flag, Task, after_with, guarded_exit
from ._transport import Repeat, Transport, pager_call
from .documents import Change, Document, Edited, Entry
from .locks import Lock
from .namespaces import Content, content_json

_log = logging.getLogger("dmalloc")

_POLL = 1.0  # a stopping pager waits for its last poll
_RETRY = 0.25
_THREADS = 1024  # the most calls that the cluster keeps open; more than 32 only while handlers wait for other calls
_MAX_WATCHED = 1000  # in one poll
_CALL_TIMEOUT = 10.0
_WRITES = ("put", "edit", "delete")
_TEMPORARY = (
    errors.Fenced, errors.Taken, errors.Unavailable, errors.Timeout, errors.Busy, errors.OutcomeUnknown, errors.TooOld
)


class NoDocument(Exception):
    """Raised by a handler to say that the document does not exist, or is to be removed from the cache."""


@dataclasses.dataclass(frozen=True)
class PagerCall:
    """A request to a pager. A document has one call at a time.

    id:       is the same when a write is repeated.
    document: is the document's id, without the namespace.
    options:  are the namespace's.
    deadline: is on the clock of time.monotonic. A later answer is refused.
    cached:   is what the cluster has, if anything.
    proposed: is the document after a "put" or an "edit".
    changes:  are the difference between the two, for a write.
    """

    id: str
    kind: Literal["read", "watch", "unwatch", "put", "edit", "delete"]
    document: str
    options: dict[str, Any]
    deadline: float
    cached: Document | None = None
    proposed: Document | None = None
    changes: Sequence[Change] = ()


Handler: TypeAlias = Callable[[PagerCall], "Document | list[Entry] | None"]
Activity: TypeAlias = Callable[[dict[str, Any], threading.Event], object]


@dataclasses.dataclass(frozen=True)
class Handlers:
    load: Handler | None
    write: Handler | None
    unwatch: Handler | None
    active: Activity | None

    def decide(self, call: PagerCall) -> bytes:
        """Run the handler for a call, and return the body of the answer."""
        handler = self.write if call.kind in _WRITES else self.unwatch if call.kind == "unwatch" else self.load
        try:
            if handler is None and call.kind in _WRITES:
                raise errors.Rejected("these documents cannot be changed")
            content = handler(call) if handler else None
            # Other iterables are most likely returned by accident. A database cursor would empty the document.
            if content is not None and not isinstance(content, (Document, list)):
                raise TypeError(f"a handler must return None, a Document or a list, not {type(content).__name__}")
            return _wire.dumps({} if content is None else {"document": content_json(content)})
        except NoDocument:
            return _wire.dumps({"remove": True})
        except errors.Rejected as rejection:
            return _refusal("reject", str(rejection))
        except (Exception, SystemExit) as error:
            _log.exception("the pager's handler failed in the %s call for %r", call.kind, call.document)
            return _refusal("error", f"{type(error).__name__}: {error}")


def _refusal(field: str, reason: str) -> bytes:
    return _wire.dumps({field: reason[:1000].encode(errors="replace").decode()})


class Pager:
    """One instance of a namespace's pager; see `Heap.pager`. The child of a fork does not serve for its parent."""

    def __init__(self, transport: Transport, namespace: str, lock: Callable[[str], Lock], handlers: Handlers) -> None:
        self.namespace = namespace
        self._transport = transport
        self._path = _wire.path("/v1/pagers", namespace)
        self._new_lock = lock
        self._lock = lock(f"pager:{namespace}")
        self._handlers = handlers
        self._after_fork()
        _fork.register(self)

    def _after_fork(self) -> None:
        self._scope: object = None
        self._in_use: dict[str, Task] = {}  # its one entry is set atomically
        self._stop = Flag()
        self._started = Flag()  # it is active, on standby, or has failed
        self._failure: Exception | None = None
        self._left = False  # the `with` block has ended, but an interrupt may have kept it from waiting for the task

    def __repr__(self) -> str:
        return f"<dmalloc.Pager {self.namespace!r}, {'active' if self.active else 'not active'}>"

    @property
    def active(self) -> bool:
        """Whether this instance serves the namespace, as far as this process knows."""
        return self._lock.held

    def push(self, id: str, content: Content) -> Edited:
        """Store a new version. Equal content causes no event. Raise Fenced unless this instance is active."""
        return Edited.from_json(id, self._store("PUT", id, content_json(content)))

    def evict(self, id: str) -> None:
        """Remove a document from the cache. Its watchers are told that it is gone."""
        self._store("DELETE", id, None)

    def _store(self, method: str, id: str, body: object) -> Any:
        if not self.active:
            raise errors.Fenced(
                f"cannot push or evict {id!r}: this instance is not serving namespace {self.namespace}; "
                "nothing was changed; push from a handler or from the `active` function"
            )
        path = _wire.path(self._path, "documents", id)
        return self._transport.json(method, path, body, query={"token": self._lock.token})

    def serve(self) -> None:
        """Serve until `stop` or Ctrl-C. Raise an error only if the start fails, or if retrying cannot help."""
        with self:
            self._stop.wait()

    def stop(self) -> None:
        """Begin to hand over to a standby. Any thread may call it, including a handler's."""
        self._stop.set()

    def __enter__(self) -> Pager:
        """Serve in the background. Return once this instance is active or on standby."""
        self._transport.refuse_in_transaction("starting a pager")
        if self._left:
            self.__exit__(BaseException)
        task = Task("dmalloc-pager", self._run)
        try:
            if self._in_use.setdefault("task", task) is not task:
                raise errors.InvalidArgument("this Pager is already running; call heap.pager for another instance")
            self._scope = after_with(self, self._leave)
            task.start()
            self._started.wait()
            if self._failure is not None:
                raise self._failure
        except BaseException as error:
            if self._in_use.get("task") is task:
                self.__exit__(type(error))
            raise
        return self

    def _leave(self) -> None:
        self._left = True
        self.stop()

    @guarded_exit
    def __exit__(self, kind: type[BaseException] | None, *exception: object) -> None:
        self._leave()
        if task := self._in_use.get("task"):
            task.join()
        failure = self._failure
        self._after_fork()
        if failure is not None and kind is None:
            raise failure

    def _run(self) -> None:
        listing = self._new_lock(f"{self._lock.name}/standby/{os.urandom(8).hex()}")  # `ns ls` shows its holder
        try:
            # A poll without the lock checks the role and the namespace, which a standby would otherwise do too late.
            with contextlib.suppress(errors.Fenced):
                calls = _wire.path(self._path, "calls")
                self._transport.json("POST", calls, {}, query={"token": 0}, repeat=Repeat.SAFE, cancel=self._stop)
            while not self._stop.is_set():
                try:
                    self._serve_if_free(listing)
                except _TEMPORARY as error:
                    _log.warning("the pager of %s is not serving, and will try again: %s", self.namespace, error)
                self._stop.wait(_RETRY)
        except errors.Closed:
            pass
        except Exception as error:
            self._failure = error
            if self._started.is_set():
                _log.error("the pager of %s has stopped: %s", self.namespace, error)
        finally:
            self._stop.set()
            self._started.set()
            _release(listing)

    def _serve_if_free(self, listing: Lock) -> None:
        # A standby reads the lock instead of waiting for it, so that a node that hangs does not delay the takeover.
        with contextlib.suppress(errors.Missing):
            self._transport.request("GET", _wire.path("/v1/locks", self._lock.name), cancel=self._stop)
            if not listing.held:
                _release(listing)
                with contextlib.suppress(errors.Error):  # a failure affects only the listing
                    listing._acquire(self._stop)
            self._started.set()
            return
        term = _Term(self._transport, self._path, self._lock.acquire().token, self._handlers)
        _log.info("the pager of %s is active", self.namespace)
        try:
            _release(listing)
            while not self._stop.is_set():
                self._lock.check()
                with contextlib.suppress(errors.Unavailable, errors.Timeout, errors.Busy):
                    term.poll(self._stop)
                    self._started.set()
        finally:
            term.drain()  # before the release, so that the handlers do not overlap with a successor's
            _release(self._lock)
            term.unwatch_all()


def _release(lock: Lock) -> None:
    with contextlib.suppress(errors.Error):  # then it expires
        lock.release()


class _Workers:
    """A thread pool. Unlike ThreadPoolExecutor, it still accepts work after the main thread has returned."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)
        self._threads: list[threading.Thread] = []

    def submit(self, job: Callable[[], None]) -> None:
        self._jobs.put(job)
        if not self._idle.acquire(blocking=False) and len(self._threads) < self._limit:
            thread = threading.Thread(target=self._work, name="dmalloc-pager", daemon=True)
            thread.start()
            self._threads.append(thread)

    def _work(self) -> None:
        while job := self._jobs.get():
            try:
                job()
            except BaseException:
                _log.exception("the pager could not answer a call")
            self._idle.release()

    def shutdown(self) -> None:
        for _ in self._threads:
            self._jobs.put(None)
        for thread in self._threads:
            thread.join()


class _Term:
    """The time for which an instance holds the lock. Only the pager's thread calls its public methods."""

    def __init__(self, transport: Transport, path: str, token: int, handlers: Handlers) -> None:
        self._transport = transport.with_timeout(min(transport.timeout, _CALL_TIMEOUT))
        self._path = _wire.path(path, "calls")
        self._query = {"token": token}
        self._handlers = handlers
        self._threads = _Workers(_THREADS)
        self._slots = threading.Semaphore(_THREADS + 32)  # bounds the pool's queue if handlers hang
        self._returned = threading.Condition()  # guards _running
        self._running: set[str] = set()  # the documents whose handler runs
        self._cursor = ""
        self._options: dict[str, Any] | None = None
        self._watched: set[str] = set()
        self._unreported: list[str] = []
        self._activity: tuple[threading.Thread, threading.Event] | None = None

    def poll(self, cancel: Flag) -> None:
        wait = _POLL if self._cursor else 0
        body = {"cursor": self._cursor, "wait": f"{wait}s", "watched": self._unreported[:_MAX_WATCHED]}
        batch = self._transport.json(
            "POST", self._path, body, query=self._query, repeat=Repeat.SAFE, wait=wait, cancel=cancel
        )
        self._cursor = batch["cursor"]
        self._unreported = list(self._watched) if batch["reset"] else self._unreported[_MAX_WATCHED:]
        if batch["options"] != self._options:
            self._options = batch["options"]
            self._restart_activity()
        for data in batch["calls"]:
            call = _parse(data, copy.deepcopy(batch["options"]))
            if not self._slots.acquire(blocking=False):
                self._answer(data["handle"], call, _refusal("error", "all its threads are busy"))
                continue
            if call.kind == "watch":
                self._watched.add(call.document)
            elif call.kind == "unwatch":
                self._watched.discard(call.document)
            self._threads.submit(functools.partial(self._handle, data["handle"], call))

    def _handle(self, handle: str, call: PagerCall) -> None:
        try:
            if (body := self._decide(handle, call)) is not None:
                self._answer(handle, call, body)
        finally:
            self._slots.release()

    def _decide(self, handle: str, call: PagerCall) -> bytes | None:
        """Wait for the document's previous handler, which the cluster does not do after a timeout or a failover."""
        with self._returned:
            left = call.deadline - time.monotonic()
            if left <= 0 or not self._returned.wait_for(lambda: call.document not in self._running, left):
                return None
            self._running.add(call.document)
        outside = pager_call.set(handle)
        try:
            return self._handlers.decide(call)
        finally:
            pager_call.reset(outside)
            with self._returned:
                self._running.remove(call.document)
                self._returned.notify_all()

    def _answer(self, handle: str, call: PagerCall, body: bytes) -> None:
        def send(body: bytes) -> None:
            self._transport.request("PUT", _wire.path(self._path, handle), body, query=self._query, repeat=Repeat.SAFE)

        try:
            try:
                send(body)
            except (errors.InvalidArgument, errors.TooLarge) as error:
                send(_refusal("error", f"its answer is invalid: {error}"))
                raise
        except errors.Error as error:
            _log.warning("cannot answer the %s call for %r: %s", call.kind, call.document, error)

    def _restart_activity(self) -> None:
        self._end_activity()
        if self._handlers.active is not None:
            ended = threading.Event()
            arguments = copy.deepcopy(self._options), ended
            thread = threading.Thread(target=self._handlers.active, args=arguments, name="dmalloc-pager", daemon=True)
            thread.start()
            self._activity = thread, ended

    def _end_activity(self) -> None:
        if self._activity is not None:
            (thread, ended), self._activity = self._activity, None
            ended.set()
            thread.join()

    def drain(self) -> None:
        self._end_activity()
        self._threads.shutdown()

    def unwatch_all(self) -> None:
        deadline = time.monotonic() + _CALL_TIMEOUT
        for document in self._watched:
            self._handlers.decide(PagerCall(os.urandom(16).hex(), "unwatch", document, self._options or {}, deadline))


def _parse(data: Any, options: dict[str, Any]) -> PagerCall:
    cached, proposed = (Document.from_json(data[name]) if name in data else None for name in ("cached", "proposed"))
    deadline, changes = time.monotonic() + data["ms_left"] / 1000, data.get("changes", ())
    return PagerCall(data["id"], data["kind"], data["document"], options, deadline, cached, proposed, changes)
