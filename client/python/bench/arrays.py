"""Times writing and reading one large array with this client, the Go client, and Redis through redis-py.

It starts three nodes and a Redis server on loopback. The clients take turns in an order that rotates, and each ratio
compares times of the same round. The first round warms up and is not counted. All data that is read is verified.
"""

import argparse
import contextlib
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import numpy as np
import redis

sys.path[:0] = [str(Path(__file__).resolve().parents[1] / directory) for directory in ("src", "tests")]
import harness  # noqa: E402


def measure(array, write, read, delete):
    begin = time.perf_counter()
    write("m", array)
    written = time.perf_counter()
    got = read("m")
    end = time.perf_counter()
    if not np.array_equal(got, array):
        sys.exit("the data that was read differs from what was written")
    delete("m")
    return written - begin, end - written


@contextlib.contextmanager
def go_client(directory, cluster, array):
    program = harness.go_build("./client/python/bench/testdata/goclient", Path(directory, "goclient"))
    command = [program, "-connect", cluster.nodes[0]["address"], "-size", str(array.nbytes)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def turn():
            print(file=process.stdin, flush=True)
            return map(float, process.stdout.readline().split())

        yield turn


@contextlib.contextmanager
def redis_client(directory, array):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", "", "--dir", directory]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            if not any("Ready to accept connections" in line for line in process.stdout):
                sys.exit(f"redis-server did not start on port {port}; run the benchmark again")
            client = redis.Redis("127.0.0.1", port)
            parser = "with" if redis.utils.HIREDIS_AVAILABLE else "without"
            print(f"Redis {client.info()['redis_version']}, redis-py {redis.__version__} {parser} hiredis")
            yield lambda: measure(
                array,
                lambda name, array: client.set(name, array.data.cast("B")),
                lambda name: np.frombuffer(client.get(name), array.dtype).reshape(array.shape),
                client.delete,
            )
        finally:
            process.terminate()


def report(times):
    print("\n| client | write | read | write and read |\n| --- | --- | --- | --- |")
    for name, rounds in times.items():
        print(f"| {name} |", *(f"{statistics.median(column):.2f} s |" for column in zip(*rounds)))
    for other in ("Go", "Redis"):
        ratios = np.divide(times["Python"], times[other]).T
        print(f"| Python / {other} |", *(f"{np.median(r):.2f} ({r.min():.2f}–{r.max():.2f}) |" for r in ratios))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, default=256, help="the size of the array (default 256)")
    parser.add_argument("--rounds", type=int, default=9, help="the number of counted rounds (default 9)")
    parser.add_argument("--pause", type=float, default=2, help="seconds for background work between turns (default 2)")
    options = parser.parse_args()
    if options.rounds < 1 or not 1 <= options.mib <= 512:
        parser.error("--rounds must be at least 1, and --mib from 1 to 512, which is the limit of Redis")
    array = np.random.default_rng(1).random((options.mib * 128, 1024))
    print(f"{options.mib} MiB, {options.rounds} rounds, {os.cpu_count()} cores, Python {sys.version.split()[0]}")
    with (
        tempfile.TemporaryDirectory() as directory,
        harness.Cluster(harness.find_binary(directory), "--memory", "4GiB") as cluster,
        cluster.connect(token="", certs="") as heap,
        go_client(directory, cluster, array) as go_turn,
        redis_client(directory, array) as redis_turn,
    ):
        turns = [
            ("Python", lambda: measure(array, heap.put_array, heap.read_array, heap.delete_array)),
            ("Go", go_turn),
            ("Redis", redis_turn),
        ]
        times = {name: [] for name, _ in turns}
        for number in range(options.rounds + 1):
            for name, turn in turns:
                time.sleep(options.pause)
                write, read = turn()
                print(f"round {number}: {name} wrote in {write:.2f} s and read in {read:.2f} s", flush=True)
                if number:
                    times[name].append((write, read, write + read))
            turns.append(turns.pop(0))
    report(times)


if __name__ == "__main__":
    main()
