"""Fills memcached, and reads all of it back."""
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor


def talk(client: int, store: bool) -> None:
    with socket.socket(socket.AF_UNIX) as s, s.makefile("rb") as answers:
        while s.connect_ex("socket"):
            time.sleep(0.02)
        for key in range(client, 5000, 4):
            value = b"%08d" % key * 500
            s.sendall(b"set %d 0 0 4000\r\n%s\r\n" % (key, value) if store else b"get %d\r\n" % key)
            want = b"STORED\r\n" if store else b"VALUE %d 0 4000\r\n%s\r\nEND\r\n" % (key, value)
            assert answers.read(len(want)) == want


with ThreadPoolExecutor(4) as pool:
    list(pool.map(talk, range(4), [True] * 4))
    print("ready", flush=True)
    sys.stdin.read()
    list(pool.map(talk, range(4), [False] * 4))
