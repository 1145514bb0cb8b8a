"""Locks that renew themselves, with fencing tokens."""

from __future__ import annotations

import contextlib
import functools
import logging
import math
import os
import socket
import sys
from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

from . import _asyncio, _basis, _clock, _fork, _wire, transactions
from ._interrupts import Flag, Task, after_with, guarded_exit, is_interrupt, pass_interrupt, suppress
from ._transport import Key, Repeat, Transport, backoff, is_outage
from .errors import Closed, Error, Fenced, InvalidArgument, LockLost, OutcomeUnknown, Taken, TooOld, Unavailable

_T = TypeVar("_T")
_log = logging.getLogger("dmalloc")

_POLL = 10.0  # a node that hangs during a long poll is noticed only after this time
_FIRST_POLL = 1.0  # a node reports an outage only at the end of a poll
_RENEW = 1 / 3  # of the TTL
_TRUST = 0.9  # of the TTL; the rest allows for clocks that run at different rates
_CLOCK_CHECK = 1.0  # the longest sleep of a holder, because timers stop while the machine is suspended
_UNUSED_TOKEN = (1 << 62) - 1  # the largest that a node accepts
_GRACE = 2.0  # how long an interrupt waits for the release, because the program may be about to exit


class LockInfo(NamedTuple):
    name: str
    token: int
    holder: str
    ttl: float  # the seconds left


def info(data: Any) -> LockInfo:
    return LockInfo(data["name"], int(data["token"]), data["holder"], data["ms_left"] / 1000)


class _Hold:
    """One acquisition. It is separate from the Lock, so that a late keeper cannot affect the next acquisition.

    Its keeper acquires and renews the lock on a thread of its own, so that an interrupt cannot lose a token.
    """

    def __init__(self, keep: Callable[[_Hold], None]) -> None:
        self.keeper = Task("dmalloc-lock", functools.partial(keep, self))
        self.request: tuple[Key, dict[str, str], float] | None = None  # key, body and wait, until it is refused
        self.token = 0  # until it is known
        self.renewed = 0.0  # the uptime when the last successful request was sent
        self.decided = Flag()  # the lock is acquired, or `failure` says why not
        self.failure: Exception | None = None
        self.outage: Error | None = None  # why the request has no answer yet
        self.loss: str | None = None
        self.scope: object = None
        self.releaser: dict[str, object] = {}  # its one entry is set atomically
        self.ended = Flag()


class Lock:
    """A cluster-wide lock, acquired by `with`, `async with` or `acquire`.

    A thread renews it until it is released or lost. It is not reentrant. One object stands for one holder, so threads
    and tasks that compete each need their own. The child of a fork does not hold its parent's locks.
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
        self._holds: list[_Hold] = []  # the first is the current one, and any other is about to be refused
        self._exit_missed = False  # `after_with` has released the latest hold
        self._registry.discard(self)

    def __repr__(self) -> str:
        return f"<dmalloc.Lock {self.name!r}, {'held' if self.held else 'not held'}>"

    def _acquired(self) -> _Hold | None:
        for hold in self._holds[:1]:
            if hold.decided.is_set() and hold.failure is None:
                return hold
        return None

    def _current(self) -> _Hold:
        hold = self._acquired()
        if hold is None:
            raise LockLost(f"this process does not hold lock {self.name!r}; use it in `with`, or call acquire()")
        return hold

    def _loss(self, hold: _Hold) -> LockLost | None:
        # After a pause of the whole process, the caller may run before the keeper does.
        if hold.loss is None and _clock.uptime() >= hold.renewed + _TRUST * self.ttl:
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
        hold = self._acquired()
        return hold is not None and self._loss(hold) is None

    def check(self) -> None:
        """Raise LockLost unless the lock is `held`."""
        if loss := self._loss(self._current()):
            raise loss

    def acquire(self) -> Lock:
        """Wait for the lock, and return it. Raise Taken if someone else still holds it after `wait`.

        Raise Unavailable if an outage lasts until then.
        """
        return self._acquire(None)

    def _acquire(self, cancel: Flag | None) -> Lock:
        self._transport.refuse_in_transaction("acquiring a lock")
        hold, block = _Hold(self._keep), True
        try:
            self._claim(hold)
            hold.scope = after_with(self, functools.partial(self._on_missed_exit, hold))
            hold.keeper.start()
            if not hold.decided.wait(self._patience(), unless=cancel):
                if cancel is not None and cancel.is_set():
                    raise Closed(f"the wait for lock {self.name!r} was canceled")
                block = False  # the release would wait for the same outage
                raise self._unavailable(hold)
            return self._accept(hold)
        except BaseException:
            if hold.failure is None:  # otherwise the keeper cleans up
                self._abandon(hold, block)
            raise

    def _claim(self, hold: _Hold) -> None:
        """Make the hold the current one."""
        self._holds.append(hold)
        if self._holds[0] is not hold:
            self._end(hold)
            raise InvalidArgument(f"this Lock for {self.name!r} is in use; release it, or call heap.lock for another")
        self._exit_missed = False

    def _patience(self) -> float:
        """Return how long to wait for the keeper's decision. It lets the last answer arrive, even if one node hangs."""
        return self._wait + self._transport.attempt_timeout + 1 if self._wait else math.inf

    def _accept(self, hold: _Hold) -> Lock:
        """Return the lock that the keeper has acquired, or raise its failure."""
        if hold.failure is not None:
            raise hold.failure
        self._registry.add(self)
        return self

    def _unavailable(self, hold: _Hold) -> Unavailable:
        reason = str(hold.outage or "no node responded in time").partition("; ")[0]  # the rest is about one attempt
        return Unavailable(f"lock {self.name!r} was not acquired: {reason}; run `dmalloc status`, and try again")

    def _keep(self, hold: _Hold) -> None:
        try:
            self._obtain(hold)
        except Exception as error:
            hold.failure = error
            self._end(hold)
            hold.decided.set()
            self._undo(hold)
        else:
            hold.decided.set()
            self._renew_until_ended(hold)

    def _obtain(self, hold: _Hold) -> None:
        deadline, failures, poll = _clock.uptime() + self._wait, 0, min(_FIRST_POLL, _POLL)
        holder = self._holder or f"{socket.gethostname()}:{os.getpid()}"

        def warn(error: Error) -> None:
            if hold.outage is None and _clock.uptime() < deadline:
                _log.warning("still waiting for lock %r: %s", self.name, str(error).partition("; ")[0])
            if hold.outage is None or error.status:  # a node knows more than a socket
                hold.outage = error

        while True:
            if hold.request is None:
                hold.renewed = _clock.uptime()
                wait = min(max(deadline - hold.renewed, 0), poll)
                body = {"ttl": _wire.duration(self.ttl, "ttl"), "wait": _wire.duration(wait, "wait"), "holder": holder}
                hold.request = Key(), body, wait
            try:
                self._ask(hold, cancel=hold.ended, outage=warn)
                # After a wait or a retry, the response does not say how much of the TTL is left.
                if _clock.uptime() - hold.renewed > _RENEW * self.ttl:
                    self._renew(hold, self._transport)
                return
            except Error as error:
                # After an outage the same request is repeated. A new one would wait for a lock that the old one won.
                if isinstance(error, (Taken, Fenced)) or TooOld in (type(error), type(error.__cause__)):
                    hold.request, hold.token, hold.outage, failures, poll = None, 0, None, 0, _POLL
                elif is_outage(error):
                    warn(error)
                    self._transport.pool.sleep(min(backoff(failures), deadline - _clock.uptime()), hold.ended)
                    failures += 1
                else:
                    if not isinstance(error, (Closed, OutcomeUnknown)) and not failures:
                        hold.request = None
                    raise
                if _clock.uptime() >= deadline:
                    if isinstance(error, OutcomeUnknown):  # `_undo` settles it
                        raise self._unavailable(hold) from error
                    raise

    def _ask(self, hold: _Hold, **options: Any) -> None:
        assert hold.request is not None
        key, body, wait = hold.request
        data = _wire.dumps(body)
        response = _basis.request(self._transport, [], "POST", self._path, data, key=key, wait=wait, **options)
        hold.token = int(response.json()["token"])

    def _renew(self, hold: _Hold, transport: Transport) -> None:
        sent = _clock.uptime()
        body = {"token": str(hold.token), "ttl": _wire.duration(self.ttl, "ttl")}
        transport.json("PUT", self._path, body, repeat=Repeat.SAFE, cancel=hold.ended)
        hold.renewed = sent

    def _renew_until_ended(self, hold: _Hold) -> None:
        while not hold.ended.is_set() and not self._loss(hold):
            age = _clock.uptime() - hold.renewed
            if age < _RENEW * self.ttl:
                hold.ended.wait(min(_RENEW * self.ttl - age, _CLOCK_CHECK))
                continue
            try:
                self._renew(hold, self._transport.urgent(_TRUST * self.ttl - age))
            except TooOld:  # it concerns only that request
                hold.ended.wait(backoff(0))
            except Error as error:
                hold.loss = "it has expired or was broken" if isinstance(error, Fenced) else str(error)
        if hold.ended.is_set():
            return
        _log.warning("%s", self._loss(hold))
        if self._on_lost is not None:
            try:
                self._on_lost(self)
            except Exception:
                _log.exception("the on_lost callback of lock %r failed", self.name)

    def _end(self, hold: _Hold) -> None:
        """Stop acquiring or renewing the lock, and let this object be used again."""
        if self._holds[:1] == [hold]:
            self._registry.discard(self)
        with suppress(ValueError):
            self._holds.remove(hold)
        hold.ended.set()
        hold.scope = None

    def _on_missed_exit(self, hold: _Hold) -> None:
        self._exit_missed = True
        self._abandon(hold)

    def _abandon(self, hold: _Hold, block: bool = True) -> Task:
        """Give up after an interrupt or an outage, whatever state it has left. Return the task that cleans up."""
        self._end(hold)

        def undo() -> None:
            if not hold.token:
                hold.keeper.join()
            self._undo(hold)

        task = Task("dmalloc-lock", undo)
        with suppress(RuntimeError):  # the interpreter is shutting down
            task.start()
            task.done.wait(_GRACE if block and not sys.is_finalizing() else 0)
        return task

    def _undo(self, hold: _Hold) -> None:
        """Release the lock if the acquisition has won it, even if the response did not arrive. Try only once."""
        with contextlib.suppress(Error):  # then it expires
            if not hold.token and self._may_have_won(hold):
                self._ask(hold)
            if token := hold.token:
                self._transport.request("DELETE", self._path, query={"token": token})
        hold.request, hold.token = None, 0

    def _may_have_won(self, hold: _Hold) -> bool:
        """Only repeating the request can tell for sure, but that would wait again if someone else holds the lock."""
        if hold.request is None or hold.request[0].first_sent is None:
            return False
        # A read could overtake the request. A renewal that fails is logged, and so ordered after it.
        with contextlib.suppress(Fenced):
            self._transport.json("PUT", self._path, {"token": str(_UNUSED_TOKEN)}, repeat=Repeat.SAFE)
        current = info(self._transport.json("GET", self._path))  # Missing ends the undo
        others = [other.token for lock in self._registry.copy() if lock.name == self.name for other in lock._holds[:1]]
        return current.holder == hold.request[1]["holder"] and current.token not in others

    def release(self) -> None:
        """Release the lock if it was acquired. Raise LockLost if it was lost in the meantime."""
        self._transport.refuse_in_transaction("releasing a lock")
        if hold := self._acquired():
            self._release_once(hold)

    def _release_once(self, hold: _Hold) -> None:
        caller = object()
        try:
            if hold.releaser.setdefault("caller", caller) is caller:
                self._release(hold)
        except BaseException as error:
            if not hold.ended.is_set() or is_interrupt(error):
                self._abandon(hold)
            raise

    def _release(self, hold: _Hold) -> None:
        loss = self._loss(hold)
        self._end(hold)
        try:
            self._transport.request("DELETE", self._path, query={"token": hold.token})
        except Error as error:
            pass_interrupt(error)
            if isinstance(error, Fenced):
                hold.loss = "it has expired or was broken"
                loss = loss or self._loss(hold)
            if loss is None:
                raise
        hold.keeper.join()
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

    @guarded_exit
    def __exit__(self, kind: type[BaseException] | None, *exception: object) -> None:
        if kind is None:
            if self._exit_missed:
                raise LockLost(
                    f"lock {self.name!r} was released before the end of its `with` block, because Python discarded "
                    "`__exit__`; others may have held it since; use acquire() and release() instead"
                )
            self.release()
        elif kind is KeyboardInterrupt and (hold := self._acquired()):
            self._abandon(hold)  # Ctrl-C must not wait for the end of an outage
        else:
            with suppress(Error):  # it must not hide the caller's exception, and the lock expires anyway
                self.release()

    async def __aenter__(self) -> Lock:
        """Like `acquire`. If the task is canceled, the request is withdrawn, and a lock that it has won is released."""
        self._transport.refuse_in_transaction("acquiring a lock")
        hold = _Hold(self._keep)
        abandon = functools.partial(self._abandon, hold, block=False)
        try:
            self._claim(hold)
            hold.keeper.start()
            if not await _asyncio.wait(hold.decided, self._patience(), orphaned=abandon):
                raise self._unavailable(hold)
            return self._accept(hold)
        except BaseException as error:
            cleanup = abandon() if hold.failure is None else hold.keeper  # after a failure, the keeper cleans up
            if not isinstance(error, Exception):  # a cancellation; after an outage, the cleanup would only wait too
                await _asyncio.await_cleanup(error, cleanup, hold.keeper)
            raise

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        hold = self._acquired()
        if hold is None:
            return
        if error is not None and not isinstance(error, Exception):  # a cancellation must not wait for an outage to end
            await _asyncio.await_cleanup(error, self._abandon(hold, block=False), hold.keeper)
            return
        try:
            # If the task is canceled now, the renewals end at once, and the release continues.
            release, end = functools.partial(self._release_once, hold), functools.partial(self._end, hold)
            await _asyncio.run("dmalloc-lock", release, stop=end)
        except Error:
            if error is None:  # otherwise it would hide the caller's exception, and the lock expires anyway
                raise
