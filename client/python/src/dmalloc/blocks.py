"""Allocations: their bytes, atomic words and names."""

from __future__ import annotations

import abc
import itertools
import operator
import re
import time
from typing import Any, overload

from . import _transfer, _wire
from ._interrupts import suppress
from ._transport import Repeat, Transport, backoff
from .errors import AlreadyFree, InvalidArgument, NotAllocated, OutOfBounds, OutOfMemory, Taken


class Memory(abc.ABC):
    """Bytes of a fixed size, indexed like a bytearray. A word is an unsigned little-endian integer of 64 bits."""

    def __init__(self, size: int) -> None:
        self.size = size
        self._freed = False

    @abc.abstractmethod
    def _read(self, offset: int, view: memoryview) -> None:
        """Fill a view, which is within the bounds and not empty."""

    @abc.abstractmethod
    def _write(self, offset: int, view: memoryview) -> None:
        """Write a view, which is within the bounds and not empty."""

    def _check(self, offset: int, size: int) -> int:
        offset = operator.index(offset)
        if self._freed:
            raise NotAllocated("cannot use a block that has been freed; allocate a new one, or look it up again")
        if offset < 0 or size < 0 or offset + size > self.size:
            raise OutOfBounds(f"cannot access {size} bytes at offset {offset}: the block has {self.size} bytes")
        return offset

    def _check_word(self, offset: int) -> int:
        if offset % 8:
            raise InvalidArgument(f"the word at offset {offset} is not aligned; use a multiple of 8")
        return self._check(offset, 8)

    def _span(self, index: int | slice) -> tuple[int, int]:
        if not isinstance(index, slice):
            offset = operator.index(index)
            return offset + self.size if -self.size <= offset < 0 else offset, 1
        start, stop, step = index.indices(self.size)
        if step != 1:
            raise InvalidArgument(f"a block does not support the step {step}; read the range and slice the result")
        return start, max(stop - start, 0)

    def read(self, offset: int = 0, size: int | None = None) -> bytes:
        """Return `size` bytes, by default up to the end."""
        size = max(self.size - offset, 0) if size is None else operator.index(size)
        self._check(offset, size)
        buffer = bytearray(size)
        self.readinto(buffer, offset)
        return bytes(buffer)

    def readinto(self, buffer: _wire.Buffer, offset: int = 0) -> int:
        """Fill a buffer, such as a bytearray or a NumPy array, and return the number of bytes."""
        view = _wire.byte_view(buffer)
        offset = self._check(offset, len(view))
        if view:
            if view.readonly:
                raise TypeError("cannot read into a buffer that is read-only or not contiguous; use a bytearray")
            self._read(offset, view)
        return len(view)

    def write(self, data: _wire.Buffer, offset: int = 0) -> None:
        """Write a buffer, which must not change during the call. Up to 4 MiB are written atomically."""
        view = _wire.byte_view(data)
        offset = self._check(offset, len(view))
        if view:
            self._write(offset, view)

    def load(self, offset: int = 0, *, signed: bool = False) -> int:
        """Read a word."""
        return int.from_bytes(self.read(self._check_word(offset), 8), "little", signed=signed)

    def store(self, offset: int, value: int) -> None:
        """Write a word. A negative number is stored in two's complement."""
        self.write(word(value).to_bytes(8, "little"), self._check_word(offset))

    def __len__(self) -> int:
        return self.size

    def __bytes__(self) -> bytes:
        return self.read()

    __iter__ = None  # Python would otherwise send one request for each byte

    @overload
    def __getitem__(self, index: int) -> int:
        ...

    @overload
    def __getitem__(self, index: slice) -> bytes:
        ...

    def __getitem__(self, index: int | slice) -> int | bytes:
        data = self.read(*self._span(index))
        return data if isinstance(index, slice) else data[0]

    def __setitem__(self, index: int | slice, value: _wire.Buffer) -> None:
        offset, size = self._span(index)
        view = _wire.byte_view(value if isinstance(index, slice) else bytes([value]))
        if len(view) != size:
            raise InvalidArgument(
                f"cannot assign {len(view)} bytes to a slice of {size}: a block has a fixed size ({self.size} bytes); "
                "make the lengths equal, or call write(data, offset)"
            )
        self.write(view, offset)


class Block(Memory):
    """An allocation, which exists until someone frees it. Using it after that raises NotAllocated."""

    def __init__(self, transport: Transport, address: int, size: int, handle: str | None = None) -> None:
        super().__init__(size)
        self._transport = transport
        self._handle = handle  # None only during a rolling upgrade
        self.address = address
        self.created = False  # whether `create_block` has allocated it, rather than found it

    def __repr__(self) -> str:
        return f"<dmalloc.Block at {self.address:#x}, {self.size} bytes>"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Block) and self._identity() == other._identity()

    def __hash__(self) -> int:
        return hash(self.address)

    def _identity(self) -> tuple[int, int, str | None]:
        return self.address, self.size, self._handle

    def _at(self, offset: int = 0) -> str:
        return _wire.location(self.address + offset, self._handle)

    def _read(self, offset: int, view: memoryview) -> None:
        _transfer.read(self._transport, [(self.address + offset, view)], self._handle)

    def _write(self, offset: int, view: memoryview) -> None:
        _transfer.write(self._transport, self.address, offset, view, self._handle)

    def _update(self, operation: str, offset: int, **words: int) -> Any:
        path = f"/v1/memory/{self._at(self._check_word(offset))}/{operation}"
        return self._transport.json("POST", path, {name: str(word(value)) for name, value in words.items()})

    def fetch_add(self, offset: int, delta: int) -> int:
        """Atomically add to a word, wrapping around, and return its previous value."""
        return int(self._update("add", offset, delta=delta)["old"])

    def compare_and_swap(self, offset: int, old: int, new: int) -> bool:
        """Atomically set a word to `new` if it equals `old`, and report whether it did."""
        return bool(self._update("cas", offset, old=old, new=new)["swapped"])

    def set_name(self, name: str) -> None:
        """Name the block. It can have one name, which is removed when the block is freed."""
        self._check(0, 0)
        self._transport.json("PUT", _wire.path("/v1/names", name), {"address": self._at()})

    def free(self) -> None:
        """Return the memory to the heap."""
        if self._freed:
            raise AlreadyFree(f"the block at {self.address:#x} has already been freed")
        self._transport.request("DELETE", f"/v1/allocations/{self._at()}")
        self._freed = True


def word(value: int) -> int:
    """Return the 64 bits of a signed or unsigned integer."""
    value = operator.index(value)
    if not -(1 << 63) <= value < 1 << 64:
        raise InvalidArgument(f"{value} does not fit in a word; use an integer from -2**63 to 2**64 - 1")
    return value % (1 << 64)


def from_json(transport: Transport, data: Any) -> Block:
    return Block(transport, int(data["address"], 16), data["size"], data.get("handle"))


def allocate(transport: Transport, size: int, name: str | None = None, acks: str | None = None) -> Block:
    fields = {"size": _wire.uint64(size, "size"), "name": name, "acks": acks}
    body = {field: value for field, value in fields.items() if value is not None}
    try:
        return from_json(transport, transport.json("POST", "/v1/malloc", body))
    except OutOfMemory as error:
        if not refuses_key(error) or size not in spanning_sizes(transport):
            raise full(error, size) from None
    return allocate_spanning(transport, body)


def create(transport: Transport, name: str, size: int, acks: str | None) -> Block:
    """Like PUT /v1/allocations/NAME, which rules out a large block during a rolling upgrade."""
    no_space, deadline = None, time.monotonic() + transport.timeout
    for races in itertools.count():
        with suppress(NotAllocated, AlreadyFree):
            found = _describe(transport, name)
            break
        if no_space is not None:
            raise no_space
        try:
            block = allocate(transport, size, name, acks)
        except Taken:
            if time.monotonic() >= deadline:  # others keep creating and freeing the block
                raise
            transport.pool.sleep(backoff(races, first=0.002))
        except OutOfMemory as error:  # a concurrent creator may have taken the space
            no_space = error
        else:
            block.created = True
            return block
    if found["size"] != size:
        raise Taken(f"block {name} already exists with {found['size']} bytes, not {size}; use that size, or free it")
    if acks not in (None, found.get("acks")):
        raise Taken(f"block {name} already exists, but not with acks={acks!r}; omit acks, or free it")
    return from_json(transport, found)


def refuses_key(error: OutOfMemory) -> bool:
    """Report whether the allocation may span companies without an idempotency key, as during a rolling upgrade."""
    return "idempotency key" in error.message


def full(error: OutOfMemory, size: int) -> OutOfMemory:
    """Return the error for a size that cannot span companies either, although the node may have suggested that."""
    if refuses_key(error):
        error.message = f"cannot allocate {size} bytes: the heap is full; free some blocks, or add a node"
        error.args = (error.message,)
    return error


def spanning_sizes(transport: Transport) -> range:
    """Return the sizes that fit into the heap, but not into one company."""
    companies = transport.json("GET", "/v1/companies")["companies"]
    free = [company.get("room", 0) for company in companies if company["id"]]
    return range(max(free) + 1, sum(free) + 1)


def allocate_spanning(transport: Transport, body: dict[str, Any]) -> Block:
    # Before data format 10, an allocation that spans companies cannot have an idempotency key.
    return from_json(transport, transport.json("POST", "/v1/malloc", body, repeat=Repeat.NEVER))


def look_up(transport: Transport, where: int | str) -> Block:
    if not isinstance(where, str):
        return from_json(transport, transport.json("GET", f"/v1/allocations/{_wire.uint64(where, 'address'):#x}"))
    return from_json(transport, _describe(transport, where))


def _describe(transport: Transport, name: str) -> Any:
    if not re.fullmatch("[A-Za-z][A-Za-z0-9_-]{0,63}", name):  # the node would take a number for an address
        raise InvalidArgument(
            f"invalid name {name!r}: use up to 64 ASCII letters, digits, - and _, starting with a letter; "
            "pass an address as an int"
        )
    try:
        return transport.json("GET", _wire.path("/v1/allocations", name))
    except InvalidArgument as error:  # the node reports an unknown name as an invalid address
        if error.status is None:
            raise
        raise NotAllocated(f"no block has the name {name!r}; heap.names() lists the names") from None


def names(transport: Transport) -> dict[str, int]:
    return {row["name"]: int(row["address"], 16) for row in transport.json("GET", "/v1/names")["names"]}
