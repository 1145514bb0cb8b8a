"""Locks that renew themselves, with fencing tokens."""

from __future__ import annotations

import contextlib
import logging
import math
import os
import socket
import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

from . import _fork, _wire, transactions
from ._interrupts import Flag
from ._transport import Repeat, Transport
from .errors import Error, Fenced, InvalidArgument, LockLost, Taken

_T = TypeVar("_T")
_log = logging.getLogger("dmalloc")

_POLL = 10.0  # a node that hangs during a long poll is noticed only after this time
_RENEW = 1 / 3  # of the TTL
_TRUST = 0.9  # of the TTL; the rest allows for clocks that run at different rates


class LockInfo(NamedTuple):
    name: str
    token: int
    holder: str
    ttl: float  # the seconds left


def info(data: Any) -> LockInfo:
    return LockInfo(data["name"], int(data["token"]), data["holder"], data["ms_left"] / 1000)


class _Hold:
    """One acquisition. It is separate from the Lock, so that a late renewer cannot affect the next acquisition."""

    def __init__(self, token: int, renewed: float) -> None:
        self.token = token
        self.renewed = renewed  # when the last successful request was sent
        self.loss: str | None = None
        self.ended = Flag()
        self.renewer: threading.Thread | None = None


class Lock:
    """A cluster-wide lock, acquired by `with` or `acquire`. A thread renews it until it is released or lost.

    It is not reentrant. One object stands for one holder, so threads that compete each need their own. The child of a
    fork does not hold its parent's locks.
    """

    def __init__(
        self,
        transport: Transport,
        registry: set[Lock],
        name: str,
        ttl: _wire.Duration,
        wait: _wire.Duration | None = None,
        holder: str | None = None,
        on_lost: Callable[[Lock], object] | None = None,
    ) -> None:
        self.name = name
        self.ttl = _wire.seconds(ttl, "ttl")
        self._transport = transport
        self._registry = registry  # the locks that closing the heap releases
        self._path = _wire.path("/v1/locks", name)
        self._wait = math.inf if wait is None else _wire.seconds(wait, "wait")
        self._holder = holder
        self._on_lost = on_lost
        self._after_fork()
        _fork.register(self)

    def _after_fork(self) -> None:
        self._mutex = threading.Lock()
        self._in_use = threading.Lock()  # locked from acquire to release
        self._hold: _Hold | None = None
        self._registry.discard(self)

    def __repr__(self) -> str:
        return f"<dmalloc.Lock {self.name!r}, {'held' if self.held else 'not held'}>"

    def _current(self) -> _Hold:
        hold = self._hold
        if hold is None:
            raise LockLost(f"this process does not hold lock {self.name!r}; use it in `with`, or call acquire()")
        return hold

    def _loss(self, hold: _Hold) -> LockLost | None:
        # After a pause of the whole process, the caller may run before the renewer does.
        if hold.loss is None and time.monotonic() >= hold.renewed + _TRUST * self.ttl:
            hold.loss = f"it was not renewed within its TTL of {self.ttl:g} s"
        if hold.loss is None:
            return None
        return LockLost(f"lock {self.name!r} was lost: {hold.loss}; others may have held it since; acquire it again")

    @property
    def token(self) -> int:
        """The fencing token, which is larger than that of every earlier holder."""
        return self._current().token

    @property
    def held(self) -> bool:
        """Whether the lock is held, as far as this process knows."""
        hold = self._hold
        return hold is not None and self._loss(hold) is None

    def check(self) -> None:
        """Raise LockLost unless the lock is `held`."""
        if loss := self._loss(self._current()):
            raise loss

    def acquire(self) -> Lock:
        """Wait for the lock, and return it. Raise Taken if someone else still holds it after `wait`."""
        if not self._in_use.acquire(blocking=False):
            raise InvalidArgument(f"this Lock for {self.name!r} is in use; release it, or call heap.lock for another")
        try:
            hold = self._obtain()
            with self._mutex:
                hold.renewer = threading.Thread(target=self._keep, args=(hold,), name="dmalloc-lock", daemon=True)
                hold.renewer.start()
                self._hold = hold
                self._registry.add(self)
        except BaseException:
            self._in_use.release()
            raise
        return self

    def _obtain(self) -> _Hold:
        deadline = time.monotonic() + self._wait
        holder = self._holder or f"{socket.gethostname()}:{os.getpid()}"
        while True:
            sent = time.monotonic()
            wait = min(max(deadline - sent, 0), _POLL)
            body = {"ttl": _wire.duration(self.ttl, "ttl"), "wait": _wire.duration(wait, "wait"), "holder": holder}
            try:
                hold = _Hold(int(self._transport.json("POST", self._path, body, wait=wait)["token"]), sent)
                # After a wait or a retry, the response does not say how much of the TTL is left.
                if time.monotonic() - sent > _RENEW * self.ttl:
                    self._renew(hold, self._transport)
                return hold
            except (Taken, Fenced):
                if time.monotonic() >= deadline:
                    raise

    def _renew(self, hold: _Hold, transport: Transport) -> None:
        sent = time.monotonic()
        body = {"token": str(hold.token), "ttl": _wire.duration(self.ttl, "ttl")}
        transport.json("PUT", self._path, body, repeat=Repeat.SAFE, cancel=hold.ended)
        hold.renewed = sent

    def _keep(self, hold: _Hold) -> None:
        while not hold.ended.wait(hold.renewed + _RENEW * self.ttl - time.monotonic()) and not self._loss(hold):
            try:
                self._renew(hold, self._transport.with_timeout(hold.renewed + _TRUST * self.ttl - time.monotonic()))
            except Error as error:
                hold.loss = "it has expired or was broken" if isinstance(error, Fenced) else str(error)
        with self._mutex:
            if hold.ended.is_set():
                return
        _log.warning("%s", self._loss(hold))
        if self._on_lost is not None:
            try:
                self._on_lost(self)
            except Exception:
                _log.exception("the on_lost callback of lock %r failed", self.name)

    def release(self) -> None:
        """Release the lock if it was acquired. Raise LockLost if it was lost in the meantime."""
        self._transport.refuse_in_transaction("releasing a lock")
        with self._mutex:
            hold, self._hold = self._hold, None
            if hold is None:
                return
            loss = self._loss(hold)
            hold.ended.set()
            self._registry.discard(self)
            self._in_use.release()
        try:
            self._transport.request("DELETE", self._path, query={"token": hold.token})
        except Fenced:
            hold.loss = "it has expired or was broken"
            loss = loss or self._loss(hold)
        except Error:
            if loss is None:
                raise
        finally:
            if hold.renewer is not None and hold.renewer is not threading.current_thread():
                hold.renewer.join()
        if loss is not None:
            raise loss

    def atomically(self, function: Callable[[transactions.Transaction], _T]) -> _T:
        """Like `Heap.atomically`, but the cluster commits only while this token holds the lock."""
        hold = self._current()

        def fenced(tx: transactions.Transaction) -> _T:
            self.check()
            tx.require_lock(self.name, hold.token)
            return function(tx)

        try:
            return transactions.run(self._transport, fenced)
        except LockLost as error:
            if error.details.get("lock") == self.name:
                hold.loss = "it has expired or was broken"
            raise

    def __enter__(self) -> Lock:
        return self.acquire()

    def __exit__(self, kind: type[BaseException] | None, *exception: object) -> None:
        if kind is None:
            self.release()
        else:
            with contextlib.suppress(Error):  # it must not hide the caller's exception, and the lock expires anyway
                self.release()
