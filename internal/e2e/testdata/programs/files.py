"""Evaluates each line with the system calls for shared memory, and prints its value or the name of its errno."""
import errno
import os
import subprocess
import sys
from mmap import mmap
from os import O_CREAT, O_EXCL, O_RDWR, O_TRUNC, fchmod, fstat, ftruncate, pread, pwrite

from _posixshmem import shm_open, shm_unlink

__all__ = ["O_TRUNC", "fchmod", "pread"]  # only the evaluated lines use these


def create(name: str) -> int:
    return shm_open(name, O_RDWR | O_CREAT | O_EXCL, 0o600)


def race(n: int) -> int:
    """Tries to create n names, and returns how many of them this process created."""
    won = 0
    for i in range(n):
        try:
            os.close(create(f"/race{i}"))
            won += 1
        except FileExistsError:
            pass
    return won


def churn(name: str, n: int) -> int:
    """Creates, resizes and removes an object n times, and checks its contents on the way."""
    for i in range(n):
        fd = create(name)
        pwrite(fd, b"ab", 4095)
        with mmap(fd, 4097) as m:
            ftruncate(fd, 4096)
            ftruncate(fd, 20000 + i)
            assert m[4095:] == b"a\0" and fstat(fd).st_size == 20000 + i
        shm_unlink(name)
        os.close(fd)
    return n


def size_in_child(name: str, *prefix: str, **options: object) -> str:
    """Starts Python after the words of prefix, and returns the size that it sees."""
    script = f"import os, _posixshmem; print(os.fstat(_posixshmem.shm_open({name!r}, 0)).st_size)"
    return subprocess.run([*prefix, sys.executable, "-S", "-c", script], stdout=subprocess.PIPE, text=True, **options).stdout.strip()


for line in sys.stdin:
    try:
        print(eval(line), flush=True)
    except OSError as e:
        print(errno.errorcode[e.errno], flush=True)
