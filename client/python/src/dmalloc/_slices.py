"""Turns an assignment to a slice of an array in C order into writes of exactly the bytes that it covers."""

from __future__ import annotations

import operator
from collections.abc import Iterator
from typing import Any

import numpy as np

from ._interrupts import suppress
from .errors import InvalidArgument, OutOfBounds

# An assignment within these limits is one transaction. They leave room below its 4 MiB and 16,384 items for the check
# of the version, and for runs that become several writes.
ATOMIC_BYTES = 4_000_000
ATOMIC_RUNS = 16_000
_RUN_OVERHEAD = 64  # the most that a transaction counts for a write, besides its data

# A larger one is sent in concurrent parts of this size.
# No single write exceeds it either, because a transaction limits each to 1 MiB.
PART_BYTES = 512 << 10
PART_RUNS = 4000


class Assignment:
    """The effect of `array[index] = value`: `values`, in the order of their addresses, and the runs that they fill."""

    def __init__(self, shape: tuple[int, ...], dtype: np.dtype[Any], index: Any, value: Any) -> None:
        spans, local_index = _select(shape, index)
        # The local index has the same form as the caller's, so NumPy applies its own rules to the value.
        self.values = np.zeros([len(span) for span in spans], dtype)
        self.values[local_index] = value

        self._run = stride = dtype.itemsize  # the size of each contiguous run
        self._first = 0
        self._steps: list[tuple[int, int]] = []  # the count and distance of the runs, from the innermost axis
        for span, length in zip(spans[::-1], shape[::-1]):
            self._first += span.start * stride
            if len(span) > 1 and not self._steps and span.step * stride == self._run:
                self._run *= len(span)
            elif len(span) > 1:
                self._steps.append((len(span), span.step * stride))
            stride *= length

    def parts(self) -> list[range]:
        """Divide the bytes of `values` into parts that one transaction can write, between elements if possible."""
        size, total = min(PART_BYTES, PART_RUNS * self._run), self.values.nbytes
        if not total:
            return []
        runs = total // self._run
        if runs <= ATOMIC_RUNS and total + runs * _RUN_OVERHEAD <= ATOMIC_BYTES:
            return [range(total)]
        if size >= self.values.itemsize:
            size -= size % self.values.itemsize
        return [range(start, min(start + size, total)) for start in range(0, total, size)]

    def writes(self, part: range, data: memoryview) -> Iterator[tuple[int, memoryview]]:
        """Yield the offset in the array and the bytes of each write of a part. `data` has the bytes of `values`."""
        position = part.start
        while position < part.stop:
            number, skipped = divmod(position, self._run)
            offset = self._first + skipped
            for count, distance in self._steps:
                number, place = divmod(number, count)
                offset += place * distance
            end = min(position - skipped + self._run, position + PART_BYTES, part.stop)
            yield offset, data[position:end]
            position = end


def _select(shape: tuple[int, ...], index: Any) -> tuple[list[range], tuple[Any, ...]]:
    """Return the ascending positions that an index selects on each axis, and the index for an array of only those."""
    items = [_basic(item) for item in (index if isinstance(index, tuple) else (index,))]
    unnamed = len(shape) - sum(item is not None and item is not ... for item in items)
    if unnamed < 0 or items.count(...) > 1:
        raise OutOfBounds(f"invalid index {index!r} for the shape {shape}: it has too many indexes or ellipses")
    spans: list[range] = []
    local: list[Any] = []
    for item in items:
        axis = len(spans)
        if isinstance(item, slice):
            span = range(shape[axis])[item]
            direction = 1 if span.step > 0 else -1
            spans.append(span[::direction])
            item = slice(None, None, direction)
        elif isinstance(item, int):
            if not -shape[axis] <= item < shape[axis]:
                raise OutOfBounds(f"index {item} is out of bounds for axis {axis} of the shape {shape}")
            spans.append(range(shape[axis])[item:][:1])
            item = 0
        elif item is ...:
            spans += map(range, shape[axis : axis + unnamed])
        local.append(item)
    return spans + [range(length) for length in shape[len(spans) :]], tuple(local)


def _basic(item: Any) -> Any:
    if item is None or item is ... or isinstance(item, slice):
        return item
    if not isinstance(item, (bool, np.bool_)):
        with suppress(TypeError):
            return int(operator.index(item))
    raise InvalidArgument(
        f"cannot assign with an index of type {type(item).__name__}: lists, masks and field names work only for "
        "reading; nothing was changed; use integers, slices, ... and None, or replace the array with put_array"
    )
