"""Evaluates each line with locks in shared memory, and prints its value or the name of its errno."""
import ctypes
import errno
import os
import sys
from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, LOCK_UN, flock
from mmap import mmap

from _posixshmem import shm_open

__all__ = ["LOCK_NB", "LOCK_SH"]  # only the evaluated lines use these

libc = ctypes.CDLL(None, use_errno=True)
libc.sem_open.restype = ctypes.c_void_p

fd = shm_open(sys.argv[1], os.O_RDWR | os.O_CREAT, 0o600)
os.posix_fallocate(fd, 0, 8192)
memory = mmap(fd, 8192)
mutex = ctypes.byref(ctypes.c_char.from_buffer(memory))
condition = ctypes.byref(ctypes.c_char.from_buffer(memory, 48))


def init(robust: bool) -> str:
    attributes = ctypes.create_string_buffer(8)
    libc.pthread_mutexattr_setpshared(attributes, 1)
    libc.pthread_mutexattr_setrobust(attributes, robust)
    return call("init", attributes)


def call(name: str, *arguments: object) -> str:
    """Calls a function of the mutex, and returns the name of its result."""
    return errno.errorcode.get(getattr(libc, "pthread_mutex_" + name)(mutex, *arguments), "ok")


def wait_for_signal() -> str:
    return errno.errorcode.get(libc.pthread_cond_wait(condition, mutex), "ok")


def store(offset: int, byte: int) -> None:
    memory[offset] = byte


def count_with_flock(n: int) -> None:
    for _ in range(n):
        flock(fd, LOCK_EX)
        value = memory[4096]
        os.sched_yield()
        memory[4096] = value + 1
        flock(fd, LOCK_UN)


def sem_open(name: str, flags: int = 0, value: int = 0) -> ctypes.c_void_p:
    address = libc.sem_open(name.encode(), flags, 0o600, value)
    if address is None:
        raise OSError(ctypes.get_errno(), name)
    return ctypes.c_void_p(address)


for line in sys.stdin:
    try:
        print(eval(line), flush=True)
    except OSError as e:
        print(errno.errorcode[e.errno], flush=True)
print("done")
