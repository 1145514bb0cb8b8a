"""JSON in threads, in a forked child, and beside a subprocess."""
import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor


def part(n: int) -> list[dict[str, object]]:
    return [{"id": i, "text": f"{n} {i} " * 40} for i in range(500)]


def intact(n: int) -> bool:
    return json.loads(json.dumps(parts[n])) == part(n)


with ThreadPoolExecutor(4) as pool:
    parts = list(pool.map(part, range(60)))
    print("ready", flush=True)
    sys.stdin.read()
    checked = pool.map(intact, range(60))
    child = os.fork()
    if child == 0:
        good = all(map(intact, range(60)))
        parts.clear()
        os._exit(0 if good else 1)
    assert all(checked) and os.waitpid(child, 0)[1] == 0
assert subprocess.check_output(["echo", "hi"]) == b"hi\n" and all(map(intact, range(60)))
print("done")
