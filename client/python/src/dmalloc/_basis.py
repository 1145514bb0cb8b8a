"""Changes that carry their basis: the table definitions on which all their attempts rely.

Without one, a node must first store those in the directory, which costs a round trip. See docs/reference/retries.md.
"""

from __future__ import annotations

import functools
import time
from collections.abc import Callable, Iterable
from typing import Any

from . import _clock
from ._transport import INCONCLUSIVE, TRANSIENT, Key, Response, Transport
from .errors import Closed, Error, OutcomeUnknown, Timeout

_HEADER = "idempotency-basis"
_MAX_BASES = 1024
# A node cannot date a restore from before the cluster was last down, so a basis that is not used expires.
_LIFETIME = 300.0
_MAX_ROUNDS = 5  # of following a node's advice


def request(
    transport: Transport,
    tables: Iterable[str],
    method: str,
    path: str,
    body: bytes | memoryview = b"",
    *,
    key: Key | None = None,
    wait: float = 0,
    **options: Any,
) -> Response:
    """Like `Transport.request`, for a change that uses these tables, on a route that accepts a basis."""
    subject, key = frozenset(tables), key or Key()
    if key.first_sent is None:  # later attempts must have the same basis
        basis, used = transport.bases.get(subject, ("none", 0.0))
        key.basis = basis if _clock.uptime() - used < _LIFETIME else "none"

    begin = time.monotonic()  # the timeout covers all rounds
    send = functools.partial(transport.request, method, path, body, key=key, wait=wait, begin=begin, **options)
    response = _send(transport, key, send, deadline=begin + wait + transport.timeout)

    if len(transport.bases) >= _MAX_BASES:
        transport.bases.clear()
    transport.bases[subject] = response.headers.get(_HEADER, key.basis), _clock.uptime()
    return response


def _send(transport: Transport, key: Key, send: Callable[[], Response], deadline: float) -> Response:
    """Call `send`, and again if it has failed only because the basis of its key is out of date, until `deadline`."""
    doubt: Error | None = None  # an error which says that an attempt with this key may have been applied
    for _ in range(_MAX_ROUNDS):
        asked = _clock.uptime()
        try:
            return send()
        except Error as error:
            failure = error

        refusal = failure.__cause__ if isinstance(failure, OutcomeUnknown) else failure
        advice = refusal._headers.get(_HEADER, "") if isinstance(refusal, Error) else ""
        if not _follow(advice, key, asked):
            break
        transport.bases.clear()
        doubt = None if key.first_sent is None else doubt or failure

        if time.monotonic() >= deadline:
            if doubt is not None:
                raise doubt
            raise Timeout(
                "the timeout expired while the client was catching up with a changed table or a restore; "
                "nothing was changed; try again"
            ) from failure

    settled = isinstance(failure, Closed) or failure.code not in TRANSIENT | INCONCLUSIVE
    raise failure if doubt is None or settled else doubt


def _follow(advice: str, key: Key, asked: float) -> bool:
    """Prepare `key` for another attempt, and report whether to make one. `advice` answers a request sent at `asked`."""
    basis, conditional, max_age = advice.partition("; max-age=")
    if key.first_sent is None or not (conditional or basis == "outdated"):
        return False

    if conditional and _clock.uptime() - key.first_sent >= float(max_age):
        # The change may predate the restore or recovery. If the response may just have been slow, ask again.
        return asked - key.first_sent < float(max_age)

    if basis in ("outdated", "restored"):  # no attempt with this key has changed anything, or ever will
        key.replace()
        basis = "none"
    key.basis = basis
    return True
