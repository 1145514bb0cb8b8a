"""NumPy arrays in cluster memory. The package imports this module, and so NumPy, only when arrays are used."""

from __future__ import annotations

import math
import operator
from collections.abc import Iterable, Iterator
from typing import Any

try:
    import numpy as np
    from numpy.typing import ArrayLike, DTypeLike, NDArray
except ImportError as cause:
    raise ImportError("dmalloc's arrays require NumPy, which cannot be imported; run `pip install numpy`") from cause

from . import _mapped, _npy, _selection, _slices, _transfer, _wire
from ._array_store import ArrayStore
from ._interrupts import Flag
from .errors import Conflict, Error, InvalidArgument, NotAllocated, OutOfBounds

_BATCH = 8 << 20  # bytes that iteration reads at once


class Array:
    """One version of a stored array. Indexing works as in NumPy, and reads only the rows that the first index selects.

    Results are read-only copies, whereas `read` returns a writable one. Once the array has been replaced or deleted,
    reads and assignments raise ArrayReplaced.
    """

    def __init__(self, store: ArrayStore, name: str) -> None:
        self.name = name
        self._store = store
        self._version = store.current(name)
        header = bytearray(min(max(self._version.offset, 0), _npy.MAX_HEADER + 1))
        self._read([(self._version.address, memoryview(header))])
        self.nbytes = self._version.nbytes
        self.dtype, self.shape = _npy.decode(bytes(header), self.nbytes)
        self.ndim = len(self.shape)
        self.size = math.prod(self.shape)
        self._start = self._version.address + self._version.offset
        self._row_bytes = math.prod(self.shape[1:]) * self.dtype.itemsize

    def __repr__(self) -> str:
        return f"<dmalloc.Array {self.name!r}, shape {self.shape}, dtype {self.dtype}>"

    def _read(self, ranges: Iterable[tuple[int, memoryview]]) -> None:
        try:
            self._version.read(self._store.transport, list(ranges))
        except (InvalidArgument, NotAllocated, OutOfBounds):  # the first is for a name that no longer exists
            self._store.check(self.name, self._version)
            raise
        self._store.check(self.name, self._version)

    def read(self, out: NDArray[Any] | None = None) -> NDArray[Any]:
        """Return the whole array, in `out` if that is given. After an error, the contents of `out` are undefined."""
        if out is None:
            out = np.empty(self.shape, self.dtype)
        elif (out.shape, out.dtype) != (self.shape, self.dtype) or not (out.flags.c_contiguous and out.flags.writeable):
            raise InvalidArgument(f"out must be a writable C-contiguous array with the shape and dtype of {self!r}")
        self._read([(self._start, _bytes_of(out))])
        return out

    def _rows(self, count: int, runs: Iterable[tuple[int, int]]) -> NDArray[Any]:
        """Read `count` rows, given as runs of a first row and a length."""
        out = np.empty((count, *self.shape[1:]), self.dtype)

        def ranges(view: memoryview) -> Iterator[tuple[int, memoryview]]:
            for first, length in runs:
                yield self._start + first * self._row_bytes, view[: length * self._row_bytes]
                view = view[length * self._row_bytes :]

        self._read(ranges(_bytes_of(out)))
        return out

    def _gather(self, rows: NDArray[Any]) -> NDArray[Any]:
        """Read distinct rows in ascending order. Rows less than a page apart are read as one range."""
        if not rows.size:
            return self._rows(0, [])
        breaks = np.flatnonzero((np.diff(rows) - 1) * self._row_bytes >= 4096) + 1
        begins, ends = np.append(0, breaks), np.append(breaks, len(rows))
        lengths = rows[ends - 1] - rows[begins] + 1
        fetched = self._rows(int(lengths.sum()), zip(rows[begins].tolist(), lengths.tolist()))
        if len(fetched) == len(rows):
            return fetched
        skipped = rows[begins] - (np.cumsum(lengths) - lengths)
        selected: NDArray[Any] = fetched[rows - np.repeat(skipped, ends - begins)]
        return selected

    def __getitem__(self, index: Any) -> Any:
        return _selection.read_only(self._select(index))

    def _select(self, index: Any) -> Any:
        first, *rest = (index or (...,)) if isinstance(index, tuple) else (index,)
        if not self.ndim or first is None or first is ...:
            return self.read()[index]
        if isinstance(first, slice):
            span = range(len(self))[first]
            direction = 1 if span.step > 0 else -1
            span = span[::direction]
            if span.step == 1:
                rows = self._rows(len(span), [(span.start, len(span))])
            else:
                rows = self._gather(np.arange(span.start, span.stop, span.step))
            return rows[(slice(None, None, direction), *rest)]
        wanted = np.asarray(first)
        if wanted.dtype == bool and wanted.shape == self.shape[:1]:
            wanted = np.flatnonzero(wanted)
        elif wanted.dtype.kind in "bU":  # a mask over several axes, or the fields of a record
            return self.read()[index]
        if wanted.size and (wanted.dtype.kind not in "iu" or wanted.min() < -len(self) or wanted.max() >= len(self)):
            raise OutOfBounds(f"invalid row index {first!r}: array {self.name!r} has {len(self)} rows")
        if not wanted.ndim:
            return self._rows(1, [(operator.index(first) % len(self), 1)])[(0, *rest)]
        distinct, positions = np.unique(wanted.astype(np.int64) % max(len(self), 1), return_inverse=True)
        return self._gather(distinct)[(positions.reshape(wanted.shape), *rest)]

    def __setitem__(self, index: Any, value: ArrayLike) -> None:
        """Write only the selected elements. The index has integers, slices, ... and None.

        The assignment is atomic if it has up to 16,000 contiguous runs and 4,000,000 bytes, counting 64 more for each
        run. Otherwise each element is, and a restore or a recovery stops it with TooOld.
        """
        self._store.transport.refuse_in_transaction("assigning to an array")
        assignment = _slices.Assignment(self.shape, self.dtype, index, value)
        data, parts = _bytes_of(assignment.values), assignment.parts()
        transport = self._store.transport
        if len(parts) > 1:
            transport = transport.fenced(concurrent=True)

        def send(part: range, cancel: Flag | None) -> None:
            self._version.update(transport, assignment.writes(part, data), cancel)

        try:
            _transfer.write_parts(send, parts, len(data), atomic=len(parts) == 1)
        except (Conflict, NotAllocated, OutOfBounds):
            self._store.check(self.name, self._version)
            raise
        self._store.check(self.name, self._version)

    def __eq__(self, other: object) -> Any:
        return self.read() == other  # by element, as in NumPy

    def __ne__(self, other: object) -> Any:
        return self.read() != other

    def __len__(self) -> int:
        if not self.ndim:
            raise TypeError(f"array {self.name!r} has no dimensions, and so no length; call read()")
        return self.shape[0]

    def __iter__(self) -> Iterator[Any]:
        step = max(_BATCH // max(self._row_bytes, 1), 1)
        for start in range(0, len(self), step):
            yield from np.asarray(self[start : start + step])  # as plain arrays, the rows also refuse `row += 1`

    def __array__(self, dtype: DTypeLike | None = None, copy: bool | None = None) -> NDArray[Any]:
        if copy is False:
            raise InvalidArgument("reading a stored array makes a copy; use map_array to avoid it")
        return np.asarray(self.read(), dtype)

    def _map(self) -> NDArray[Any]:
        try:
            buffer: _wire.Buffer = _mapped.attach(self._version.allocation, self._version.offset + self.nbytes)
        except Error:
            self._store.check(self.name, self._version)
            raise
        self._store.check(self.name, self._version)
        return np.ndarray(self.shape, self.dtype, buffer, self._version.offset)


def _bytes_of(array: NDArray[Any]) -> memoryview:
    # The buffer protocol does not support all dtypes, such as datetime64.
    return np.asarray(array).reshape(-1).view(np.uint8).data if array.nbytes else memoryview(b"")


def put(store: ArrayStore, name: str, value: ArrayLike) -> None:
    if isinstance(value, np.ma.MaskedArray):
        raise InvalidArgument("cannot store a masked array without losing its mask; store its data and mask separately")
    array = np.asarray(value, order="C")
    store.put(name, _npy.encode(array.dtype, array.shape), _bytes_of(array))


def sync(array: NDArray[Any]) -> None:
    if array.nbytes:
        extents = [(length - 1) * stride for length, stride in zip(array.shape, array.strides)]
        lowest = array.ctypes.data + sum(extent for extent in extents if extent < 0)
        _mapped.sync(lowest, sum(abs(extent) for extent in extents) + array.itemsize)
