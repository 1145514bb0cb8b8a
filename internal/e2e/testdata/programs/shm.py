"""Answers each line of Python with its value, or with the name of its exception."""
import multiprocessing
import sys
from multiprocessing.shared_memory import SharedMemory


def store(s: SharedMemory, at: int, value: int) -> None:
    s.buf[at] = value


def store_in_child(s: SharedMemory, at: int, value: int) -> int | None:
    child = multiprocessing.get_context("fork").Process(target=store, args=(s, at, value))
    child.start()
    child.join()
    return child.exitcode


for line in sys.stdin:
    try:
        print(eval(line), flush=True)
    except OSError as e:
        print(type(e).__name__, flush=True)
