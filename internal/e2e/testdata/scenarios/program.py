"""The program that uses the Python package in TestClientScenarios.

Its commands are `report`, `change SIZE` and `load WRITERS READERS SIZE ROUNDS TIMEOUT`.
"""

import contextlib
import json
import sys
import threading
import traceback
from collections.abc import Callable
from typing import Any

import dmalloc

NAME = "python"
PATIENCE = 600  # seconds; a call must outlast any repair

watches = {"key": {"Size": 0, "Fresh": True}, "document": {"Size": 0, "Fresh": True}}
known: dict[str, Any] = {"HasLock": True, "Watches": watches, "Changes": 0, "Error": ""}
busy: set[int] = set()  # the threads of the load that have not ended


def connect(**options: Any) -> dmalloc.Heap:
    """Each activity has its own heap, so that it cannot profit from the failover of another."""
    return dmalloc.connect(sys.argv[1], **options)


def spawn(function: Callable[..., None], *arguments: object) -> None:
    def run() -> None:
        try:
            function(*arguments)
        except Exception:
            known["Error"] = traceback.format_exc()

    threading.Thread(target=run, daemon=True).start()


def watch_key() -> None:
    for event in connect().table("news").watch(retry_forever=True):
        if event.kind == "state":
            watches["key"]["Fresh"] = event.fresh
        elif event.kind == "put":
            watches["key"]["Size"] = len(event.value)


def watch_document() -> None:
    for event in connect().watch_documents("pages/news", retry_forever=True):
        if event.kind == "state":
            watches["document"]["Fresh"] = event.fresh
        elif event.document is not None:
            watches["document"]["Size"] = len(event.document.entries[0]["text"])


def change(size: int) -> None:
    counts.increment(NAME)
    values[NAME] = "v" * size
    known["Changes"] += 1


def look_up_block(timeout: float) -> dmalloc.Block:
    """Return the block with a timeout for its requests. That may be too short for the lookup itself."""
    while True:
        with contextlib.suppress(dmalloc.Timeout):
            return writer.with_timeout(timeout).block("load")


def begin_load(writers: int, readers: int, size: int, rounds: int, timeout: float) -> None:
    block = look_up_block(timeout or PATIENCE)

    def transfer(thread: int) -> None:
        for _ in range(rounds):
            try:
                if thread < writers:
                    block.write(b"l" * size, thread * size)
                else:
                    block.read(thread * size, size)
            except (dmalloc.Timeout, dmalloc.OutcomeUnknown):
                if not timeout:
                    raise
        busy.remove(thread)

    for thread in range(writers + readers):
        busy.add(thread)
        spawn(transfer, thread)


writer = connect(timeout=PATIENCE)
counts, values = writer.table("counts"), writer.table("values")
lock = connect().lock(NAME).acquire()
spawn(watch_key)
spawn(watch_document)
for line in sys.stdin:
    command, *words = line.split()
    if command == "change":
        spawn(change, int(words[0]))
    elif command == "load":
        begin_load(int(words[0]), int(words[1]), int(words[2]), int(words[3]), float(words[4]))
    else:
        print(json.dumps({**known, "Held": lock.held, "Busy": len(busy)}), flush=True)
