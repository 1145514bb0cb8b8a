"""A monotonic clock that keeps running while the machine is suspended, as the cluster's deadlines do."""

import sys
import time

# On Linux and macOS, time.monotonic stops during a suspend. On Windows it does not, and there is no clock_gettime.
_CLOCK: "int | None" = getattr(time, "CLOCK_MONOTONIC_RAW" if sys.platform == "darwin" else "CLOCK_BOOTTIME", None)


def uptime() -> float:
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)
