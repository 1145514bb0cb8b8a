"""Publishes the allocations of arrays atomically, and frees those that are no longer needed. It needs no NumPy.

Each version of an array is an allocation with a unique name. It holds a .npy file, followed by that name. A row of the
catalog table points to the current version.

    writer:     lock the name -> allocate -> write -> set the row, fenced by the lock -> unlock
    collector:  list the names -> keep those that are locked -> keep those in the catalog -> free the rest

An allocation whose lock has ended can never be published, so the collector is safe at any time and in any process.
Writes and frees use or check the unique name, because the address of a collected allocation can be reused.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import logging
import os
import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from . import _transfer, _wire, blocks, errors, tables
from ._interrupts import Flag, pass_interrupt, suppress
from ._schema import Schema
from ._transport import Repeat, Response, Transport
from .locks import Lock

_log = logging.getLogger("dmalloc")

_CATALOG = "dmalloc-arrays"
_SCHEMA = Schema("text", {"allocation": "text", "address": "int", "offset": "int", "nbytes": "int"})
_ALLOCATION = re.compile("ndarray-[0-9a-f]{16}-[0-9a-f]{32}")
_UPLOAD_TTL = 60.0
_BATCH_RANGES, _BATCH_BYTES = 10_000, 4 << 20  # the limits of one batch of reads


class Version(NamedTuple):
    allocation: str
    address: int
    offset: int  # of the elements, which follow the header
    nbytes: int

    def is_allocated(self) -> dict[str, str]:
        """Return the condition of a transaction that the address still belongs to this version."""
        return {"address": hex(self.address + self.offset + self.nbytes), "value": self.allocation}

    def read(self, transport: Transport, ranges: Sequence[tuple[int, memoryview]]) -> None:
        """Fill each view from its address. All are from one state, unless there are too many for a batch."""
        if not (1 < len(ranges) <= _BATCH_RANGES and 0 < sum(len(view) for _, view in ranges) <= _BATCH_BYTES):
            return _transfer.read(transport, ranges)

        def check(response: Response) -> None:
            """Have the whole request repeated after a temporary failure, because its parts would be other states."""
            for (_, view), result in zip(ranges, response.json()["results"], strict=True):
                if "error" in result:
                    raise errors.from_json(result["error"], response.status)
                view[:] = base64.b64decode(result["data"])

        transport.refuse_in_transaction("reading memory")
        name = self.allocation.encode()  # a batch returns one state only through a name or a handle
        reads = (b'{"address":"%b+%d","size":%d}' % (name, at - self.address, len(view)) for at, view in ranges)
        body = b'{"reads":[%b]}' % b",".join(reads)
        transport.request("POST", "/v1/batch/read", body, repeat=Repeat.SAFE, check=check)

    def update(self, transport: Transport, writes: Iterable[tuple[int, memoryview]], cancel: Flag | None) -> None:
        """Write at offsets from the first element, atomically, unless the version has been freed."""
        start = self.address + self.offset
        changes = b",".join(
            b'{"write":{"address":"%#x","data":"%b"}}' % (start + offset, base64.b64encode(data))
            for offset, data in writes
        )
        body = b'{"if":[%b],"do":[%b]}' % (_wire.dumps(self.is_allocated()), changes)
        transport.request("POST", "/v1/transactions", body, cancel=cancel)


class ArrayStore:
    def __init__(self, transport: Transport, locks: set[Lock]) -> None:
        self.transport = transport
        self._locks = locks
        self._catalog = tables.Table(transport, _CATALOG, _SCHEMA)

    def names(self) -> list[str]:
        try:
            return [row.key for row in self._catalog.scan(values=False)]
        except errors.Missing:
            return []

    def current(self, name: str) -> Version:
        try:
            return Version(**self._catalog[name])
        except errors.Missing:
            raise _missing(name) from None

    def check(self, name: str, version: Version) -> None:
        """Raise unless the version is current. If it is, it was not freed during any earlier read."""
        with contextlib.suppress(errors.Missing):
            if self.current(name) == version:
                return
        raise errors.ArrayReplaced(
            f"array {name!r} was replaced or deleted after it was opened; "
            "call get_array again, or use read_array, which retries"
        )

    def put(self, name: str, header: bytes, data: memoryview) -> None:
        try:
            self._catalog.get(name)  # this also rejects an invalid name before the upload
        except errors.Missing:
            tables.create(self.transport, _CATALOG, _SCHEMA.keys, _SCHEMA.values)
        try:
            self._upload(name, header, data)
        except errors.OutOfMemory:
            if not self.collect():
                raise
            self._upload(name, header, data)

    def _upload(self, name: str, header: bytes, data: memoryview) -> None:
        allocation = _prefix(name) + os.urandom(16).hex()
        with Lock(self.transport, self._locks, allocation, _UPLOAD_TTL) as lock:
            try:
                block = self._allocate(allocation, len(header) + len(data) + len(allocation))
                _transfer.write(self.transport, allocation, len(header) + len(data), memoryview(allocation.encode()))
                _transfer.write(self.transport, allocation, 0, memoryview(header))
                _transfer.write(self.transport, allocation, len(header), data)
                version = Version(allocation, block.address, len(header), len(data))
                lock.atomically(lambda tx: tx.table(self._catalog).put(name, version._asdict()))
            finally:
                with suppress(errors.Error):  # the outcome does not depend on it, and the lock expires
                    lock.release()
                self._clean_up(name)

    def _allocate(self, allocation: str, size: int) -> blocks.Block:
        # If the allocation needs `blocks.allocate_spanning`, its unique name serves as the idempotency key.
        with contextlib.suppress(errors.OutcomeUnknown):
            return blocks.allocate(self.transport, size, allocation)
        with contextlib.suppress(errors.NotAllocated):
            return blocks.look_up(self.transport, allocation)
        with contextlib.suppress(errors.Taken):
            return blocks.allocate(self.transport, size, allocation)
        return blocks.look_up(self.transport, allocation)

    def delete(self, name: str) -> None:
        try:
            self._catalog.remove(name)
        except errors.Missing:
            raise _missing(name) from None
        self._clean_up(name)

    def _clean_up(self, name: str) -> None:
        try:
            self.collect(name)
        except errors.Error as error:
            pass_interrupt(error)
            _log.warning("cannot free the unused versions of array %r: %s; call collect_arrays() later", name, error)

    def collect(self, name: str | None = None) -> int:
        prefix = "" if name is None else _prefix(name)
        unused = {
            allocation
            for allocation in blocks.names(self.transport)
            if allocation.startswith(prefix) and _ALLOCATION.fullmatch(allocation)
        }
        if not unused:
            return 0
        last = max(unused)
        for lock in self.transport.pages("/v1/locks", "locks", {"from": min(unused), "limit": 100}):
            if lock["name"] > last:
                break
            unused.discard(lock["name"])
        with contextlib.suppress(errors.Missing):
            rows = self._catalog.values() if name is None else [self._catalog[name]]
            unused -= {row["allocation"] for row in rows}
        freed = 0
        for allocation in unused:
            # A program still has it mapped, or another collector was faster. An unknown name is an InvalidArgument.
            with contextlib.suppress(errors.InUse, errors.InvalidArgument, errors.NotAllocated, errors.AlreadyFree):
                self.transport.request("DELETE", _wire.path("/v1/allocations", allocation))
                freed += 1
        return freed


def _prefix(name: str) -> str:
    return f"ndarray-{hashlib.sha256(_wire.utf8(name)).hexdigest()[:16]}-"


def _missing(name: str) -> errors.Missing:
    return errors.Missing(f"array {name!r} does not exist; heap.arrays() lists the arrays")
