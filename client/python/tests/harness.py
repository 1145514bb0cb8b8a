"""Starts real clusters on free loopback ports. The tests and the benchmark share it."""

import json
import os
import subprocess
import time
import uuid
from pathlib import Path

import dmalloc

PACKAGE = Path(__file__).resolve().parents[1]
ROOT = PACKAGE.parents[1]
PATIENCE = 120  # seconds; only a failing test waits this long


def go_build(package, output):
    subprocess.run(["go", "build", "-trimpath", "-o", output, package], cwd=ROOT, check=True)
    return str(output)


def find_binary(directory):
    return os.environ.get("DMALLOC_TEST_BINARY") or go_build("./cmd/dmalloc", Path(directory, "dmalloc"))


def unique():
    return "t" + uuid.uuid4().hex[:12]


def eventually(condition):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(0.02)
    return result


def events_until(watch, condition):
    """Return the events up to the first that meets the condition, without those about reachability."""
    events = []
    while not events or not condition(events[-1]):
        event = watch.poll(PATIENCE)
        assert event is not None, f"no further event after {events}"
        if event.kind != "state":
            events.append(event)
    return events


def run(*command, env=None, **options):
    """Run a program that can import the package from the checkout, and return its output."""
    env = {**os.environ, "PYTHONPATH": str(PACKAGE / "src"), **(env or {})}
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=5 * PATIENCE, **options)
    assert done.returncode == 0, f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


class Cluster:
    """A launcher and its shell. The cluster ends with its standard input, so it cannot outlive this process."""

    def __init__(self, binary, *flags, nodes=3):
        command = [binary, "up", "-q", "-y", "-o", "json", "-n", str(nodes), "--timeout", f"{PATIENCE}s", *flags]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def do(self, line):
        """Run a shell command, such as `kill 0`, and return its JSON result."""
        print(line, file=self.process.stdin, flush=True)
        result = json.loads(self.process.stdout.readline() or '{"ok": false, "error": "the launcher has exited"}')
        assert result["ok"], result
        return result

    def connect(self, **options):
        return dmalloc.connect(self.addresses, **{"timeout": PATIENCE, **options})

    def __enter__(self):
        self.nodes = self.do("nodes")["nodes"]
        self.addresses = [node["http"] for node in self.nodes]
        return self

    def __exit__(self, *exception):
        try:
            self.process.communicate(timeout=PATIENCE)
        finally:
            self.process.kill()
