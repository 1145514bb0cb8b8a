"""Keeps the numbers in documents that a float would round, so that writing an entry back does not change them."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any


class ExactFloat(float):
    """A rounded number that is encoded with the digits that it was read from. Arithmetic returns ordinary floats."""

    source: str


def _significant_digits(number: str) -> str:
    return number.lower().partition("e")[0].replace(".", "").strip("-0")


def _parse_float(source: str) -> float:
    value = float(source)
    shortest = repr(value)
    if shortest == source or _significant_digits(shortest) == _significant_digits(source):
        return value
    exact = ExactFloat(value)
    exact.source = source
    return exact


_DECODER = json.JSONDecoder(parse_float=_parse_float)


def loads(text: str) -> Any:
    """Decode a response. Only the entries of documents can have such numbers, and other text takes the faster way."""
    return _DECODER.decode(text) if '"_sig"' in text else json.loads(text)


def encode_exactly(value: object, encode: Callable[[object], str]) -> str:
    """Encode a value that contains an ExactFloat. Module json cannot be told how to write a float."""
    if isinstance(value, ExactFloat):
        return value.source
    if isinstance(value, (list, tuple)):
        return "[" + ",".join(encode_exactly(item, encode) for item in value) + "]"
    if isinstance(value, Mapping):
        members = (f"{encode(name)}:{encode_exactly(item, encode)}" for name, item in value.items())
        return "{" + ",".join(members) + "}"
    return encode(value)
