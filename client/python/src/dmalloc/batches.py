"""Batches of memory operations. `Heap` has the methods."""

from __future__ import annotations

import base64
import functools
import operator
from collections.abc import Callable, Iterable
from typing import Any

from . import _wire, blocks
from ._batch import MAX_DATA, Batch, Element
from ._interrupts import suppress
from ._transport import Transport
from .blocks import Block
from .errors import AlreadyFree, Error, NotAllocated, OutOfMemory


def allocate(transport: Transport, sizes: Iterable[int]) -> list[Block]:
    asked = list(map(operator.index, sizes))

    def encode(size: int) -> Element:
        json = b'{"size":%d}' % _wire.uint64(size, "size")
        return Element(json if size <= MAX_DATA else b"", lambda: blocks.allocate(transport, size))

    def decode(index: int, result: Any) -> Block:
        return Block(transport, int(result["address"], 16), asked[index], result.get("handle"))

    @functools.cache  # so that a full heap does not cost a request, or a timeout, for each element
    def spanning_sizes() -> range:
        with suppress(Error):
            return blocks.spanning_sizes(transport)
        return range(0)

    def recover(index: int, error: Error) -> Block:
        if not isinstance(error, OutOfMemory):
            raise error
        if not blocks.refuses_key(error) or asked[index] not in spanning_sizes():
            raise blocks.full(error, asked[index])
        spanning_sizes.cache_clear()
        return blocks.allocate_spanning(transport, {"size": asked[index]})

    return Batch(transport, "malloc", decode, recover).run(asked, encode)


def free(transport: Transport, items: Iterable[Block]) -> None:
    asked, seen = list(map(_block, items)), set()

    def encode(block: Block) -> Element:
        if block._freed or block in seen:
            raise AlreadyFree(f"the block at {block.address:#x} has already been freed")
        seen.add(block)
        return Element(b'{"address":"%b"}' % block._at().encode(), block.free)

    def decode(index: int, result: Any) -> None:
        asked[index]._freed = True

    Batch(transport, "free", decode, _alone(lambda index: asked[index].free())).run(asked, encode)


def write(transport: Transport, writes: Iterable[tuple[Block, int, _wire.Buffer]]) -> None:
    def encode(item: tuple[Block, int, _wire.Buffer]) -> Element:
        block, offset, data = item
        view, json = _wire.byte_view(data), b""
        address = _block(block)._at(block._check(offset, len(view))).encode()
        if 0 < len(view) <= MAX_DATA:
            json = b'{"address":"%b","data":"%b"}' % (address, base64.b64encode(view))
        return Element(json, lambda: block.write(view, offset))

    asked = list(writes)
    Batch(transport, "write", recover=_alone(lambda index: encode(asked[index]).single())).run(asked, encode)


def read(transport: Transport, reads: Iterable[tuple[Block, int, int]]) -> list[bytes]:
    def encode(item: tuple[Block, int, int]) -> Element:
        block, offset, size = item
        address = _block(block)._at(block._check(offset, operator.index(size))).encode()
        json = b'{"address":"%b","size":%d}' % (address, size) if 0 < size <= MAX_DATA else b""
        return Element(json, lambda: block.read(offset, size), size)

    def decode(index: int, result: Any) -> bytes:
        return base64.b64decode(result["data"])

    asked = list(reads)
    return Batch(transport, "read", decode, _alone(lambda index: encode(asked[index]).single())).run(asked, encode)


def _alone(single: Callable[[int], Any]) -> Callable[[int, Error], Any]:
    """Return a `recover` for a block that overlaps a freed one in its batch. A node refuses the later of the two."""

    def recover(index: int, error: Error) -> Any:
        if not isinstance(error, NotAllocated):
            raise error
        return single(index)

    return recover


def _block(block: Block) -> Block:
    if not isinstance(block, Block):
        raise TypeError(f"expected a Block, not {type(block).__name__}; heap.block(...) finds one by name or address")
    return block
