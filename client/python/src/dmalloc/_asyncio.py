"""Lets a coroutine wait for the client's threads. Unlike with `asyncio.to_thread`, a cancellation reaches the thread.

asyncio is imported only inside the functions, because it takes longer to import than this whole package.
"""

from __future__ import annotations

import contextvars
import math
from collections.abc import Callable

from ._interrupts import Flag, Task

_GRACE = 2.0  # how long a cancellation waits for its cleanup, because the program may be about to exit


async def wait(flag: Flag, timeout: float = math.inf, orphaned: Callable[[], object] = lambda: None) -> bool:
    """Like `Flag.wait`. `orphaned` is called if the flag is set after the event loop was closed."""
    import asyncio

    loop = asyncio.get_running_loop()
    woken: asyncio.Future[None] = loop.create_future()

    def wake() -> None:
        if not woken.done():
            woken.set_result(None)

    def wake_from_thread() -> None:
        try:
            loop.call_soon_threadsafe(wake)
        except RuntimeError:
            orphaned()

    timer = loop.call_later(timeout, wake) if timeout < math.inf else None
    try:
        flag.callbacks.add(wake_from_thread)
        if not flag.is_set():
            await woken
    finally:
        flag.callbacks.discard(wake_from_thread)
        if timer is not None:
            timer.cancel()
    return flag.is_set()


async def await_cleanup(cause: BaseException, *tasks: Task) -> None:
    """Give tasks a moment to end, before the coroutine passes on the exception that has stopped them."""
    import asyncio

    if isinstance(cause, GeneratorExit):  # a coroutine that is being closed must not wait
        return
    loop = asyncio.get_running_loop()
    deadline = loop.time() + _GRACE
    for task in tasks:
        await wait(task.done, deadline - loop.time())


async def run(name: str, function: Callable[[], object], stop: Callable[[], object]) -> None:
    """Run a function on a thread of its own. If the caller is canceled, call `stop`, which must not block.

    The loop's executor would not do: it has few threads, and each of these may wait for a long time.
    """
    context = contextvars.copy_context()
    failures: list[BaseException] = []

    def call() -> None:
        try:
            context.run(function)
        except BaseException as error:
            failures.append(error)

    task = Task(name, call)
    try:
        task.start()
        await wait(task.done)
    except BaseException as error:
        stop()
        await await_cleanup(error, task)
        raise
    if failures:
        raise failures.pop()
