"""Reads and writes ranges of memory, over several connections if they are large."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeVar

from . import _wire
from ._interrupts import Flag, Task, is_interrupt, pass_interrupt, suppress, try_finally
from ._transport import Transport
from .errors import Error, OutcomeUnknown

_P = TypeVar("_P")

_PIECE = 1 << 20  # the largest write that a node applies atomically
_REQUEST = 16 << 20  # large enough to amortize a request's lookups, and small enough to repeat
_READERS = 4
_WRITERS = 8  # a node writes the pieces of one request in turn, so only concurrent requests share a disk sync


def read(transport: Transport, ranges: Iterable[tuple[int, memoryview]], handle: str | None = None) -> None:
    """Fill each view from its address."""

    def fetch(part: tuple[int, memoryview], cancel: Flag | None) -> None:
        address, view = part
        path = f"/v1/memory/{_wire.location(address, handle)}"
        transport.request("GET", path, query={"size": len(view)}, into=view, cancel=cancel)

    transport.refuse_in_transaction("reading memory")
    parts = list(_split(ranges))
    if len(parts) > 1:
        transport = transport.fenced(concurrent=True)
    _run(fetch, parts, _READERS)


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
    if len(data) > _REQUEST:
        transport = transport.fenced(concurrent=True)
    write_parts(send, list(_split([(offset, data)])), len(data), atomic=len(data) <= _PIECE)


def write_parts(send: Callable[[_P, Flag | None], None], parts: Sequence[_P], size: int, atomic: bool) -> None:
    """Send the parts of a write concurrently. Never raise an error that would deny a partial write."""
    try:
        _run(send, parts, _WRITERS)
    except Error as error:
        if atomic or is_interrupt(error) or error.code not in ("unavailable", "timeout", "busy", "leased", "closed"):
            raise
        raise OutcomeUnknown(f"some of the {size} bytes may have been written: {error}") from error


def _split(ranges: Iterable[tuple[int, memoryview]]) -> Iterator[tuple[int, memoryview]]:
    for position, view in ranges:
        for start in range(0, len(view), _REQUEST):
            yield position + start, view[start : start + _REQUEST]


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
