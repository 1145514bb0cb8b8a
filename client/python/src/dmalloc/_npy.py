"""The header of NumPy's .npy format, version 2.0, padded so that the elements begin at a page boundary."""

from __future__ import annotations

import ast
import math
from typing import Any

import numpy as np
import numpy.lib.format

from ._interrupts import pass_interrupt
from .errors import Corrupt, InvalidArgument

MAX_HEADER = 256 << 10
_MAGIC = b"\x93NUMPY\x02\x00"
_PREFIX = len(_MAGIC) + 4
_PAGE = 4096
_format: Any = numpy.lib.format  # only some releases of NumPy have types for it


def encode(dtype: np.dtype[Any], shape: tuple[int, ...]) -> bytes:
    unsupported = InvalidArgument(
        f"cannot store an array of dtype {dtype}: that would require pickle; "
        "convert it to numbers, fixed-width strings or a record of those"
    )
    if dtype.hasobject:
        raise unsupported
    try:
        description = dtype.str if dtype.names is None else dtype.descr
    except ValueError:  # overlapping or reordered fields
        raise unsupported from None
    text = ascii({"descr": description, "fortran_order": False, "shape": shape}).encode()
    length = math.ceil((_PREFIX + len(text) + 1) / _PAGE) * _PAGE - _PREFIX
    header = _MAGIC + length.to_bytes(4, "little") + text.ljust(length - 1) + b"\n"
    if len(header) > MAX_HEADER:
        raise InvalidArgument(f"the dtype takes {len(header)} bytes, but the limit is {MAX_HEADER}; use fewer fields")
    try:
        if decode(header, math.prod(shape) * dtype.itemsize)[0] == dtype:
            return header
    except Corrupt:
        pass
    raise unsupported


def decode(header: bytes, nbytes: int) -> tuple[np.dtype[Any], tuple[int, ...]]:
    """Return the dtype and shape of `nbytes` of elements. Any client can write a header, so nothing is trusted."""
    try:
        if len(header) > MAX_HEADER or header[:_PREFIX] != _MAGIC + (len(header) - _PREFIX).to_bytes(4, "little"):
            raise ValueError("it is not in .npy format 2.0")
        fields = ast.literal_eval(header[_PREFIX:].decode("ascii"))
        dtype, shape = _format.descr_to_dtype(fields["descr"]), fields["shape"]
        if dtype.hasobject or dtype.shape or fields["fortran_order"] is not False:
            raise ValueError("its dtype or order is not supported")
        if not isinstance(shape, tuple) or not all(type(n) is int and n >= 0 for n in shape):
            raise ValueError("its shape is invalid")
        if math.prod(shape) * dtype.itemsize != nbytes:
            raise ValueError(f"it does not describe {nbytes} bytes")
    except (ValueError, TypeError, LookupError, SyntaxError, OverflowError, RecursionError, MemoryError) as error:
        pass_interrupt(error)
        raise Corrupt(f"the array's header is damaged: {error}; store the array again") from error
    return dtype, shape
