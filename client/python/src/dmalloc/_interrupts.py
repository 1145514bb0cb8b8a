"""Keeps the client consistent when a signal handler raises an exception, such as KeyboardInterrupt.

Such an interrupt can occur in the main thread between any two bytecodes, including those of a `finally` block. The
Event, Condition and Thread.start of `threading` can then leave a mutex locked. So the code that runs on the caller's
thread shares state only through single operations on built-in containers, which are atomic, and through this module.
A signal handler can therefore also call the client.
"""

from __future__ import annotations

import _thread
import functools
import math
import os
import signal
import sys
import threading
import traceback
import weakref
from collections.abc import Callable
from typing import Any, TypeVar, cast

_T = TypeVar("_T")
_F = TypeVar("_F", bound=Callable[..., Any])


def is_interrupt(error: BaseException) -> bool:
    """Report whether a signal handler raised the exception. Its class does not tell: sockets raise TimeoutError too.

    For a subclass of Exception this is a heuristic, so either answer must be safe. An interrupt that it misses is
    handled like the failure that it resembles, and a failure that it takes for an interrupt reaches the caller.
    """
    if not isinstance(error, Exception):
        return True
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    for caller, frame in zip(frames, frames[1:]):
        if frame.f_globals.get("__package__") == __package__:
            continue
        # A handler gets the interrupted frame as an argument. It may have deleted that, or uninstalled itself.
        for value in list(frame.f_locals.values()):
            if value is caller or type(value) is tuple and any(item is caller for item in value[:3]):
                return True
        if any(getattr(signal.getsignal(number), "__code__", None) is frame.f_code for number in range(1, signal.NSIG)):
            return True
    return False


def pass_interrupt(error: BaseException) -> None:
    """Raise an exception again if it has only been caught because it looks like a failure of the client's."""
    if is_interrupt(error):
        raise error


class suppress:
    """Like contextlib.suppress, but an interrupt passes."""

    def __init__(self, *kinds: type[Exception]) -> None:
        self._kinds = kinds

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        return error is not None and isinstance(error, self._kinds) and not is_interrupt(error)


def try_finally(action: Callable[[], _T], cleanup: Callable[[], object]) -> _T:
    """Like the statement, but an interrupt cannot cut the cleanup short. The cleanup must be idempotent."""
    try:
        try:
            return action()
        finally:
            cleanup()
    except BaseException:
        cleanup()
        raise


class Flag:
    """Like threading.Event, but it cannot be cleared."""

    def __init__(self) -> None:
        self._set = False
        self.callbacks: set[Callable[[], object]] = set()  # `set` calls each at least once; check is_set after adding

    def is_set(self) -> bool:
        return self._set

    def set(self) -> None:
        def announce() -> None:
            self._set = True
            for callback in self.callbacks.copy():
                callback()

        try_finally(lambda: None, announce)

    def wait(self, timeout: float = math.inf, unless: Flag | None = None) -> bool:
        """Wait until this flag or the other is set, and return `is_set`."""
        flags = [self] if unless is None else [self, unless]
        # Not a SimpleQueue: in Python 3.10 and 3.11, its `get` waits forever if the timeout passes before it blocks.
        asleep = threading.Lock()
        asleep.acquire()

        def wake() -> None:
            with suppress(RuntimeError):  # it has been called before
                asleep.release()

        try:
            for flag in flags:
                flag.callbacks.add(wake)
            if not (flags[0]._set or flags[-1]._set):
                asleep.acquire(timeout=max(timeout, 0) if timeout < threading.TIMEOUT_MAX else -1)
        finally:
            for flag in flags:
                flag.callbacks.discard(wake)
        return self._set


class Task:
    """A function on a daemon thread, where no interrupt can occur."""

    def __init__(self, name: str, function: Callable[[], object]) -> None:
        self._name = name
        self._function = function
        self._claim: dict[str, int | None] = {}  # the thread that runs it, or None if `join` came first
        self.done = Flag()

    def start(self) -> None:
        _thread.start_new_thread(self._launch, ())  # unlike Thread.start, this is one step

    def _launch(self) -> None:
        thread = threading.Thread(target=self._run, name=self._name, daemon=True)
        # The main thread may collect the object, and would ignore an interrupt in the callback of this WeakSet.
        getattr(threading, "_dangling", {thread}).discard(thread)
        try:
            thread.start()
        except RuntimeError:  # the process cannot have another thread
            self._run()

    def _run(self) -> None:
        try:
            if self._claim.setdefault("thread", threading.get_ident()) is not None:
                self._function()
        finally:
            del self._function  # it usually refers to the task's owner
            self.done.set()

    def join(self) -> None:
        """Wait for the function to return. If it has not begun, it never will."""
        if self._claim.setdefault("thread", None) not in (None, threading.get_ident()) and not sys.is_finalizing():
            self.done.wait()


_looked_up = threading.local()


class _GuardedExit:
    def __init__(self, function: Callable[..., Any]) -> None:
        self.__func__ = function

    def __get__(self, instance: object, owner: object = None) -> Callable[..., Any]:
        if instance is None:
            return self.__func__
        # Not a bound method, which Python 3.14 drops before it calls the function, nor a closure, which a traceback
        # would keep alive.
        method = functools.partial(self.__func__, instance)
        _looked_up.exit = weakref.ref(method)
        return method


def guarded_exit(function: _F) -> _F:
    """Decorate `__exit__`, so that `__enter__` can call `after_with`."""
    return cast(_F, _GuardedExit(function))


def after_with(manager: object, action: Callable[[], object]) -> object:
    """Call the action when the `with` statement that is entering the manager ends, unless the result is dropped first.

    An interrupt can prevent `__exit__` from running at all, and does if it arrives during native code at the end of the
    block. But the statement looks up the bound `__exit__` before it calls `__enter__`, and always drops it at its end.

    The language does not promise when that object is freed. If the action runs early, `__exit__` must still report any
    failure. If it runs late, only the cleanup after such an interrupt is delayed.
    """
    method, pid = getattr(_looked_up, "exit", lambda: None)(), os.getpid()
    if method is None or method.args[0] is not manager:
        return None
    return weakref.ref(method, lambda _: os.getpid() == pid and action())
