#!/usr/bin/env python3
"""Checks that real xdot windows show a fault while a client keeps writing.

Usage: .ci/xdot_window.py PATH/TO/dmalloc

It needs Xvfb, and uses the xdot on the PATH. There is a window for each way to keep a graph up to date, each on a virtual screen
of its own. The check looks only at their pixels.
"""
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from typing import IO, Any

# A fault shows within about four seconds. The limit allows for a busy machine; a frozen window never shows it.
LIMIT_SECONDS = 8
PATIENCE_SECONDS = 90  # for everything else

# The color of an unavailable company (inkRed in package dotgen), in the byte order of Xvfb.
RED = bytes.fromhex("1e26b3")
MIN_RED_PIXELS = 1000

dmalloc = os.path.abspath(sys.argv[1])
cleanup = contextlib.ExitStack()


def start(*command: str, **options: Any) -> subprocess.Popen[str]:
    """Starts a process that ends with the check."""
    process = subprocess.Popen(command, text=True, **options)
    cleanup.callback(process.wait, PATIENCE_SECONDS)
    cleanup.callback(process.terminate)
    return process


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"FAIL: waited {PATIENCE_SECONDS} s until {what}")
        time.sleep(0.1)


def show_traceback(log: IO[str]) -> None:
    """Prints the last Python exception in a log, if it has one."""
    log.seek(0)
    _, heading, rest = log.read().rpartition("Traceback")
    if heading:
        print(heading + rest[:4000], file=sys.stderr)


class Shell:
    """A dmalloc shell that reads commands from a pipe."""

    def __init__(self, *arguments: str, env: dict[str, str] | None = None) -> None:
        self.process = start(dmalloc, *arguments, "--data", "heap", "--timeout", "30s", "-o", "json",
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env)

    def run(self, command: str) -> None:
        print(command, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        if not answer or not json.loads(answer)["ok"]:
            sys.exit(f"FAIL: `{command}` answered {answer!r}")


class Screen:
    """A virtual screen whose pixels are in a file."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.directory = tempfile.mkdtemp(dir=".")
        server = start("Xvfb", "-displayfd", "1", "-nolisten", "tcp", "-screen", "0", "1200x800x24", "-fbdir", self.directory,
                       stdout=subprocess.PIPE)
        display = server.stdout.readline().strip()
        if not display:
            sys.exit("FAIL: Xvfb did not start")
        self.env = dict(os.environ, DISPLAY=":" + display, GDK_BACKEND="x11", NO_AT_BRIDGE="1")

    def pixels(self) -> bytes:
        with open(self.directory + "/Xvfb_screen0", "rb") as file:
            return file.read()

    def has_window(self) -> bool:
        return self.pixels().count(b"\xff\xff\xff") > 100_000

    def red_pixels(self) -> int:
        return self.pixels().count(RED)

    def view(self, file: str) -> None:
        # Where GTK cannot load its icons, as in a chroot, it prints thousands of warnings. Python's errors are worth showing.
        log = cleanup.enter_context(tempfile.TemporaryFile("w+"))
        cleanup.callback(show_traceback, log)
        start("xdot", file, "--geometry", "1200x800", env=self.env, stderr=log)


def check() -> None:
    opened, followed, from_start = screens = [Screen(name) for name in ("graph", "graph --follow", "up --graph")]
    launcher = Shell("up", "-n", "5", "--replace-after", "never", "--graph", "heap.dot")
    launcher.run("m 8 as counter")
    launcher.run("graph followed.dot --follow")
    Shell("shell", env=opened.env).run("graph")
    followed.view("followed.dot")
    from_start.view("heap.dot")
    for screen in screens:
        wait_until(f"the window of `{screen.name}` opens", screen.has_window)

    # The counter is in company 1, on nodes 0 to 2. Its bytes are in the graph, which therefore changes before and after the fault.
    writer = start(dmalloc, "shell", "--data", "heap", "-c", "watch 100ms --times 5000 add counter 1",
                   stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    time.sleep(5)
    before = {screen: screen.red_pixels() for screen in screens}
    launcher.run("kill 3 4 --yes")

    killed = time.monotonic()
    waiting = list(screens)
    while waiting and time.monotonic() - killed < LIMIT_SECONDS:
        time.sleep(0.1)
        for screen in [s for s in waiting if s.red_pixels() > before[s] + MIN_RED_PIXELS]:
            print(f"`{screen.name}` showed the fault after {time.monotonic() - killed:.1f} s")
            waiting.remove(screen)
    if waiting:
        names = ", ".join(f"`{screen.name}`" for screen in waiting)
        sys.exit(f"FAIL: {LIMIT_SECONDS} s after two nodes died, these windows did not show it: {names}")

    # The result means nothing if the graph had come to rest.
    def graph() -> str:
        with open("heap.dot") as file:
            return file.read()

    for _ in range(3):
        last = graph()
        wait_until("the client's writes change the graph", lambda: graph() != last)
    if writer.poll() is not None:
        sys.exit("FAIL: the client stopped writing")


with cleanup:
    os.chdir(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="dmalloc-xdot-")))
    check()
