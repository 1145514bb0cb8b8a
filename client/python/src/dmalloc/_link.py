"""Limits the bytes in flight to what the link has just delivered, which keeps a router's queue to about a second.

A plain router has one queue for all connections, and TCP fills it. Every other request then waits in that queue,
including the renewal of a lock. The rule is applied in two places:

* A `Window` limits one connection to its own rate. The windows on a link thus add up to the link's rate.
* A transfer must begin before its rate is known, so a `Line` limits how many run at once.

On a fast link, both grow as quickly as TCP's own window. Nothing here has a mutex: see _interrupts.py.
"""

from __future__ import annotations

import functools
import math
import time
from collections.abc import Callable

from . import _fork

SMALL = 2 << 10  # a body of at most this size is not a transfer, and never waits
_SLOT = 32 << 10  # the most that a transfer counts in a line
_MIN_SLOTS = 4  # at 1 Mbit/s, each stays well above the rate at which a node takes a body for stalled
_MIN_SEGMENTS = 10  # in a window; TCP starts with as many
_QUEUE_TIME = 0.5  # seconds; transfers that have just started add about as much
_MAX_ROUND_TRIP = 1.5  # a longer one is taken for a queue, and not for distance


def poll_interval(waited: float) -> float:
    """Return the pause before the next look at something that has no notification. It adds little to the wait."""
    return min(max(waited / 8, 0.001), 0.02)


class Crowded(Exception):
    """A transfer has reached its deadline before its turn."""


class Link:
    """What the process knows about the path to one host."""

    def __init__(self) -> None:
        self.period = _QUEUE_TIME + _MAX_ROUND_TRIP  # the seconds' worth of bytes that may be in flight
        self.outbound = Line(self)
        self.inbound = Line(self)

    def note_round_trip(self, seconds: float) -> None:
        self.period = min(self.period, _QUEUE_TIME + seconds)

    def is_full(self) -> bool:
        """Report whether the link is so slow that the smallest windows of its transfers make a long queue."""
        return self.outbound.is_full() or self.inbound.is_full()


@functools.lru_cache(maxsize=256)
def link_to(host: str) -> Link:
    """Return the link that all heaps share."""
    return Link()


class _Meter:
    """Measures the bytes per period, over the last few. Concurrent additions can lose one, which lowers the result."""

    def __init__(self, link: Link, periods: int) -> None:
        self._link = link
        self._periods = periods
        self._counts = (time.monotonic(), 0, 0)  # when this interval began, its bytes, and those of the previous one

    def add(self, count: int) -> None:
        began, current, previous = self._advance(time.monotonic())
        self._counts = began, current + count, previous

    def rate(self) -> float:
        now = time.monotonic()
        began, current, previous = self._advance(now)
        overlap = 1 - (now - began) / (self._periods * self._link.period)
        return (current + overlap * previous) / self._periods

    def _advance(self, now: float) -> tuple[float, int, int]:
        began, current, previous = self._counts
        interval = self._periods * self._link.period
        if now >= began + 2 * interval:
            return now, 0, 0
        if now >= began + interval:
            return began + interval, 0, current
        return began, current, previous


class Window:
    """How many bytes one direction of a connection may have in flight."""

    def __init__(self, line: Line, segment_size: int) -> None:
        self._line = line
        self._minimum = _MIN_SEGMENTS * segment_size
        # The packets of a connection cross a shared queue in bursts. Over one period, a burst would pass for its rate.
        self._meter = _Meter(line.link, periods=2)
        self.begin(None)

    def begin(self, turn: Turn | None) -> None:
        """Prepare for the next body, and the turn that it has waited for, if any."""
        self._turn = turn
        self._began = math.inf  # when its first bytes were delivered
        self._delivered = 0

    def delivered(self, count: int) -> None:
        self._delivered += count
        if self._delivered <= SMALL:
            return

        now = time.monotonic()
        self._began = min(self._began, now)
        self._meter.add(count)
        self._line.delivered(count)
        if self._turn is not None:
            self._line.moved = self._turn.moved = now

    @property
    def is_transfer(self) -> bool:
        return self._delivered > SMALL

    def end(self) -> None:
        """Let the next transfer start, although the request may wait much longer for its response."""
        if self._turn is not None:
            self._turn.moved = -math.inf
            self._turn.leave()

    def size(self) -> int:
        measured = int(self._meter.rate() * self._line.growth())
        if time.monotonic() - self._began < self._line.link.period:  # it is too early for a rate, so double as TCP does
            return max(measured, self._minimum + self._delivered)
        return max(measured, self._minimum)


class Line:
    """The transfers in one direction of a link, running or waiting, in the order of their arrival."""

    def __init__(self, link: Link) -> None:
        self.link = link
        self.moved = -math.inf  # when a turn last started or made progress
        self._recent = _Meter(link, periods=1)
        self._average = _Meter(link, periods=2)
        self._after_fork()
        _fork.register(self)

    def _after_fork(self) -> None:
        self.turns: list[Turn] = []

    def delivered(self, count: int) -> None:
        self._recent.add(count)
        self._average.add(count)

    def growth(self) -> float:
        """Return the factor by which an average over two periods lags behind a link that is speeding up."""
        factor = self._recent.rate() / max(self._average.rate(), 1)
        return min(max(factor, 1), 2)

    def is_full(self) -> bool:
        return len(self.turns) >= _MIN_SLOTS and 0 < self._recent.rate() < _MIN_SLOTS * _SLOT

    def has_room(self, turn: Turn) -> bool:
        """Report whether the transfers before this one leave room for it.

        None counts for more than this one, so that a short transfer need not wait for the end of a few long ones.
        """
        room = max(self._recent.rate(), _MIN_SLOTS * _SLOT)
        most = min(turn.size.bytes, _SLOT)
        if most <= SMALL or most * len(self.turns) <= room:
            return True

        for other in self.turns.copy():
            if other is turn or room <= 0:
                break
            room -= min(other.size.bytes, most)
        return room > 0


class Size:
    """The size of a transfer. That of a response is a guess from earlier ones, and may change while a request waits."""

    def __init__(self, known: int | None = None) -> None:
        self._known = known

    @property
    def bytes(self) -> int:
        return _SLOT if self._known is None else self._known

    def note(self, actual: int) -> None:
        """Correct the guess. It falls slowly, because a few small responses say little about the next one."""
        self._known = max(min(actual, _SLOT), (self._known or 0) * 7 // 8)


@functools.lru_cache(maxsize=4096)
def response_size(like: str) -> Size:
    """Return the guess that similar requests share."""
    return Size()


class Turn:
    """The place of one request in a line. Its owner must call `leave`."""

    def __init__(self, line: Line, size: Size) -> None:
        self._line = line
        self.size = size
        self.moved = -math.inf  # when its bytes last moved, unless all have arrived

    def wait(self, deadline: float, patience: float, sleep: Callable[[float], None]) -> None:
        """Join the end of the line, and wait until the transfer may start.

        If nothing has moved for `patience` seconds, the others are waiting for a node and not for the link. All
        transfers start then, so that they do not find out about a failed node one after another.
        """
        line = self._line
        line.turns.append(self)
        joined = time.monotonic()
        while not line.has_room(self):
            now = time.monotonic()
            if now >= deadline:
                raise Crowded
            if now - max(line.moved, joined) >= patience:
                return
            sleep(poll_interval(now - joined))
        line.moved = time.monotonic()

    def leave(self) -> None:
        if self in self._line.turns:
            self._line.turns.remove(self)
