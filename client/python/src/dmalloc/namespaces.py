"""Reads, changes and watches the documents of a cluster."""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, TypeAlias

from . import _wire
from ._transport import Transport
from .documents import Change, Document, Edited
from .errors import InvalidArgument
from .watches import Watch

Content: TypeAlias = "Document | Iterable[Mapping[str, Any]]"


class NamespaceInfo(NamedTuple):
    name: str
    pager: str
    options: dict[str, Any]


class DocumentInfo(NamedTuple):
    id: str
    rev: int
    size: int


@dataclasses.dataclass(frozen=True)
class DocumentEvent:
    """An event of the kind "document", "changes", "current", "gone", "fell_back" or "state".

    For the first three, `document` is the whole document after the event. If `fresh` is false, it may be stale.
    """

    kind: str
    name: str  # NAMESPACE/ID; empty for "state"
    rev: int
    document: Document | None
    changes: Sequence[Change]
    fresh: bool
    edits: Sequence[str]  # the `edit_id` of each new edit


class DocumentWatch(Watch[DocumentEvent]):
    """Keeps a copy of each document, so that a reconnection transfers only those that have changed."""

    def __init__(self, transport: Transport, names: Iterable[str], sync: bool, retry_forever: bool) -> None:
        self._copies: dict[str, Document | None] = dict.fromkeys(names)
        self._sync = sync
        super().__init__(transport, None, retry_forever)

    def _request(self) -> dict[str, Any]:
        seen = [[name, known.hash, str(known.rev)] if known else name for name, known in self._copies.items()]
        body = _wire.dumps({"documents": seen})
        return {"method": "POST", "path": "/v1/watch", "body": body, "query": {"sync": self._sync}}

    def _convert(self, kind: str, data: Any) -> DocumentEvent | None:
        name, rev, changes = data.get("name", ""), int(data.get("rev", 0)), data.get("changes", [])
        document = None
        if kind == "document":
            document = Document.from_json(data["document"])
        elif kind in ("changes", "current"):
            known = self._copies[name]
            if known is None or known.rev != int(data.get("from", known.rev)):
                self._copies[name] = None  # the next stream begins with the whole document
                self._disconnect()
                return None
            document = known.apply(changes)
        if document is not None:
            document.rev, document.hash = rev, data["hash"]
        event = DocumentEvent(kind, name, rev, document, changes, data.get("fresh", True), data.get("edits", []))
        event = copy.deepcopy(event)  # the caller may modify it, but later changes apply to our copy
        if document is not None or kind == "gone":
            self._copies[name] = document
        return event


class Namespace:
    """A group of documents. `if_match` takes a document or result, and requires that its version is still current."""

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport = transport
        self._path = _wire.path("/v1/documents", name)
        self.name = name

    def __repr__(self) -> str:
        return f"<dmalloc.Namespace {self.name!r}>"

    def read(self, id: str) -> Document:
        """Return a document, or raise Missing."""
        response = self._transport.request("GET", _wire.path(self._path, id))
        return Document.from_json(response.json(), int(response.headers["rev"]))

    def put(
        self, id: str, content: Content, *, if_match: Document | Edited | None = None, if_missing: bool = False
    ) -> Edited:
        """Create or replace a document, given as a Document or as its entries."""
        headers = _condition(if_match) | ({"If-None-Match": "*"} if if_missing else {})
        result = self._transport.json("PUT", _wire.path(self._path, id), content_json(content), headers=headers)
        return Edited.from_json(id, result)

    def create(self, content: Content = ()) -> Edited:
        """Create a document with a generated id."""
        result = self._transport.json("POST", self._path, content_json(content))
        return Edited.from_json(result["id"], result)

    def edit(
        self,
        id: str,
        changes: Iterable[Change],
        *,
        rev: int | None = None,
        if_match: Document | Edited | None = None,
        edit_id: str | None = None,
    ) -> Edited:
        """Merge changes that are based on the version `rev`. Without `rev`, a missing document is created."""
        body: dict[str, object] = {"changes": [*changes]}
        if rev is not None:
            body["rev"] = str(_wire.uint64(rev, "rev"))
        if edit_id is not None:
            body["changes_id"] = edit_id
        result = self._transport.json("PATCH", _wire.path(self._path, id), body, headers=_condition(if_match))
        return Edited.from_json(id, result)

    def remove(self, id: str, *, if_match: Document | Edited | None = None) -> None:
        """Delete a document, or raise Missing."""
        self._transport.request("DELETE", _wire.path(self._path, id), headers=_condition(if_match))

    def list(self, start: str | None = None) -> Iterator[DocumentInfo]:
        """Iterate over the documents in the order of their ids."""
        for row in self._transport.pages(self._path, "documents", {"from": start}):
            yield DocumentInfo(row["id"], int(row["rev"]), row["size"])

    def walk(self, id: str) -> Iterator[Document]:
        """Follow the `_next` links, reading each document when it is needed. A cycle ends the walk."""
        seen = set()
        link: str | None = id
        while link is not None and link not in seen:
            seen.add(link)
            document = self.read(link)
            link = document.next
            yield document

    def watch(self, *ids: str, sync: bool = False, retry_forever: bool = False) -> DocumentWatch:
        """Watch documents, which need not exist yet. With `sync`, no state is delivered that may be stale.

        With `retry_forever`, an outage that outlasts the heap's timeout raises no error.
        """
        return DocumentWatch(self._transport, [f"{self.name}/{id}" for id in ids], sync, retry_forever)

    def drop(self) -> None:
        """Delete the namespace and all its documents."""
        self._transport.request("DELETE", _wire.path("/v1/namespaces", self.name), long=True)


def content_json(content: Content) -> dict[str, Any]:
    if isinstance(content, (Mapping, str)):
        raise TypeError(f"expected a Document or a list of entries, not {type(content).__name__}; put it in a list")
    return content.to_json() if isinstance(content, Document) else {"entries": list(content)}


def _condition(version: Document | Edited | None) -> dict[str, str]:
    if version is None:
        return {}
    if not hasattr(version, "rev"):
        raise TypeError(f"invalid if_match {version!r}: expected the Document that was read, or the result of a write")
    if not version.rev:
        raise InvalidArgument("the document in if_match has no version; pass one that was read from the cluster")
    return {"If-Match": f'"{version.hash}-{version.rev}"'}
