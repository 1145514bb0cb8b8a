"""One exception class for each error code of the server, and those that the client adds."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


class Error(Exception):
    """The base class of all dmalloc errors. It is also raised for a code that this client does not know.

    `code` is stable across releases, whereas `message` may be reworded. `status` is the HTTP status, or None if the
    client raised the error itself. `details` has the server's additional fields, such as the holder of a lock.
    """

    code = "unknown"

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message
        self.status: int | None = None
        self.details: dict[str, Any] = {}
        self._headers: Mapping[str, str] = {}  # of the response

    def __str__(self) -> str:
        return self.message  # KeyError would add quotes


class InvalidArgument(Error, ValueError):
    """An argument is not valid."""

    code = "invalid_argument"


class NotAllocated(Error):
    """No allocation has this address or name."""

    code = "not_allocated"


class AlreadyFree(Error):
    """The allocation has already been freed."""

    code = "already_free"


class OutOfMemory(Error):
    """The heap is full, or a fixed limit has been reached."""

    code = "out_of_memory"


class OutOfBounds(Error, IndexError):
    """The access extends past the end of the allocation."""

    code = "out_of_bounds"


class NoSuchNode(Error):
    """The cluster has no node with this ID."""

    code = "no_such_node"


class AlreadyDead(Error):
    """The node is not running."""

    code = "already_dead"


class AlreadyAlive(Error):
    """The node is already running."""

    code = "already_alive"


class Unavailable(Error):
    """No node or no majority was reachable before the deadline."""

    code = "unavailable"


class Timeout(Error):
    """The cluster did not reply before the deadline."""

    code = "timeout"


class Unsupported(Error):
    """The cluster or this process does not support the operation."""

    code = "unsupported"


class NotLeader(Error):
    """The node is not the leader of the company (shard)."""

    code = "not_leader"


class Stale(Error):
    """The request was based on outdated metadata."""

    code = "stale"


class Retry(Error):
    """The node lost leadership during the request."""

    code = "retry"


class TooOld(Error):
    """The request can no longer be deduplicated."""

    code = "too_old"


class Elsewhere(Error):
    """A different company stores the data."""

    code = "elsewhere"


class Leased(Error):
    """A node holds a conflicting lease."""

    code = "leased"


class Busy(Error):
    """A temporary limit has been reached."""

    code = "busy"


class Internal(Error):
    """The node has encountered a bug in dmalloc."""

    code = "internal"


class Corrupt(Error):
    """Stored data is damaged."""

    code = "corrupt"


class Canceled(Error):
    """The request was canceled."""

    code = "canceled"


class Aborted(Error):
    """A transaction or an allocation across companies was aborted."""

    code = "aborted"


class Forbidden(Error):
    """The token or certificate does not permit the request."""

    code = "forbidden"


class NotWritten(Error):
    """The register has never been written."""

    code = "not_written"


class NoSuchJob(Error):
    """No job has this name."""

    code = "no_such_job"


class JobFailed(Error):
    """The job failed or exceeded a limit."""

    code = "job_failed"


class Broken(Error):
    """A consistency check found a violation."""

    code = "broken"


class Fenced(Error):
    """The request depended on a lock or lease that is no longer held."""

    code = "fenced"


class Taken(Error):
    """The name is in use, or another client holds the lock."""

    code = "taken"


class Missing(Error):
    """The table, key, namespace, document or array does not exist."""

    code = "missing"


class Conflict(Error):
    """A precondition failed, because another client changed the data."""

    code = "conflict"


class Lost(Error):
    """A page of mapped memory is on a host that is unreachable."""

    code = "lost"


class InUse(Error):
    """Running programs have the allocation mapped."""

    code = "in_use"


class Rejected(Error):
    """The namespace's custom pager has refused the request. A pager's handler raises it to refuse one."""

    code = "rejected"

    def __init__(self, message: str = "") -> None:
        super().__init__(message)


class PagerUnavailable(Error):
    """The namespace's custom pager is not running, or has reported a failure."""

    code = "pager_unavailable"


class NotFound(Error):
    """The node has no such HTTP route."""

    code = "not_found"


class MethodNotAllowed(Error):
    """The route does not support the HTTP method."""

    code = "method_not_allowed"


class LengthRequired(Error):
    """The request lacks a Content-Length header."""

    code = "length_required"


class TooLarge(Error):
    """The request is too large."""

    code = "too_large"


class Unauthorized(Error):
    """The node requires a valid token."""

    code = "unauthorized"


# The classes above are the server's codes. Only the client raises those below.
BY_CODE: Mapping[str, type[Error]] = {cls.code: cls for cls in Error.__subclasses__()}


class OutcomeUnknown(Error):
    """A change may have been applied, or may still be applied. `__cause__` is the last failure.

    It is not a subclass of Unavailable or Timeout, so that code that repeats those cannot apply a change twice.
    """

    code = "outcome_unknown"


class BatchError(Error):
    """Some elements of a batch have failed. All others have succeeded, so do not repeat the whole batch.

    `errors` has the exception of each failed element, by its index. `results` has what the method would have returned,
    with None for the failed elements.
    """

    code = "batch_failed"

    errors: dict[int, Error]
    results: list[Any]


class TLSError(Error):
    """The certificates cannot be loaded, or one side of the connection has rejected the other's."""

    code = "tls"


class Closed(Error):
    """The heap, watch or transaction has been closed."""

    code = "closed"


class MissingKey(Missing, KeyError):
    """The table exists, but does not have the key."""


class LockLost(Fenced):
    """The lock has expired, was broken, or could not be renewed in time."""


class ArrayReplaced(Conflict):
    """The array was replaced or deleted after it was opened."""


def from_json(fields: Mapping[str, Any], status: int | None = None) -> Error:
    """Return the exception for the `error` object of a response or an event."""
    code = str(fields["code"])
    error = BY_CODE.get(code, Error)(str(fields["message"]))
    error.code, error.status = code, status
    error.details = {name: value for name, value in fields.items() if name not in ("code", "message")}
    return error
