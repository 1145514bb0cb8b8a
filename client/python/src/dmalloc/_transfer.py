"""Reads and writes ranges of memory, over several connections if they are large."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import TypeVar

from . import _wire
from ._http import ProtocolError
from ._interrupts import Flag, Task, is_interrupt, pass_interrupt, suppress, try_finally
from ._transport import Transport
from .errors import Error, OutcomeUnknown

_P = TypeVar("_P")

_REQUEST = 4 << 20  # the largest write that a node applies atomically, and the largest read that it does not stream
_TIMED = 16 << 20  # a larger read may take any time, as long as its bytes keep arriving
_READERS = 4
_WRITERS = 8  # concurrent requests share disk syncs


def read(transport: Transport, ranges: Iterable[tuple[int, memoryview]], handle: str | None = None) -> None:
    """Fill each view from its address. Each is one request, because only a node can tell that it has read one state."""

    def fetch(part: tuple[int, memoryview], cancel: Flag | None) -> None:
        address, view = part
        path = f"/v1/memory/{_wire.location(address, handle)}"
        try:
            transport.request("GET", path, query={"size": len(view)}, into=view, slow=len(view) > _TIMED, cancel=cancel)
        except Error as error:
            if len(view) > _REQUEST and _was_cut_off(error):
                error.message = (
                    f"cannot read {len(view)} bytes at {address:#x}: the node cut its response off, as it does if the "
                    "bytes change during the read; read them when no one is writing, "
                    f"or at most 4 MiB at a time ({error})"
                )
                error.args = (error.message,)
            raise

    transport.refuse_in_transaction("reading memory")
    parts = [(address, view) for address, view in ranges if view]
    if len(parts) > 1:
        transport = transport.fenced(concurrent=True)
    _run(fetch, parts, _READERS)


def _was_cut_off(error: BaseException | None) -> bool:
    while error is not None and not isinstance(error, ProtocolError):
        error = error.__cause__
    return error is not None


def write(transport: Transport, base: int | str, offset: int, data: memoryview, handle: str | None = None) -> None:
    """Write at an offset from an address or a name. A name is looked up for each request, so it cannot be stale."""

    def send(part: tuple[int, memoryview], cancel: Flag | None) -> None:
        start, view = part
        if isinstance(base, int):
            transport.request("PUT", f"/v1/memory/{_wire.location(base + start, handle)}", view, cancel=cancel)
        else:
            headers = {"Content-Range": f"bytes {start}-{start + len(view) - 1}/*"}
            transport.request("PUT", _wire.path("/v1/memory", base), view, headers=headers, cancel=cancel)

    transport.refuse_in_transaction("writing memory")
    parts = [(offset + start, data[start : start + _REQUEST]) for start in range(0, len(data), _REQUEST)]
    if len(parts) > 1:
        transport = transport.fenced(concurrent=True)
    write_parts(send, parts, len(data), atomic=len(parts) <= 1)


def write_parts(send: Callable[[_P, Flag | None], None], parts: Sequence[_P], size: int, atomic: bool) -> None:
    """Send the parts of a write concurrently. Never raise an error that would deny a partial write."""
    try:
        _run(send, parts, _WRITERS)
    except Error as error:
        if atomic or is_interrupt(error) or error.code not in ("unavailable", "timeout", "busy", "leased", "closed"):
            raise
        raise OutcomeUnknown(f"some of the {size} bytes may have been written: {error}") from error


def _run(function: Callable[[_P, Flag | None], None], parts: Iterable[_P], workers: int) -> None:
    """Process the parts on this thread and a few others, which end before the call does."""
    remaining = deque(parts)
    if len(remaining) == 1:
        return function(remaining[0], None)
    cancel = Flag()
    failures: list[Exception] = []

    def take() -> _P | None:
        with suppress(IndexError):
            return remaining.popleft()
        return None

    def work() -> None:
        try:
            while not failures and (part := take()) is not None:
                function(part, cancel)
        except Exception as failure:
            pass_interrupt(failure)
            failures.append(failure)

    def share() -> None:
        for task in tasks:
            with suppress(RuntimeError):  # Python 3.12 starts no threads in exit handlers
                task.start()
        work()
        join()

    def join() -> None:
        for task in tasks:
            task.join()

    def stop() -> None:
        cancel.set()
        join()

    tasks = [Task("dmalloc-transfer", work) for _ in range(min(len(remaining), workers) - 1)]
    try_finally(share, stop)
    if failures:
        raise failures[0]
