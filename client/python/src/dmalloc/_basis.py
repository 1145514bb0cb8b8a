"""Changes that carry their basis: the table definitions on which all their attempts rely.

Without one, a node must first store those in the directory, which costs a round trip. See docs/reference/retries.md.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from . import _clock
from ._transport import Key, Response, Transport
from .errors import Error

_HEADER = "idempotency-basis"
_MAX_BASES = 1024
# A restore makes a basis useless, and only a first attempt can recover from that. So an unused one expires.
_LIFETIME = 300.0


def request(
    transport: Transport,
    tables: Iterable[str],
    method: str,
    path: str,
    body: bytes | memoryview = b"",
    *,
    key: Key | None = None,
    **options: Any,
) -> Response:
    """Like `Transport.request`, for a change that uses these tables, on a route that accepts a basis."""
    subject, key = frozenset(tables), key or Key()
    if key.first_sent is None:  # later attempts must have the same basis
        basis, used = transport.bases.get(subject, ("none", 0.0))
        key.basis = basis if _clock.uptime() - used < _LIFETIME else "none"

    try:
        response = transport.request(method, path, body, key=key, **options)
    except Error as error:
        if error._headers.get(_HEADER) != "outdated":
            raise
        response = None
    if response is None:  # no attempt with this key has changed anything, or ever will
        transport.bases.clear()
        key.replace()
        key.basis = "none"
        response = transport.request(method, path, body, key=key, **options)

    if len(transport.bases) >= _MAX_BASES:
        transport.bases.clear()
    transport.bases[subject] = response.headers.get(_HEADER, key.basis), _clock.uptime()
    return response
