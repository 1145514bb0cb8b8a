"""Sends any number of elements to a route under /v1/batch, one request at a time, so that they keep their order."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, TypeVar

from . import _wire, errors
from ._interrupts import pass_interrupt
from ._transport import MAYBE_APPLIED, TRANSIENT, Repeat, Response, Transport

_T = TypeVar("_T")

MAX_DATA = 1 << 20  # a larger element gains nothing from a batch, and is sent as a single call
_MAX_ELEMENTS = 4096
_MAX_BYTES = 4 << 20  # of a request's elements, and of the memory that it reads


class Element(NamedTuple):
    """An element with its JSON, which is empty if only `single` can perform it."""

    json: bytes
    single: Callable[[], Any]  # performs it outside a batch, and returns its result
    reads: int = 0  # the bytes of memory that it reads


class _Oversized(Exception):
    """A request was refused for its size."""


@dataclasses.dataclass
class Batch:
    """One call of a batch method."""

    transport: Transport
    operation: str  # the last segment of the route
    decode: Callable[[int, Any], Any] = lambda index, result: None
    recover: Callable[[int, errors.Error], Any] | None = None  # returns a result instead of an error, or raises one
    table: str | None = None

    def run(self, items: Iterable[_T], encode: Callable[[_T], Element]) -> list[Any]:
        """Return the result of each item, or raise BatchError. Nothing is sent before all items are encoded."""
        self.transport.refuse_in_transaction("a batch")
        self.transport = self.transport.fenced()
        self._errors: dict[int, errors.Error] = {}
        self._elements: dict[int, Element] = {}
        for index, item in enumerate(items):
            try:
                self._elements[index] = encode(item)
            except errors.Error as error:
                pass_interrupt(error)
                self._errors[index] = error
        self._results: list[Any] = [None] * (len(self._elements) + len(self._errors))
        self._started = False
        try:
            self._send_all()
        except errors.Error as error:
            pass_interrupt(error)
            if not self._started or isinstance(error, errors.TooOld):  # a restore may have undone the earlier parts
                raise
            # An element in doubt may still be applied, and must not overtake a later one.
            unsent = errors.Canceled(f"not sent, because an earlier part of the batch failed with {error.code}")
            unsent.__cause__ = error
            self._errors.update(dict.fromkeys(self._elements, unsent))
        if self._errors:
            raise _batch_error(self._results, dict(sorted(self._errors.items())))
        return self._results

    def _send_all(self) -> None:
        """Send the elements, and remove each from `_elements`. Raise an error after which the rest must not be sent."""
        waiting, start, limit = list(self._elements), 0, _MAX_ELEMENTS
        while start < len(waiting):
            part = self._fit(waiting[start : start + limit])
            try:
                if part:
                    self._send(part)
                else:
                    self._send_single(waiting[start])
            except _Oversized:
                # Nothing was changed. The size of table values is not known beforehand, and a proxy may have a limit.
                if len(part) > 1:
                    limit = len(part) // 2
                    continue
                self._send_single(waiting[start])
            start += max(len(part), 1)

    def _fit(self, indexes: list[int]) -> list[int]:
        """Return the leading elements that fit into one request."""
        size = 0
        for count, index in enumerate(indexes):
            element = self._elements[index]
            size += max(len(element.json), element.reads)
            if not element.json or size > _MAX_BYTES:
                return indexes[:count]
        return indexes

    def _send_single(self, index: int) -> None:
        single, self._started = self._elements.pop(index).single, True
        try:
            self._results[index] = self.transport.within_fence(single)
        except errors.Error as error:
            pass_interrupt(error)
            self._errors[index] = error
            if error.code in TRANSIENT or isinstance(error, (errors.OutcomeUnknown, errors.Closed, errors.TooOld)):
                raise

    def _send(self, part: list[int]) -> None:
        settled: dict[int, Any] = {}

        def check(response: Response) -> None:
            """Keep the final results, and have the request repeated while others are missing."""
            body, pending = response.json(), []
            results = body.get("results") if isinstance(body, dict) else None
            if not isinstance(results, list) or len(results) != len(part):
                raise errors.Error("the response does not have one result for each element; check the nodes' addresses")
            for index, result in zip(part, results):
                if "error" in result and result["error"]["code"] in TRANSIENT:
                    pending.append(result["error"])
                else:
                    settled.setdefault(index, result)
            if len(settled) < len(part):
                raise errors.from_json(max(pending, key=lambda error: error["code"] in MAYBE_APPLIED), response.status)

        table = b"" if self.table is None else b'"table":%b,' % _wire.dumps(self.table)
        elements = b",".join(self._elements[index].json for index in part)
        body = b'{%b"%bs":[%b]}' % (table, self.operation.encode(), elements)
        path, reads = "/v1/batch/" + self.operation, self.operation in ("read", "get")
        repeat = Repeat.SAFE if reads else Repeat.KEYED
        like = f"{path} of {self.table}" if reads else ""
        failure = None
        try:
            self.transport.request("POST", path, body, repeat=repeat, like=like, check=check)
        except errors.Error as error:
            pass_interrupt(error)
            if not settled and isinstance(error, errors.TooLarge):
                raise _Oversized from None
            if not settled and not self._started:
                raise
            failure = error
        self._started = True
        for index in part:
            del self._elements[index]
            if index in settled:
                self._settle(index, settled[index])
            elif failure is not None:
                self._errors[index] = failure
        if failure is not None:
            raise failure

    def _settle(self, index: int, result: Any) -> None:
        if "error" not in result:
            self._results[index] = self.decode(index, result)
        elif self.recover is None:
            self._errors[index] = errors.from_json(result["error"])
        else:
            try:
                self._results[index] = self.recover(index, errors.from_json(result["error"]))
            except errors.Error as error:
                pass_interrupt(error)
                self._errors[index] = error


def _batch_error(results: list[Any], failed: dict[int, errors.Error]) -> errors.BatchError:
    index, first = next(iter(failed.items()))
    error = errors.BatchError(
        f"{len(failed)} of {len(results)} elements of the batch failed, and {len(results) - len(failed)} succeeded; "
        f"element {index} failed first: {first}"
    )
    error.results, error.errors, error.__cause__ = results, failed, first
    return error
