"""Times puts from Python, one at a time, and prints their median in microseconds.

Arguments: the system (dmalloc or etcd), the number of keys, the size of a value, the seconds of the warm-up and of the
measurement, and the servers' addresses. The servers take turns.
"""

import base64
import http.client
import itertools
import json
import random
import statistics
import sys
import time
from collections.abc import Callable

Put = Callable[[str, str], object]


def connect_dmalloc(address: str) -> Put:
    import dmalloc

    put: Put = dmalloc.connect(address).table("measured-http").put
    return put


def connect_etcd(address: str) -> Put:
    """Use only the standard library, whose HTTP client does less for each request than the libraries for etcd."""
    connection = http.client.HTTPConnection(address, timeout=20)

    def put(key: str, value: str) -> int:
        fields = {"key": base64.b64encode(key.encode()).decode(), "value": base64.b64encode(value.encode()).decode()}
        connection.request("POST", "/v3/kv/put", json.dumps(fields).encode(), {"Content-Type": "application/json"})
        return int(json.load(connection.getresponse())["header"]["revision"])

    return put


def main(system: str, keys: str, size: str, warmup: str, length: str, *addresses: str) -> None:
    connect = {"dmalloc": connect_dmalloc, "etcd": connect_etcd}[system]
    servers = itertools.cycle([connect(address) for address in addresses])
    value = "v" * int(size)

    def measure(seconds: float) -> float:
        times: list[float] = []
        end = time.perf_counter() + seconds
        while time.perf_counter() < end or len(times) < len(addresses):
            put, key = next(servers), f"key-{random.randrange(int(keys)):06d}"
            began = time.perf_counter()
            put(key, value)
            times.append(time.perf_counter() - began)
        return statistics.median(times)

    measure(float(warmup))
    print(measure(float(length)) * 1e6)


main(*sys.argv[1:])
