"""Converts a table's keys and values between Python and the HTTP API, according to the table's types."""

from __future__ import annotations

import base64
import json
import operator
from collections.abc import Callable, Mapping
from typing import Any

from . import _wire
from .errors import InvalidArgument


class Schema:
    def __init__(self, keys: str, values: Any) -> None:
        self.keys = keys
        self.values = values
        self._columns = [column.rpartition(":")[2] for column in keys.split(",")]

    def encode_key(self, key: Any) -> str:
        if len(self._columns) == 1:
            text = self._encode_column(self._columns[0], key)
            if not text:
                raise InvalidArgument("a table cannot have an empty key; give at least one character or byte")
            return text
        if not isinstance(key, tuple) or len(key) != len(self._columns):
            raise TypeError(f"invalid key {key!r}: expected a tuple with the columns {self.keys}")
        return _wire.dumps([self._encode_column(kind, part) for kind, part in zip(self._columns, key)]).decode()

    def encode_prefix(self, prefix: Any) -> str | None:
        """Encode the leading columns. A final None makes the column before it match exactly."""
        parts = prefix if isinstance(prefix, tuple) else (prefix,)
        if len(parts) > len(self._columns):
            raise TypeError(f"invalid prefix {prefix!r}: the keys have only the columns {self.keys}")
        exact = bool(parts) and parts[-1] is None
        texts = [self._encode_column(kind, part) for kind, part in zip(self._columns, parts[:-1] if exact else parts)]
        if not texts:
            return None
        return texts[0] if len(self._columns) == 1 else _wire.dumps(texts + [""] * exact).decode()

    def _encode_column(self, kind: str, value: Any) -> str:
        if kind == "int" and hasattr(value, "__index__"):
            return str(int(operator.index(value)))
        if kind == "bytes" and isinstance(value, (bytes, bytearray, memoryview)):
            return value.hex()
        if kind in ("text", "content") and isinstance(value, str):
            return value
        raise TypeError(f"cannot use {value!r} as a key of type {kind}; the table's keys are {self.keys}")

    def decode_key(self, text: str) -> Any:
        if len(self._columns) == 1:
            return _decode_column(self._columns[0], text)
        parts = json.loads(text) if text.startswith("[") else text.split(",")
        return tuple(map(_decode_column, self._columns, parts))

    def to_json(self, value: Any) -> Any:
        return _walk(self.values, value, {"bytes": _wire.b64})

    def from_json(self, value: Any) -> Any:
        return _walk(self.values, value, {"bytes": base64.b64decode, "float": float})

    def to_body(self, value: Any) -> bytes | memoryview:
        return _wire.byte_view(value) if self.values == "bytes" else _wire.dumps(self.to_json(value))


def _decode_column(kind: str, text: str) -> Any:
    return int(text) if kind == "int" else bytes.fromhex(text) if kind == "bytes" else text


def _walk(kind: Any, value: Any, convert: Mapping[str, Callable[[Any], Any]]) -> Any:
    """Convert the leaves of a value. The node rejects values that do not match the type."""
    if isinstance(kind, str) and value is not None and (function := convert.get(kind.rstrip("?"))):
        return function(value)
    if isinstance(kind, list) and isinstance(value, (list, tuple)):
        return [_walk(kind[0], item, convert) for item in value]
    if isinstance(kind, dict) and isinstance(value, Mapping):
        return {
            name: _walk(kind.get(name) or kind.get(f"{name}?") or kind.get("*"), item, convert)
            for name, item in value.items()
        }
    return value
