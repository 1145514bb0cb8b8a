"""Encodes Python values for paths, queries and JSON bodies."""

from __future__ import annotations

import base64
import json
import math
import operator
import re
from collections.abc import Mapping
from datetime import timedelta
from typing import Any, TypeAlias
from urllib.parse import quote

from ._interrupts import pass_interrupt
from ._numbers import ExactFloat, encode_exactly
from .errors import InvalidArgument

Duration: TypeAlias = "float | timedelta"
# Any object with the buffer protocol. Python has no type for that before 3.12.
Buffer: TypeAlias = Any

_UNRESERVED = re.compile(r"[A-Za-z0-9_.~-]*")


def location(address: int, handle: str | None) -> str:
    """Return the word for an address in a request. With its block's handle, it reaches no other allocation."""
    if handle is None:
        return hex(address)
    return f"{handle}+{address - int(handle.partition('.')[0], 16)}"


def utf8(text: str) -> bytes:
    if not isinstance(text, str):
        raise TypeError(f"expected str, not {type(text).__name__}")
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise InvalidArgument("cannot send text that contains an unpaired surrogate; use bytes instead") from None


def _escape(text: str) -> str:
    plain = type(text) is str and _UNRESERVED.fullmatch(text)  # this takes a fraction of the time of `quote`
    return text if plain else quote(utf8(text), safe="")


def path(route: str, *segments: str) -> str:
    """Append segments to a route, so that each remains one segment whatever it contains."""
    for segment in segments:
        if segment == "":
            raise InvalidArgument(f"cannot use an empty name or key in {route}; give at least one character")
        route += "/" + ("%2E" * len(segment) if segment in (".", "..") else _escape(segment))
    return route


def target(route: str, query: Mapping[str, object]) -> str:
    """Append the parameters that are not None."""
    separator = "?"
    for name, value in query.items():
        if value is not None:
            text = json.dumps(value) if isinstance(value, bool) else _escape(str(value))
            route += f"{separator}{name}={text}"
            separator = "&"
    return route


def dumps(value: object) -> bytes:
    try:
        text = _ENCODER.encode(value)
    except ValueError as error:
        pass_interrupt(error)
        raise InvalidArgument(f"cannot encode the value as JSON: {error}; store it as text or bytes") from None
    if _inspect(value):
        text = encode_exactly(value, _ENCODER.encode)
    return utf8(text)


def _plain(value: Any) -> object:
    if isinstance(value, Mapping):
        return dict(value)
    if getattr(getattr(value, "dtype", None), "kind", None) in ("b", "i", "u", "f") and value.itemsize <= 8:
        return value.tolist()  # NumPy's numbers
    raise TypeError(f"cannot encode {type(value).__name__} as JSON; use None, bool, int, float, str, list or dict")


# json.dumps would build one for each call.
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_plain)


def _inspect(value: object) -> bool:
    """Refuse what json.dumps would silently turn into a string, and return whether it would round a number."""
    if isinstance(value, (str, int, float)):  # the check for a Mapping is slow
        return type(value) is ExactFloat
    rounds = False
    if isinstance(value, (list, tuple)):
        for item in value:
            rounds |= _inspect(item)
    elif isinstance(value, Mapping):
        for name, item in value.items():
            if not isinstance(name, str):
                raise TypeError(f"cannot encode the field name {name!r}: JSON allows only strings; convert it to str")
            rounds |= _inspect(item)
    return rounds


def byte_view(data: Buffer) -> memoryview:
    """Return a buffer as flat bytes. Only a buffer that is not contiguous is copied."""
    view = memoryview(data)
    if view.format == "O":
        raise TypeError("cannot use an array of Python objects as bytes, because it holds pointers; convert its dtype")
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


def b64(data: Buffer) -> str:
    return base64.b64encode(byte_view(data)).decode()


def uint64(value: int, what: str) -> int:
    value = operator.index(value)
    if not 0 <= value < 1 << 64:
        raise InvalidArgument(f"invalid {what} {value}: expected an integer from 0 to 2**64 - 1")
    return value


def seconds(value: Duration, what: str) -> float:
    number = value.total_seconds() if isinstance(value, timedelta) else value
    if not hasattr(number, "__float__"):
        raise TypeError(f"invalid {what} {value!r}: expected a number of seconds or a timedelta")
    if not 0 <= number < math.inf:
        raise InvalidArgument(f"invalid {what} {value!r}: expected a finite number of seconds that is not negative")
    return float(number)


def duration(value: Duration, what: str) -> str:
    return f"{math.ceil(seconds(value, what) * 1000)}ms"
