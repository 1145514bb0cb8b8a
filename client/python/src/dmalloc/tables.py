"""Key-value tables as mappings."""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import itertools
import operator
from collections.abc import ItemsView, Iterable, Iterator, KeysView, Mapping, MutableMapping, ValuesView
from typing import Any, Literal, NamedTuple, TypeAlias

from . import _basis, _views, _wire
from ._batch import MAX_DATA, Batch, Element
from ._schema import Schema
from ._transport import Response, Transport, until_no_conflict
from .errors import Error, InvalidArgument, Missing, MissingKey
from .watches import Watch

_REQUIRED: Any = object()
_MAX_TTL = 10 * 365 * 24 * 3600
_PAGE = 1000

PutTTL: TypeAlias = "_wire.Duration | Literal['keep'] | None"


class Row(NamedTuple):
    key: Any
    value: Any
    version: int
    ttl: float | None  # the seconds until the key expires


class Put(NamedTuple):
    """An element of `Table.put_batch`, with the arguments of `Table.put`."""

    key: Any
    value: Any
    ttl: PutTTL = None
    if_version: int | None = None


@dataclasses.dataclass(frozen=True)
class TableEvent:
    """An event of the kind "reset", "put", "ready", "remove", "expire" or "state".

    A "reset" can come at any time: forget all keys, because the whole state follows, and then "ready".
    """

    kind: str
    key: Any
    value: Any  # None for a file that is stored in chunks
    version: int
    ttl: float | None
    fresh: bool  # false in a "state" event that reports an unreachable shard


class TableWatch(Watch[TableEvent]):
    """Delivers the current keys, and then their changes."""

    def __init__(self, table: Table, query: dict[str, object], resume: str | None, retry_forever: bool) -> None:
        self._table = table
        self._query = query
        super().__init__(table._transport, resume, retry_forever)

    @property
    def position(self) -> str | None:
        """The value for `Table.watch(resume=...)` that continues after the events delivered so far."""
        return self._last_id

    def _request(self) -> dict[str, Any]:
        return {"method": "GET", "path": self._table._path, "query": self._query}

    def _convert(self, kind: str, data: Any) -> TableEvent:
        row = self._table._decode(data) if "key" in data else Row(None, None, 0, None)
        return TableEvent(kind, *row, data.get("fresh", True))


class Table(MutableMapping[Any, Any]):
    """A table, in the order of its keys. Every operation goes to the cluster, and values are copies.

    Keys are str, int, bytes or tuples of those. Operations on one key are atomic, including `pop` and `setdefault`.
    `if_version` makes a change raise Conflict unless the key has that version; 0 means that it must not exist.
    """

    def __init__(self, transport: Transport, name: str, schema: Schema) -> None:
        self._transport = transport
        self._schema = schema
        self._path = _wire.path("/v1/tables", name)
        self._copy = _views.Copy()
        self.name = name

    def __repr__(self) -> str:
        return f"<dmalloc.Table {self.name!r}, keys {self._schema.keys!r}, values {self._schema.values!r}>"

    def _send(self, method: str, key: Any, body: bytes | memoryview = b"", part: str = "", **options: Any) -> Response:
        path = _wire.path(self._path, self._schema.encode_key(key)) + part
        try:
            if method == "GET" or self._schema.keys == "content":
                return self._transport.request(method, path, body, slow=self._schema.keys == "content", **options)
            return _basis.request(self._transport, [self.name], method, path, body, **options)
        except Missing as error:
            # A dropped table has the same code, but must not look empty. The wording only saves a request.
            if not error.message.startswith(f"table {self.name} has no key"):
                look_up(self._transport, self.name)
            raise missing_key(self.name, key) from None

    def _decode(self, data: Any) -> Row:
        key, value = self._schema.decode_key(data["key"]), self._schema.from_json(data.get("value"))
        return Row(key, value, int(data.get("version", 0)), _ttl(data.get("ms_left")))

    def row(self, key: Any) -> Row:
        """Return a value with its version and remaining time to live, or raise MissingKey."""
        response = self._send("GET", key, like=self._path)
        raw = response.headers.get("content-type") == "application/octet-stream"
        value = response.body if raw else self._schema.from_json(response.json())
        version = int(response.headers["etag"].removeprefix("W/").strip('"'))
        return Row(key, value, version, _ttl(response.headers.get("ms-left")))

    def put(self, key: Any, value: Any, *, ttl: PutTTL = None, if_version: int | None = None) -> int:
        """Set a key, and return its new version. Without `ttl`, the key does not expire, even if it did before.

        With `ttl="keep"`, it keeps its deadline. If it has expired or never existed, that raises MissingKey.
        """
        body = self._schema.to_body(value)
        return int(self._send("PUT", key, body, query=put_ttl(ttl), headers=_condition(if_version)).json()["version"])

    def increment(self, key: Any, delta: int = 1, *, ttl: _wire.Duration | None = None) -> int:
        """Atomically add to a 64-bit integer, and return the sum. `ttl` applies only to a new key, which counts as 0.

        Raise InvalidArgument if the value is not an integer, and OutOfBounds if the sum overflows.
        """
        body = _wire.dumps(increment_fields(delta, ttl))
        path = _wire.path(self._path, self._schema.encode_key(key), "increment")
        return int(_basis.request(self._transport, [self.name], "POST", path, body).json()["value"])

    def expire(self, key: Any, ttl: _wire.Duration, *, if_version: int | None = None) -> None:
        """Make a key expire after `ttl` from now, or raise MissingKey. Its value and version stay."""
        body = _wire.dumps({"ttl": _wire.duration(ttl, "ttl")})
        self._send("PUT", key, body, "/ttl", headers=_condition(if_version))

    def persist(self, key: Any, *, if_version: int | None = None) -> None:
        """Remove the TTL of a key, or raise MissingKey. Its value and version stay."""
        self._send("DELETE", key, part="/ttl", headers=_condition(if_version))

    def put_batch(self, items: Mapping[Any, Any] | Iterable[tuple[Any, Any] | Put]) -> list[int]:
        """Set many keys, not atomically, and return their new versions. Raise BatchError if some puts fail.

        The items are a mapping, or (key, value) pairs and Put objects. Puts of the same key keep their order.
        """

        def encode(item: tuple[Any, ...]) -> Element:
            if not isinstance(item, (tuple, list)):
                raise TypeError(f"expected a (key, value) pair or a Put, not {type(item).__name__}")
            key, value, ttl, if_version = Put(*item)
            fields: dict[str, Any] = {"key": self._schema.encode_key(key), "value": self._schema.to_json(value)}
            if ttl is not None and ttl != "keep" and not 0 < _wire.seconds(ttl, "ttl") <= _MAX_TTL:
                # The node would refuse the whole request.
                raise InvalidArgument(f"invalid ttl {ttl!r}: expected more than 0 seconds, and at most 10 years")
            fields.update(put_ttl(ttl))
            if if_version is not None:
                fields["version"] = _wire.uint64(if_version, "version")
            json = _wire.dumps(fields)
            return Element(
                json if len(json) <= MAX_DATA else b"", lambda: self.put(key, value, ttl=ttl, if_version=if_version)
            )

        batch = Batch(self._transport, "put", lambda index, result: int(result["version"]), table=self.name)
        return batch.run(items.items() if isinstance(items, Mapping) else items, encode)

    def get_batch(self, keys: Iterable[Any]) -> list[Row]:
        """Return the row of each key, not from one instant. If keys are missing, BatchError has the other rows."""
        if isinstance(keys, (str, bytes)):
            raise TypeError(f"expected a list of keys, not the single key {keys!r}; call row(key), or pass [key]")
        asked = list(keys)

        def encode(key: Any) -> Element:
            return Element(b'{"key":%b}' % _wire.dumps(self._schema.encode_key(key)), lambda: self.row(key))

        def decode(index: int, result: Any) -> Row:
            value = self._schema.from_json(result["value"])
            return Row(asked[index], value, int(result["version"]), _ttl(result.get("ms_left")))

        def recover(index: int, error: Error) -> Row:
            if isinstance(error, InvalidArgument):  # a file that is stored in chunks needs a request of its own
                return self.row(asked[index])
            if isinstance(error, Missing) and error.message.startswith(f"table {self.name} has no key"):
                raise missing_key(self.name, asked[index])
            raise error

        return Batch(self._transport, "get", decode, recover, self.name).run(asked, encode)

    def add(self, value: Any) -> str:
        """Store a value in a table with `content` keys, and return its key."""
        return str(self._transport.request("POST", self._path, self._schema.to_body(value), slow=True).json()["key"])

    def remove(self, key: Any, *, if_version: int | None = None) -> None:
        """Delete a key, or raise MissingKey."""
        self._send("DELETE", key, headers=_condition(if_version))

    def scan(
        self, prefix: Any = None, *, start: Any = None, end: Any = None, limit: int | None = None, values: bool = True
    ) -> Iterator[Row]:
        """Iterate over at most `limit` rows with a prefix, from the key `start` up to but excluding the key `end`.

        Each page of up to 1,000 rows is consistent.
        """
        encode = self._schema.encode_prefix
        query = {"prefix": encode(prefix), "from": encode(start), "end": encode(end), "values": values, "limit": _PAGE}
        if query["end"] == "":  # no key is less, but the node would take it for no end
            limit = 0
        if limit is not None:
            query["limit"] = min(_wire.uint64(limit, "limit"), _PAGE)
        return itertools.islice(self._rows(query), limit)

    def _rows(self, query: Mapping[str, object]) -> Iterator[Row]:
        for data in self._transport.pages(self._path, "keys", query):
            row = self._decode(data)
            if query["values"] and "value" not in data:  # a listing omits large files
                try:
                    row = self.row(row.key)
                except MissingKey:
                    continue
            yield row

    def count(self, prefix: Any = None) -> int:
        """Count the keys with a prefix, without transferring them."""
        query = {"count": True, "prefix": self._schema.encode_prefix(prefix)}
        return int(self._transport.json("GET", self._path, query=query, long=True)["count"])

    def remove_prefix(self, prefix: Any) -> int:
        """Delete the keys with a non-empty prefix, not atomically. The count omits those of an interrupted attempt."""
        body = {"prefix": self._schema.encode_prefix(prefix) or ""}
        return int(self._transport.json("POST", self._path + "/remove", body, long=True)["removed"])

    def watch(
        self, prefix: Any = None, *, key: Any = None, resume: str | None = None, retry_forever: bool = False
    ) -> TableWatch:
        """Watch the table, a prefix or one key. `resume` is the `position` of an earlier watch of the same keys.

        With `retry_forever`, an outage that outlasts the heap's timeout raises no error.
        """
        single = None if key is None else self._schema.encode_key(key)
        query: dict[str, object] = {"watch": True, "prefix": self._schema.encode_prefix(prefix), "key": single}
        return TableWatch(self, query, resume, retry_forever)

    def drop(self) -> None:
        """Delete the table and all its keys."""
        self._transport.request("DELETE", self._path, long=True)

    def __getitem__(self, key: Any) -> Any:
        copy = self._copy
        if copy.values and copy.site == _views.call_site() and key in copy.values:
            return copy.values.pop(key)
        return self.row(key).value

    def __setitem__(self, key: Any, value: Any) -> None:
        self.put(key, value)

    def __delitem__(self, key: Any) -> None:
        self.remove(key)

    def __contains__(self, key: object) -> bool:
        if self._schema.keys == "content":  # the value may be a very large file
            return len(self._schema.encode_key(key)) == 64 and self.count(key) > 0
        return super().__contains__(key)

    def __iter__(self) -> Iterator[Any]:
        return (row.key for row in self.scan(values=False))

    def __len__(self) -> int:
        return self.count()

    def keys(self) -> KeysView[Any]:
        return _views.Keys(self, _views.call_site())

    def items(self) -> ItemsView[Any, Any]:
        return _views.Items(self)

    def values(self) -> ValuesView[Any]:
        return _views.Values(self)

    def update(self, other: Any = (), /, **values: Any) -> None:
        """Set the keys one by one. `put_batch` is faster."""
        super().update(other.items() if isinstance(other, Table) else other, **values)

    def setdefault(self, key: Any, default: Any = None) -> Any:
        def attempt() -> Any:
            with contextlib.suppress(MissingKey):
                return self[key]
            self.put(key, default, if_version=0)
            return default

        return until_no_conflict(self._transport, attempt)

    def pop(self, key: Any, default: Any = _REQUIRED) -> Any:
        def attempt() -> Any:
            row = self.row(key)
            self.remove(key, if_version=row.version)
            return row.value

        try:
            return until_no_conflict(self._transport, attempt)
        except MissingKey:
            if default is _REQUIRED:
                raise
            return default

    def popitem(self) -> tuple[Any, Any]:
        """Remove and return the first item. Concurrent callers get different items."""
        for data in self._transport.pages(self._path, "keys", {"limit": 16}):
            key = self._decode(data).key
            with contextlib.suppress(MissingKey):
                return key, self.pop(key)
        raise MissingKey(f"cannot pop an item: table {self.name} is empty")

    def clear(self) -> None:
        """Delete the keys one by one. `remove_prefix` and `drop` are faster."""
        fenced = copy.copy(self)
        fenced._transport = self._transport.fenced()
        for key in fenced:
            with contextlib.suppress(MissingKey):
                fenced.remove(key)


def _ttl(milliseconds: str | int | None) -> float | None:
    return int(milliseconds) / 1000 if milliseconds else None


def put_ttl(ttl: PutTTL) -> dict[str, str]:
    return {} if ttl is None else {"ttl": "keep" if ttl == "keep" else _wire.duration(ttl, "ttl")}


def increment_fields(delta: int, ttl: _wire.Duration | None) -> dict[str, str]:
    return {"delta": f"{operator.index(delta):d}", **({} if ttl is None else {"ttl": _wire.duration(ttl, "ttl")})}


def _condition(version: int | None) -> dict[str, str]:
    if version is None:
        return {}
    return {"If-Match": f'"{version:d}"'} if _wire.uint64(version, "version") else {"If-None-Match": "*"}


def missing_key(table: str, key: object) -> MissingKey:
    return MissingKey(f"table {table} has no key {key!r}")


def _from_json(transport: Transport, data: Any) -> Table:
    return Table(transport, data["name"], Schema(data["key"], data["types"][-1]))


def create(transport: Transport, name: str, keys: str, values: Any) -> Table:
    if isinstance(keys, type) or isinstance(values, type):
        raise TypeError(f'cannot create table {name!r} from Python classes; use type names, such as "text" or "int"')
    return _from_json(transport, transport.json("PUT", _wire.path("/v1/tables", name), {"keys": keys, "type": values}))


def list_all(transport: Transport) -> dict[str, Table]:
    rows = transport.json("GET", "/v1/tables")["tables"]
    return {row["name"]: _from_json(transport, row) for row in rows if "pager" not in row}


def look_up(transport: Transport, name: str) -> Table:
    row = next((row for row in transport.json("GET", "/v1/tables")["tables"] if row["name"] == name), None)
    if row is None:
        raise Missing(f"table {name!r} does not exist; create it with heap.create_table({name!r})") from None
    if "pager" in row:
        raise Missing(f"{name!r} is a namespace of documents, not a table; use heap.namespace({name!r})") from None
    return _from_json(transport, row)
