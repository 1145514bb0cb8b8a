"""Optimistic transactions: reads become conditions, and changes are buffered until the commit."""

from __future__ import annotations

import contextlib
import copy
import inspect
import json
import os
from collections.abc import Callable
from typing import Any, TypeVar

from . import _basis, _transfer, _wire, blocks, tables
from ._interrupts import is_interrupt, pass_interrupt, try_finally
from ._transport import Repeat, Transport, until_no_conflict
from .errors import Closed, Conflict, Error, InvalidArgument, LockLost, Missing, MissingKey, NotAllocated, OutOfBounds

_T = TypeVar("_T")
_ABSENT: Any = object()
_SPAN = 1024  # bytes of a block that share an entry in the index of its updates


class Transaction:
    """The argument of the function that `atomically` runs. Use it only in that function, and from one thread."""

    def __init__(self, transport: Transport) -> None:
        self._origin = transport
        self._transport = transport.unguarded()
        self._pid: int | None = os.getpid()  # None when it has ended
        self._conditions: list[dict[str, Any]] = []
        self._changes: list[dict[str, Any]] = []
        self._locks: list[tuple[str, int]] = []
        self._blocks: dict[blocks.Block, TxBlock] = {}
        self._handles: dict[int, blocks.Block] = {}  # the caller's, by id
        self._allocations: dict[int, TxBlock] = {}  # by the index of their change
        self._tables: dict[str, TxTable] = {}

    def _check_open(self) -> None:
        if self._pid != os.getpid():
            raise Closed("the transaction has ended, or belongs to the parent process; call atomically again")

    def _check_heap(self, handle: blocks.Block | tables.Table) -> None:
        if handle._transport.pool is not self._transport.pool:
            raise InvalidArgument(f"{handle!r} belongs to another connection; pass its name or address instead")

    def _change(self, kind: str, **fields: object) -> None:
        self._check_open()
        self._changes.append({kind: fields})

    def block(self, block: blocks.Block | int | str) -> TxBlock:
        """Return the transaction's view of a block. Looking up a name or an address is not part of the transaction."""
        self._check_open()
        if not isinstance(block, blocks.Block):
            block = blocks.look_up(self._transport, block)
        self._check_heap(block)
        block._check(0, 0)
        self._handles[id(block)] = block
        return self._blocks.setdefault(block, TxBlock(self, block._handle or hex(block.address), block.size, block))

    def table(self, table: tables.Table | str) -> TxTable:
        """Return the transaction's view of a table."""
        self._check_open()
        if isinstance(table, str):
            if table in self._tables:
                return self._tables[table]
            table = tables.look_up(self._transport, table)
        self._check_heap(table)
        return self._tables.setdefault(table.name, TxTable(self, table))

    def malloc(self, size: int) -> TxBlock:
        """Allocate zero-filled memory at the commit. Its address is known only then: see `TxBlock.committed`."""
        index = len(self._changes)
        block = TxBlock(self, f"new{index}", _wire.uint64(size, "size"), None)
        self._change("malloc", size=block.size, **{"as": block._base})
        self._allocations[index] = block
        return block

    def require_lock(self, name: str, token: int) -> None:
        """Commit only if the fencing token still holds the lock. Otherwise `atomically` raises LockLost."""
        self._check_open()
        self._locks.append((name, _wire.uint64(token, "token")))

    def _send(self, changes: list[dict[str, Any]]) -> Any:
        conditions = [{"lock": name, "token": str(token)} for name, token in self._locks] + self._conditions
        if not conditions and not changes:
            return None
        path, body = "/v1/transactions", _wire.dumps({"if": conditions, "do": changes})
        try:
            if changes and self._tables:
                return _basis.request(self._transport, self._tables, "POST", path, body).json()
            return self._transport.request("POST", path, body, repeat=Repeat.KEYED if changes else Repeat.SAFE).json()
        except Conflict:
            for name, token in self._locks:  # a lost lock has the same code, but a retry cannot help
                with contextlib.suppress(Missing):
                    if int(self._transport.json("GET", _wire.path("/v1/locks", name))["token"]) == token:
                        continue
                lost = LockLost(
                    f"cannot commit: token {token} no longer holds lock {name!r}; nothing was changed; acquire it again"
                )
                lost.details["lock"] = name
                raise lost from None
            raise

    def _validate(self) -> None:
        """Raise Conflict if the reads are known to be out of date."""
        try:
            if self._conditions:
                self._send([])
        except (Conflict, LockLost):
            raise
        except (NotAllocated, OutOfBounds) as error:
            raise Conflict(f"memory that the transaction read has been freed: {error}") from error
        except Error as error:
            pass_interrupt(error)  # otherwise the failure that led here matters more

    def _commit(self) -> None:
        try:
            result = self._send(self._changes)
        except Error as error:
            if error.code in ("not_allocated", "already_free", "out_of_bounds"):
                self._validate()  # the address may come from a pointer that has changed since
            raise
        for index, block in self._allocations.items():
            block._block = blocks.from_json(self._origin, {**result["done"][index], "size": block.size})
        for handle in self._handles.values():
            handle._freed |= self._blocks[handle]._freed


def _spans(offset: int, size: int) -> range:
    return range(offset // _SPAN, (offset + size - 1) // _SPAN + 1)


class TxBlock(blocks.Memory):
    """A block in a transaction. Reads see the transaction's own changes."""

    def __init__(self, tx: Transaction, base: str, size: int, block: blocks.Block | None) -> None:
        super().__init__(size)
        self._tx = tx
        self._base = base
        self._block = block  # None for a new one, until the commit
        self._reads: dict[tuple[int, int], bytearray] = {}
        self._updates: list[tuple[int, bytes | int]] = []  # written bytes and added numbers, in order
        self._spans: dict[int, list[int]] = {}  # positions in _updates, so that a read need not visit all

    @property
    def committed(self) -> blocks.Block:
        """The ordinary block, for use after the transaction."""
        self._check(0, 0)
        if self._block is None:
            raise InvalidArgument("a new block has no address before the commit; return it from the function first")
        return blocks.Block(self._tx._origin, self._block.address, self.size, self._block._handle)

    def _read(self, offset: int, view: memoryview) -> None:
        self._tx._check_open()
        start, end = offset, offset + len(view)
        near = {i for span in _spans(offset, len(view)) for i in self._spans.get(span, ())}
        updates = [self._updates[i] for i in sorted(near)]
        for at, update in updates:
            if isinstance(update, int) and at < end and start < at + 8:  # a carry depends on the whole word
                start, end = min(start, at), max(end, at + 8)
        data = self._stored(start, end).copy()
        for at, update in updates:
            if isinstance(update, int):
                if not start <= at < end:
                    continue
                total = int.from_bytes(data[at - start : at - start + 8], "little") + update
                update = (total % (1 << 64)).to_bytes(8, "little")
            low, high = max(at, start), min(at + len(update), end)
            if low < high:
                data[low - start : high - start] = update[low - at : high - at]
        view[:] = data[offset - start : offset - start + len(view)]

    def _stored(self, start: int, end: int) -> bytearray:
        if (start, end) not in self._reads:
            data = bytearray(end - start)
            if (block := self._block) is not None:
                _transfer.read(self._tx._transport, [(block.address + start, memoryview(data))], block._handle)
                self._tx._conditions.append({"address": block._at(start), "data": _wire.b64(data)})
            self._reads[start, end] = data
        return self._reads[start, end]

    def _write(self, offset: int, view: memoryview) -> None:
        self._tx._change("write", address=f"{self._base}+{offset}", data=_wire.b64(view))
        self._note(offset, len(view), bytes(view))

    def _note(self, offset: int, size: int, update: bytes | int) -> None:
        for span in _spans(offset, size):
            self._spans.setdefault(span, []).append(len(self._updates))
        self._updates.append((offset, update))

    def add(self, offset: int, delta: int) -> None:
        """Add to a word without reading it, which never causes a conflict."""
        offset, delta = self._check_word(offset), blocks.word(delta)
        self._tx._change("add", address=f"{self._base}+{offset}", delta=str(delta))
        self._note(offset, 8, delta)

    def fetch_add(self, offset: int, delta: int) -> int:
        """Add to a word, and return its previous value."""
        old = self.load(offset)
        self.add(offset, delta)
        return old

    def compare_and_swap(self, offset: int, old: int, new: int) -> bool:
        """Set a word to `new` if it equals `old`, and report whether it did."""
        equal = self.load(offset) == blocks.word(old)
        if equal:
            self.store(offset, new)
        return equal

    def free(self) -> None:
        """Free the block at the commit."""
        self._check(0, 0)
        self._tx._change("free", address=self._base)
        self._freed = True


class TxTable:
    """A table in a transaction. It cannot be listed, because the commit could not detect keys that others add."""

    __iter__ = None

    def __init__(self, tx: Transaction, table: tables.Table) -> None:
        self._tx = tx
        self._schema = table._schema
        self._table = tables.Table(tx._transport, table.name, table._schema)
        self._values: dict[str, Any] = {}

    def get(self, key: Any, default: Any = None) -> Any:
        """Return a value or the default. The commit requires that the key is unchanged, or still absent."""
        self._tx._check_open()
        text = self._schema.encode_key(key)
        if text not in self._values:
            try:
                _, value, version, _ = self._table.row(key)
            except MissingKey:
                value, version = _ABSENT, 0
            self._values[text] = value
            self._tx._conditions.append({"table": self._table.name, "key": text, "version": str(version)})
        return default if self._values[text] is _ABSENT else copy.deepcopy(self._values[text])

    def put(self, key: Any, value: Any, *, ttl: tables.PutTTL = None) -> None:
        """Set a key, which expires `ttl` after the commit if that is given. "keep" reads the key, which must exist."""
        if ttl == "keep":
            self[key]
        text = self._schema.encode_key(key)
        encoded = json.loads(_wire.dumps(self._schema.to_json(value)))  # the caller may modify the value afterwards
        self._tx._change("put", table=self._table.name, key=text, value=encoded, **tables.put_ttl(ttl))
        self._values[text] = self._schema.from_json(encoded)

    def increment(self, key: Any, delta: int = 1, *, ttl: _wire.Duration | None = None) -> int:
        """Read a key, add to it, and return the sum. `ttl` applies only to a new key, which counts as 0."""
        fields = tables.increment_fields(delta, ttl)
        kind = str(self._schema.values).removesuffix("?")
        old = self.get(key, {"text": "0", "bytes": b"0"}.get(kind, 0))
        try:
            total = int(old if kind in ("text", "bytes") else str(old)) + int(fields["delta"])
        except (TypeError, ValueError):
            raise InvalidArgument(f"cannot increment {key!r} in {self._table.name}: it is not an integer") from None
        text = self._schema.encode_key(key)
        self._tx._change("increment", table=self._table.name, key=text, **fields)  # the commit checks it exactly
        self._values[text] = {"text": str(total), "bytes": b"%d" % total}.get(kind, total)
        return total

    def expire(self, key: Any, ttl: _wire.Duration) -> None:
        """Read a key, and make it expire `ttl` after the commit. Raise MissingKey if it does not exist."""
        self[key]
        text = self._schema.encode_key(key)
        self._tx._change("expire", table=self._table.name, key=text, ttl=_wire.duration(ttl, "ttl"))

    def persist(self, key: Any) -> None:
        """Read a key, and remove its TTL. Raise MissingKey if it does not exist."""
        self[key]
        self._tx._change("persist", table=self._table.name, key=self._schema.encode_key(key))

    def discard(self, key: Any) -> None:
        """Delete a key if it exists, without reading it."""
        text = self._schema.encode_key(key)
        self._tx._change("remove", table=self._table.name, key=text)
        self._values[text] = _ABSENT

    def pop(self, key: Any, default: Any = _ABSENT) -> Any:
        """Delete a key, and return its value."""
        value = self[key] if default is _ABSENT else self.get(key, default)
        self.discard(key)
        return value

    def setdefault(self, key: Any, default: Any = None) -> Any:
        """Set a key unless it exists, and return its value."""
        if key not in self:
            self.put(key, default)
        return self[key]

    def __contains__(self, key: Any) -> bool:
        return self.get(key, _ABSENT) is not _ABSENT

    def __getitem__(self, key: Any) -> Any:
        value = self.get(key, _ABSENT)
        if value is _ABSENT:
            raise tables.missing_key(self._table.name, key)
        return value

    def __setitem__(self, key: Any, value: Any) -> None:
        self.put(key, value)

    def __delitem__(self, key: Any) -> None:
        self.pop(key)


def run(transport: Transport, function: Callable[[Transaction], _T]) -> _T:
    def attempt() -> _T:
        tx = Transaction(transport)

        def body() -> _T:
            transport.thread.in_transaction = True
            result = function(tx)
            tx._check_open()
            return result

        def end() -> None:
            transport.thread.in_transaction = False
            tx._pid = None

        try:
            result = try_finally(body, end)
        except Exception as error:
            if not is_interrupt(error):
                tx._validate()  # the function may have failed only because its reads were inconsistent
            raise
        if inspect.iscoroutine(result) or inspect.isgenerator(result):
            result.close()
            raise TypeError("atomically cannot run a coroutine or a generator; pass an ordinary function")
        tx._commit()
        return result

    transport.refuse_in_transaction("a nested call of atomically")
    return until_no_conflict(transport, attempt)
