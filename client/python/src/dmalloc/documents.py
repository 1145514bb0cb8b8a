"""Documents and their changes as plain values, without any I/O."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, TypeAlias

from .errors import InvalidArgument

Entry: TypeAlias = dict[str, Any]
Change: TypeAlias = Sequence[Any]  # as in the HTTP API, such as ["-", "milk"]

_END = 2**31 - 1


@dataclasses.dataclass
class Document:
    """A local copy of a list of JSON objects. The cluster gives each entry an `_id` and a `_sig` if it has none."""

    entries: list[Entry] = dataclasses.field(default_factory=list)
    id: str = ""
    head: str | None = None
    next: str | None = None
    prev: str | None = None
    ordered: bool = True  # otherwise the entries are sorted by `_id`
    # The version that this copy was read at.
    rev: int = dataclasses.field(default=0, compare=False)
    hash: str = dataclasses.field(default="", compare=False)

    @classmethod
    def from_json(cls, data: Mapping[str, Any], rev: int = 0) -> Document:
        return cls(
            entries=list(data.get("entries", ())),
            id=data.get("_id", ""),
            head=data.get("_head"),
            next=data.get("_next"),
            prev=data.get("_prev"),
            ordered=data.get("_type") != "hash",
            rev=rev,
            hash=data.get("_hash", ""),
        )

    def to_json(self) -> dict[str, Any]:
        """Return the content as the HTTP API takes it. It has no id, so it can be stored under any name."""
        fields = {"_head": self.head, "_next": self.next, "_prev": self.prev, "_type": None if self.ordered else "hash"}
        return {"entries": self.entries, **{name: value for name, value in fields.items() if value}}

    def entry(self, id: str) -> Entry:
        """Return the entry with this `_id`, or raise KeyError."""
        for entry in self.entries:
            if entry.get("_id") == id:
                return entry
        raise KeyError(id)

    def apply(self, changes: Iterable[Change]) -> Document:
        """Return the document after the changes. Like the cluster, it skips those that do not fit.

        The result shares unchanged entries with this document, and has no `rev` or `hash`. Raise InvalidArgument if
        a change may refer to an entry that has no `_id` in this document.
        """
        result = dataclasses.replace(self, entries=list(self.entries), rev=0, hash="")
        entries = result.entries
        ids = [entry.get("_id") for entry in entries]
        incomplete = None in ids

        def exists(id: str) -> bool:
            if incomplete and id not in ids:
                raise InvalidArgument(f"cannot find entry {id!r}, because some entries have no _id; give each one")
            return id in ids

        def place(entry: Entry, index: int, after: Sequence[str | None]) -> None:
            if after and not after[0]:
                index = 0
            elif after and after[0] in ids:
                index = ids.index(after[0]) + 1
            entries.insert(max(index, 0), entry)
            ids.insert(max(index, 0), entry.get("_id"))

        def take(id: str) -> Entry:
            index = ids.index(id)
            del ids[index]
            return entries.pop(index)

        for kind, first, *rest in changes:
            if kind == "+":
                if "_id" not in rest[0] or rest[0]["_id"] not in ids:
                    place(rest[0], first, rest[1:])
            elif kind == ">":
                if exists(rest[0]):
                    place(take(rest[0]), first, rest[1:])
            elif kind == "-":
                if exists(first):
                    take(first)
            elif kind == "M":
                if exists(first["_id"]):
                    entries[ids.index(first["_id"])] = first
            elif kind == "HEAD_M":
                result.head = first
            elif kind == "NEXT_M":
                result.next = first
            else:
                raise InvalidArgument(f"unknown kind of change {kind!r}: expected +, -, M, >, HEAD_M or NEXT_M")
        if not self.ordered:
            entries.sort(key=lambda entry: str(entry.get("_id", "")))
        return result


class Edit(list[Change]):
    """Builds a list of changes. Each method returns the edit, so calls can be chained."""

    def _with(self, *change: object) -> Edit:
        self.append(list(change))
        return self

    def add(self, entry: Mapping[str, Any], at: int | None = None) -> Edit:
        """Insert an entry at a position, or at the end."""
        return self._with("+", _END if at is None else at, dict(entry))

    def replace(self, entry: Mapping[str, Any]) -> Edit:
        """Replace the entry with the same `_id`. If it has the `_sig` that you read, conflicts are reported."""
        return self._with("M", {name: value for name, value in entry.items() if name != "_sig"}, *_seen(entry))

    def delete(self, entry: str | Mapping[str, Any]) -> Edit:
        """Remove an entry, given by its `_id` or as you read it. In the second case, conflicts are reported."""
        return self._with("-", entry) if isinstance(entry, str) else self._with("-", entry["_id"], *_seen(entry))

    def move(self, id: str, to: int) -> Edit:
        """Move an entry to a position."""
        return self._with(">", to, id)

    def set_head(self, id: str | None) -> Edit:
        """Set or remove the link to the first document of the list."""
        return self._with("HEAD_M", id)

    def set_next(self, id: str | None) -> Edit:
        """Set or remove the link to the next document."""
        return self._with("NEXT_M", id)


def _seen(entry: Mapping[str, Any]) -> list[str]:
    return [entry["_sig"]] if "_sig" in entry else []


@dataclasses.dataclass(frozen=True)
class Edited:
    """The result of a write. `met` has the concurrent changes that it overwrote, and `dropped` its skipped changes."""

    id: str
    rev: int
    hash: str
    met: list[dict[str, Any]]
    dropped: list[Change]

    @classmethod
    def from_json(cls, id: str, data: Mapping[str, Any]) -> Edited:
        return cls(id, int(data["rev"]), data["hash"], data.get("met", []), data.get("dropped", []))
