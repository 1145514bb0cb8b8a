"""Maps an allocation through the C library that `dmalloc run` preloads."""

from __future__ import annotations

import ctypes
import errno
import functools
import weakref
from typing import Any

from . import errors

_ERRORS = {
    errno.ENOENT: errors.NotAllocated,
    errno.EINVAL: errors.InvalidArgument,
    errno.ENOMEM: errors.OutOfMemory,
    errno.ENOTSUP: errors.Unsupported,
    errno.EACCES: errors.Forbidden,
    errno.ETIMEDOUT: errors.Timeout,
    getattr(errno, "EOWNERDEAD", -1): errors.Lost,
}


@functools.cache
def library() -> ctypes.CDLL:
    # Loading the library now would be too late: it replaces malloc and mmap, and must see every fork.
    try:
        c = ctypes.CDLL(None, use_errno=True)
        c.dm_open.restype = ctypes.c_void_p
    except (AttributeError, OSError, TypeError):
        raise errors.Unsupported(
            "cannot map cluster memory: this process was not started by `dmalloc run`; on a Linux machine with a node, "
            "use `dmalloc run -- python3 PROGRAM`, or call get_array, which works everywhere"
        ) from None
    c.dm_open.argtypes = [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_int]
    c.dm_close.argtypes = [ctypes.c_void_p]
    c.dm_put.argtypes = c.dm_sync.argtypes = [ctypes.c_void_p, ctypes.c_size_t]
    c.dm_error.restype = ctypes.c_char_p
    return c


def _failure(what: str) -> errors.Error:
    kind = _ERRORS.get(ctypes.get_errno(), errors.Unavailable)
    return kind(f"{what}: {library().dm_error().decode(errors='replace')}")


def attach(allocation: str, size: int) -> ctypes.Array[ctypes.c_ubyte]:
    """Return a buffer that stays mapped for as long as anything refers to it."""
    c = library()
    address = c.dm_open(allocation.encode(), size, 0)
    if not address:
        raise _failure("cannot map the array through the node that `dmalloc run` selected")
    # dm_put without dm_get fails only where pages are not fetched on demand. There, an access would be a SIGSEGV.
    if c.dm_put(address, 1):
        c.dm_close(address)
        raise errors.Unsupported(
            "cannot map the array: this process cannot use userfaultfd; run `dmalloc doctor`, or call get_array"
        )
    buffer = (ctypes.c_ubyte * size).from_address(address)
    finalizer: Any = weakref.finalize(buffer, c.dm_close, address)  # some type stubs reject the assignment
    finalizer.atexit = False  # other exit handlers may still use the memory
    return buffer


def sync(address: int, size: int) -> None:
    if library().dm_sync(address, size):
        raise _failure("cannot save the mapped array")
