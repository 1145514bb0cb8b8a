"""Reads and writes ranges of memory, over several connections if they are large."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice

from . import _wire
from ._transport import Transport
from .errors import Error, OutcomeUnknown

_PIECE = 1 << 20  # the largest write that a node applies atomically
_REQUEST = 16 << 20  # large enough to amortize a request's lookups, and small enough to repeat
_READERS = 4
_WRITERS = 8  # a node writes the pieces of one request in turn, so only concurrent requests share a disk sync


def read(transport: Transport, ranges: Iterable[tuple[int, memoryview]]) -> None:
    """Fill each view from its address."""

    def fetch(address: int, view: memoryview) -> None:
        transport.request("GET", f"/v1/memory/{address:#x}", query={"size": len(view)}, into=view)

    transport.refuse_in_transaction("reading memory")
    _run(fetch, _split(ranges), _READERS)


def write(transport: Transport, base: int | str, offset: int, data: memoryview) -> None:
    """Write at an offset from an address or a name. A name is looked up for each request, so it cannot be stale."""

    def send(start: int, view: memoryview) -> None:
        if isinstance(base, int):
            transport.request("PUT", f"/v1/memory/{base + start:#x}", view)
        else:
            headers = {"Content-Range": f"bytes {start}-{start + len(view) - 1}/*"}
            transport.request("PUT", _wire.path("/v1/memory", base), view, headers=headers)

    transport.refuse_in_transaction("writing memory")
    try:
        _run(send, _split([(offset, data)]), _WRITERS)
    except Error as error:
        if len(data) <= _PIECE or error.code not in ("unavailable", "timeout", "busy", "leased", "closed"):
            raise
        raise OutcomeUnknown(f"some of the {len(data)} bytes may have been written: {error}") from error


def _split(ranges: Iterable[tuple[int, memoryview]]) -> Iterator[tuple[int, memoryview]]:
    for position, view in ranges:
        for start in range(0, len(view), _REQUEST):
            yield position + start, view[start : start + _REQUEST]


def _run(function: Callable[[int, memoryview], None], parts: Iterator[tuple[int, memoryview]], workers: int) -> None:
    """Process the parts on this thread and a few others, which end before the call does."""
    first = list(islice(parts, workers))
    remaining = chain(first, parts)
    mutex = threading.Lock()
    failures: list[BaseException] = []

    def work() -> None:
        try:
            while not failures:
                with mutex:
                    part = next(remaining, None)
                if part is None:
                    return
                function(*part)
        except BaseException as failure:
            failures.append(failure)

    threads = []
    try:
        for _ in first[1:]:
            thread = threading.Thread(target=work, name="dmalloc-transfer", daemon=True)
            thread.start()
            threads.append(thread)
        work()
    except BaseException as failure:
        failures.append(failure)
    for thread in threads:
        thread.join()
    if failures:
        raise min(failures, key=lambda failure: isinstance(failure, Exception))  # KeyboardInterrupt comes first
