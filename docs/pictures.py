#!/usr/bin/env python3
"""Makes the manual's pictures of the heap and of the dashboard, from the running program.

Usage: docs/pictures.py [SCENE...]

Each scene starts a cluster of its own, types commands into its shell, and overwrites its pictures in this directory. Without
arguments, all scenes run. The script needs Graphviz, Chromium, and the program: bin/dmalloc, which ./run.sh builds, or $DMALLOC.
"""

import base64
import contextlib
import json
import os
import re
import select
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

DOCS = Path(__file__).resolve().parent
PROGRAM = os.environ.get("DMALLOC", str(DOCS.parent / "bin" / "dmalloc"))
PATIENCE = 90  # seconds, for anything that is awaited


def until(what: str, condition: Callable[[], Any]) -> Any:
    """Returns the first true result of condition."""
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {what}")
        time.sleep(0.05)
    return result


class Cluster:
    """A cluster and its shell."""

    def __init__(self, shell: subprocess.Popen[str], directory: str) -> None:
        self.shell = shell
        self.directory = Path(directory)

    def run(self, *commands: str) -> dict[str, Any]:
        """Types commands, each of which must succeed, and returns the last result."""
        for command in commands:
            print(command, file=self.shell.stdin, flush=True)
            line = self.shell.stdout.readline()
            if not line or not (result := json.loads(line))["ok"]:
                sys.exit(f"`{command}` failed: {line or 'the shell has exited'}")
        return result

    def page(self, node: int) -> str:
        return f"http://{self.run('nodes')['nodes'][node]['http']}/"

    def draw(self, name: str, showing: str = "healthy") -> None:
        """Saves the allocations graph, once it is current and contains a text."""

        def graph() -> str | bool:
            self.run("graph heap.dot")
            text = (self.directory / "heap.dot").read_text()
            return showing in text and "out of date" not in text and "not loaded" not in text and text

        dot = until(f"a graph that says {showing!r}", graph)
        svg = subprocess.run(["dot", "-Tsvg"], input=dot, stdout=subprocess.PIPE, text=True, check=True).stdout
        save(name, crop(svg).encode())


@contextlib.contextmanager
def cluster(*flags: str) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as directory:
        command = [PROGRAM, "up", "--quiet", "--yes", "-o", "json", *flags]
        pipe = subprocess.PIPE
        # Leaving the block closes the shell's input, which stops the cluster.
        with subprocess.Popen(command, cwd=directory, stdin=pipe, stdout=pipe, text=True) as shell:
            yield Cluster(shell, directory)


def crop(svg: str) -> str:
    """Cuts off the blank space that a graph reserves for a growing heap."""
    margin = 4
    # The graph's y coordinates are negative, and end with 0 at the bottom. The first polygon is the white sheet.
    polygons = re.findall(r'<polygon [^>]*points="([^"]*)"', svg)[1:]
    lowest = max(float(point.split(",")[1]) for points in polygons for point in points.split())
    height = int(re.search(r'<svg [^>]*height="(\d+)pt"', svg)[1]) + round(lowest) + margin
    svg = re.sub(r'(<svg [^>]*height=")\d+', rf"\g<1>{height}", svg, count=1)
    return re.sub(r'(viewBox="\S+ \S+ \S+ )[\d.]+', rf"\g<1>{height}", svg, count=1)


def save(name: str, content: bytes) -> None:
    (DOCS / name).write_bytes(content)
    print(f"wrote docs/{name}")


class Browser:
    """A tab of headless Chromium, which takes DevTools commands on a pipe. Each message is JSON, and ends with a zero byte."""

    def __init__(self, commands: int, replies: int) -> None:
        self.commands = commands
        self.replies = replies
        self.received = b""
        self.last_id = 0
        self.session = {}
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)

    def call(self, method: str, **params: Any) -> dict[str, Any]:
        self.last_id += 1
        request = {"id": self.last_id, "method": method, "params": params, **self.session}
        os.write(self.commands, json.dumps(request).encode() + b"\0")
        while (reply := self.receive()).get("id") != self.last_id:
            pass  # an event
        if "error" in reply:
            sys.exit(f"Chromium refused {method}: {reply['error']}")
        return reply["result"]

    def receive(self) -> dict[str, Any]:
        while b"\0" not in self.received:
            ready, _, _ = select.select([self.replies], [], [], PATIENCE)
            more = os.read(self.replies, 1 << 20) if ready else b""
            if not more:
                sys.exit("Chromium does not answer")
            self.received += more
        message, _, self.received = self.received.partition(b"\0")
        return json.loads(message)

    def evaluate(self, expression: str) -> Any:
        reply = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        return reply["result"].get("value")

    def until(self, what: str, expression: str) -> None:
        until(what, lambda: self.evaluate(f"(async () => Boolean({expression}))()"))

    def until_text(self, selector: str, text: str) -> None:
        self.until(f"{text!r} on the page", f"document.querySelector({selector!r}).innerText.includes({text!r})")

    def open(self, url: str, width: int, height: int) -> None:
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "light"}])
        self.call("Page.navigate", url=url)
        self.until("the dashboard", "document.querySelector('#link-state[data-live]')")

    def shoot(self, name: str, selector: str) -> None:
        box = self.evaluate(f"document.querySelector({selector!r}).getBoundingClientRect().toJSON()")
        clip = {"scale": 1, **{key: box[key] for key in ("x", "y", "width", "height")}}
        save(name, base64.b64decode(self.call("Page.captureScreenshot", clip=clip)["data"]))


@contextlib.contextmanager
def browser() -> Iterator[Browser]:
    program = shutil.which("chromium") or shutil.which("google-chrome") or sys.exit("the screenshots need Chromium; install it")
    its_input, commands = os.pipe()
    replies, its_output = os.pipe()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        flags = ["--headless", "--remote-debugging-pipe", "--hide-scrollbars", f"--user-data-dir={profile}"]
        flags += ["--disable-background-networking", "--disable-component-update", "--no-first-run"]
        if os.getuid() == 0:
            flags.append("--no-sandbox")  # Chromium's sandbox does not run as root
        # Chromium expects the pipes as descriptors 3 and 4.
        command = ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1', "sh", program, *flags]
        with subprocess.Popen(command, stdin=its_input, stdout=its_output) as process:
            os.close(its_input)
            os.close(its_output)
            try:
                yield Browser(commands, replies)
            finally:
                process.terminate()
                os.close(commands)
                os.close(replies)


def readme() -> None:
    """The session of the README."""
    with cluster("-n", "5") as c:
        c.run("m 100", "w _ 11 hello world", "kill 0")
        if any(company["id"] == 1 and company.get("leader") != 1 for company in c.run("companies")["companies"]):
            c.run("lead 1 1")  # the README says who won the election
        c.draw("allocations.svg", showing="company 1: degraded  nodes 0 (dead), 1★")


def allocator() -> None:
    """The examples of allocator.md."""
    with cluster("-n", "3", "--companies", "1") as c:
        c.run("m 128 as a", "m 32 as b", "m 64 as c", "m 32 as d", "f a", "f c")
        c.draw("best-fit-before.svg")
        c.run("m 48 as e")
        c.draw("best-fit-after.svg")
        c.run("m 144 as g", "f e")
        c.draw("coalescing-before.svg")
        c.run("f b")
        c.draw("coalescing-after.svg")


def fill(c: Cluster) -> None:
    """Gives a cluster of five companies of 1 MiB each some holes, an allocation that spans three of them, and a table."""
    c.run("m 2MiB as video", "w video 14 frame 1 of 900")
    blocks = {"index": "96k", "cache": "160k", "log": "48k", "draft": "64k", "photo": "200k", "queue": "120k"}
    blocks |= {"config": "100", "users": "72k", "scratch": "40k", "notes": "24k"}
    for name, size in blocks.items():
        c.run(f"m {size} as {name}")
    c.run("w config 10 replicas=3", "w notes 8 buy milk", "w log 7 started", "w users 10 alice, bob")
    c.run('kv table accounts text {"balance": "int"}', 'kv put accounts alice {"balance": 100}')
    c.run("f draft", "f cache", "f scratch")


def heap() -> None:
    """A fuller heap, with a dead node."""
    with cluster("-n", "5", "--memory", "3MiB") as c:
        fill(c)
        c.run("kill 4")
        c.draw("heap.svg", showing="company 5: degraded")


def page() -> None:
    """The dashboard of that heap, with a dead node and a slow link."""
    with cluster("-n", "5", "--memory", "3MiB") as c, browser() as b:
        fill(c)
        b.open(c.page(1), 1366, 1080)
        b.evaluate("document.querySelector('#power').click()")
        c.run("slow 3 4 20ms", "kill 0")
        b.until_text("#health", "degraded")
        b.until_text("body", "company 1: node")
        b.until_text("#data", "accounts")
        b.until("every bar", "document.querySelectorAll('.strip:has(.segment)').length === 5")
        b.until("the end of the elections' animations", "document.getAnimations().length === 0")
        b.shoot("page.png", "body")


def raft() -> None:
    """The Raft panel while the votes of an election are on their way."""
    with cluster("--learn", "-n", "5") as c, browser() as b:
        b.open(c.page(1), 1200, 1000)
        b.until("a leader", "document.querySelector('.message.heartbeat')")
        c.run("m 100", "w _ 5 hello")
        b.until_text("#raft-notes", "n0 commits entry")
        c.run("partition 0|1,2,3,4")
        b.until_text("#raft-notes", "becomes the leader")

        # A message is visible for less than a second, so the picture is taken from the replay, shortly after the first vote. A
        # busy machine may stop the replay too late, and then tries again.
        b.evaluate("""{
            const notes = [...document.querySelectorAll("#raft-notes li")];
            const candidate = notes.findIndex((x) => x.innerText.includes("becomes a candidate"));
            window.firstVote = notes.slice(0, candidate).findLast((x) => x.innerText.includes("votes for")).firstChild;
        }""")
        b.until("votes on their way", """await (async () => {
            const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
            const toggle = () => document.querySelector("#raft-play").click();
            firstVote.click();
            await sleep(500);
            toggle();
            await sleep(250);
            toggle();
            await sleep(500);
            return document.querySelector("#raft-logs").innerText.includes("candidate");
        })()""")
        b.shoot("raft.png", "#raft")


SCENES = {scene.__name__: scene for scene in (readme, allocator, heap, page, raft)}


def main(names: list[str]) -> None:
    if not set(names) <= SCENES.keys():
        sys.exit(f"{__doc__}\nThe scenes are: {', '.join(SCENES)}")
    if not shutil.which(PROGRAM):
        sys.exit(f"there is no program at {PROGRAM}; build it with ./run.sh, or set DMALLOC")
    if not shutil.which("dot"):
        sys.exit("the graphs need Graphviz; install it")
    for name in names or SCENES:
        SCENES[name]()


if __name__ == "__main__":
    main(sys.argv[1:])
