"""Requests with failover, idempotency keys, backoff and deadlines. Every feature sends through `Transport`."""

from __future__ import annotations

import contextvars
import dataclasses
import functools
import enum
import json
import math
import os
import random
import re
import ssl
import threading
import time
from collections.abc import Callable, Container, Iterator, Mapping
from typing import Any, TypeVar

from . import _clock, _numbers, _wire, errors
from ._config import Endpoint
from ._discovery import OTHER_CLUSTER
from ._http import Connection, ProtocolError
from ._interrupts import Flag, pass_interrupt, suppress
from ._link import SMALL, Crowded, Size, Turn, link_to, response_size
from ._pool import Pool

_T = TypeVar("_T")

_MAX_ATTEMPT = 30.0  # the largest ?timeout= that all routes accept
_EXPLORE_WAIT = 0.1  # how long a retry waits for probes, which may never get an answer
_SURVEY_WAIT = 1.5  # the same after an attempt has timed out, when a retry at the wrong node would take longer
_GENERATION = "Heap-Generation"
_ENCLOSING_FENCE: contextvars.ContextVar[dict[str, str] | None] = contextvars.ContextVar("fence", default=None)
_MAX_LISTED = 8  # addresses in one list of an error message
_HOST_MISMATCH = {62, 64}  # OpenSSL's codes for a name, and an IP address, that a certificate does not list
_RETRY_WINDOW = 600.0  # the cluster remembers an idempotency key for 15 minutes
TRANSIENT = {"unavailable", "timeout", "busy", "leased", "not_leader", "stale", "retry", "elsewhere", "canceled"}
MAYBE_APPLIED = {"unavailable", "timeout", "retry", "canceled", "internal"}
# These are not the stored result of an idempotency key, so they say nothing about earlier attempts.
INCONCLUSIVE = {
    "internal", "too_old", "unauthorized", "forbidden", "not_found", "unknown", "closed", "pager_unavailable"
}
_jitter = random.SystemRandom()  # it has no state for a fork to copy, and leaves the application's seed alone
# The handle of the call whose handler is running. Without it, the handler's requests would queue behind its clients'.
pager_call = contextvars.ContextVar("pager_call", default="")


class Repeat(enum.Enum):
    """How a request may be repeated after it has reached a node."""

    SAFE = enum.auto()  # repeating it is harmless
    KEYED = enum.auto()  # the cluster deduplicates it by an idempotency key
    NEVER = enum.auto()  # it is a change that cannot have a key


class Key:
    """An idempotency key. The cluster takes all requests that share one for attempts at the same change."""

    def __init__(self) -> None:
        self.replace()

    def replace(self) -> None:
        """Make this the key of a new change."""
        self.text = os.urandom(16).hex()
        self.first_sent: float | None = None
        self.basis = ""  # see _basis.py

    def headers(self) -> dict[str, str]:
        """Return the headers of an attempt that is about to be sent."""
        if self.first_sent is None:
            self.first_sent, age = _clock.uptime(), "0"
        else:
            age = f"{_clock.uptime() - self.first_sent + 0.001:.3f}"
        basis = {"Idempotency-Basis": self.basis} if self.basis else {}
        return {"Idempotency-Key": self.text, "Idempotency-Age": age, **basis}


@dataclasses.dataclass
class Response:
    status: int
    headers: dict[str, str]  # with names in lower case
    body: bytes = b""
    connection: Connection | None = None  # of a stream; the caller closes it

    def json(self) -> Any:
        try:
            return _numbers.loads(self.body.decode()) if self.body else None
        except ValueError as error:
            pass_interrupt(error)
        raise errors.Error(f"the response is not JSON: {self.body[:80]!r}; check the nodes' addresses")

    def error(self) -> errors.Error:
        with suppress(ValueError, LookupError, TypeError):
            error = errors.from_json(json.loads(self.body)["error"], self.status)
            error._headers = self.headers
            return error
        # A proxy or the HTTP server itself has answered.
        codes = {401: "unauthorized", 403: "forbidden", 408: "timeout", 413: "too_large", 429: "busy", 431: "too_large"}
        code = codes.get(self.status, "unavailable" if self.status >= 500 else "unknown")
        text = self.body[:200].decode(errors="replace").strip()
        message = f"received HTTP status {self.status} with {text!r}; check the address, certs= and any proxy"
        return errors.from_json({"code": code, "message": message}, self.status)


def backoff(failures: int, first: float = 0.02) -> float:
    """Return an exponential delay with jitter, of at most one second."""
    return min(1.0, first * (1 << min(failures, 16))) * _jitter.uniform(0.5, 1)


class _ThreadState(threading.local):
    in_transaction = False


@dataclasses.dataclass(frozen=True)
class Transport:
    """Immutable settings over a shared pool. It is safe with threads and after a fork."""

    pool: Pool
    token: str = dataclasses.field(repr=False)
    timeout: float
    attempt_timeout: float
    thread: _ThreadState = dataclasses.field(default_factory=_ThreadState)
    cluster: str = ""  # the ID that every request names
    generation: dict[str, str] | None = None  # the header that the requests of a fenced operation share
    bases: dict[frozenset[str], tuple[str, float]] = dataclasses.field(default_factory=dict, repr=False)  # _basis.py

    def for_cluster(self, origins: object) -> Transport:
        """Return a transport whose requests fail in any cluster but the one that gave this response to /v1/origins."""
        cluster = str(origins.get("cluster", "")) if isinstance(origins, dict) else ""
        self.pool.pin(cluster, origins, bool(self.token))
        return dataclasses.replace(self, cluster=cluster)

    def learn_nodes(self, node: Endpoint, timeout: float, cancel: Flag | None) -> None:
        """Ask a node for the cluster's nodes, unless it was asked recently. After a failure, the old list stays."""
        if link_to(node.host).is_full():  # the request would time out, and cost the caller an open connection
            return
        if not self.pool.should_ask(node):
            return
        with suppress(OSError, errors.Error):
            connection, headers = self.pool.take(node, timeout, fresh=False), self._headers(None)
            connection.silence, connection.deadline = timeout, time.monotonic() + timeout
            reply = self._exchange(connection, "GET", "/v1/origins", headers, b"", False, None, cancel, None)
            self.pool.learn(reply.json())

    def fenced(self, concurrent: bool = False) -> Transport:
        """Return a transport whose requests raise TooOld once a restore or a recovery has followed the first one."""
        if self.generation is not None:
            return self
        fenced = dataclasses.replace(self, generation=_ENCLOSING_FENCE.get() or {_GENERATION: "current"})
        if concurrent:  # none of them is the first
            fenced.request("GET", "/healthz")
        return fenced

    def within_fence(self, call: Callable[[], _T]) -> _T:
        """Extend this transport's fence to a call that uses another transport."""
        context = contextvars.copy_context()  # an interrupt cannot leave the variable set, as it could with `finally`
        context.run(_ENCLOSING_FENCE.set, self.generation)
        return context.run(call)

    def with_timeout(self, timeout: float) -> Transport:
        return dataclasses.replace(self, timeout=timeout)

    def urgent(self, timeout: float) -> Transport:
        """Return a transport that leaves time for a retry even with one address, which may be a load balancer's."""
        return dataclasses.replace(self, timeout=timeout, attempt_timeout=min(self.attempt_timeout, timeout / 3))

    def unguarded(self) -> Transport:
        """Return a transport that also works while the thread is in a transaction."""
        return dataclasses.replace(self, thread=_ThreadState())

    def refuse_in_transaction(self, what: str) -> None:
        if self.thread.in_transaction:
            raise errors.InvalidArgument(
                f"{what} would bypass the transaction that this thread is running; nothing was changed; "
                "use tx.block(...) or tx.table(...), or move the call out of the transaction"
            )

    def json(self, method: str, path: str, body: object = None, **options: Any) -> Any:
        """Send a JSON body, unless it is None, and return the decoded response. The options are those of `request`."""
        return self.request(method, path, b"" if body is None else _wire.dumps(body), **options).json()

    def pages(self, path: str, field: str, query: Mapping[str, object] | None = None) -> Iterator[Any]:
        """Yield the elements of a listing that continues through `next` and `from`."""
        parameters: dict[str, object] = {"limit": 1000, **(query or {})}
        fenced = self.fenced()
        while True:
            page = fenced.json("GET", path, query=parameters, like=f"page of {path}")
            yield from page[field]
            if not page.get("next"):
                return
            parameters["from"] = page["next"]

    def request(
        self,
        method: str,
        path: str,
        body: bytes | memoryview = b"",
        *,
        query: Mapping[str, object] | None = None,
        headers: Mapping[str, str] | None = None,
        repeat: Repeat | None = None,
        key: Key | None = None,
        only: Endpoint | None = None,
        wait: float = 0,
        begin: float | None = None,
        slow: bool = False,
        long: bool = False,
        stream: bool = False,
        into: memoryview | None = None,
        like: str = "",
        cancel: Flag | None = None,
        check: Callable[[Response], None] | None = None,
        outage: Callable[[errors.Error], None] | None = None,
    ) -> Response:
        """Try the nodes in turn until one gives a final response or the deadline passes.

        path:   built with `_wire.path`.
        repeat: the default is SAFE for reads, and KEYED for other methods.
        key:    lets a KEYED request continue an earlier one.
        only:   is the one node to try.
        wait:   how long the node may hold a long poll. It is added to the client's time limits, not to ?timeout=.
        begin:  the `time.monotonic` from which the timeout counts, if the request continues a call.
        slow:   transfers a body of any size, so only silence ends an attempt. It sends no ?timeout=.
        long:   the node's work grows with the data, and ?timeout= limits each step. An attempt lasts while the node
                answers health checks.
        stream: returns after the headers, with the open connection.
        into:   receives the body of a successful response.
        like:   names the requests whose responses predict the size of this one's. A large one waits for its turn.
        cancel: ends the request, like closing the pool.
        check:  inspects a successful response. An error that it raises counts as the node's answer to the attempt.
        outage: is told of each failed attempt that suggests more than one unreachable node, before any retry.
        """
        what = f"{method} {path}"
        self.refuse_in_transaction(what)
        repeat = repeat or (Repeat.SAFE if method in ("GET", "HEAD") else Repeat.KEYED)
        generation = self.generation or _ENCLOSING_FENCE.get()
        fields = self._headers(headers) | (generation or {})
        if repeat is Repeat.KEYED and "Idempotency-Key" not in fields:  # the age of such a key is not known
            key = key or Key()
        node = only or self.pool.preferred
        begin = time.monotonic() if begin is None else begin
        deadline = begin + wait + self.timeout
        # A hung node must leave time for another one.
        limit = min(self.attempt_timeout, self.timeout / (1 if only else min(self.pool.size, 3)))
        if link_to(node.host).is_full():  # the host is alive, and a retry would wait in the same queue
            limit *= 2
        failures: dict[Endpoint, errors.Error] = {}
        attempts, in_doubt = 0, False
        while True:
            self.learn_nodes(node, min(1.0, limit / 4), cancel)
            connection, turn = None, _turn(node, body, into, like)
            try:
                _check_cancel(cancel, what)
                if turn is not None and turn.size.bytes > SMALL:
                    waited = self._await_turn(turn, math.inf if slow else deadline, limit / 2, what, cancel)
                    deadline += waited if slow else 0

                started = time.monotonic()
                limit = max(min(limit, deadline - started), 0.01)
                silence = max(limit, deadline - started) if repeat is Repeat.NEVER else limit  # it has only one chance
                timeout = None if slow or stream else _node_timeout(silence)
                target = _wire.target(path, {"timeout": timeout, **(query or {})})
                connection = self.pool.take(node, limit, fresh=repeat is Repeat.NEVER)
                connection.silence, connection.deadline = silence + wait, max(deadline, started + limit + wait)
                if slow or long:
                    connection.deadline = math.inf
                alive = functools.partial(self.with_timeout(limit)._is_alive, node, cancel) if long else None
                fields |= key.headers() if key else {}
                response = self._exchange(connection, method, target, fields, body, stream, into, cancel, alive, turn)
                if generation is not None and _GENERATION.lower() in response.headers:
                    generation[_GENERATION] = response.headers[_GENERATION.lower()]
                    fields |= generation
                if check is not None:
                    check(response)
                return response
            except Crowded:
                raise _crowded(what, node, time.monotonic() - begin, in_doubt) from None
            except (OSError, errors.Error) as cause:
                pass_interrupt(cause)
                error = cause if isinstance(cause, errors.Error) else _network_error(cause)
            finally:
                if turn is not None:
                    turn.leave()
            _check_cancel(cancel, what)
            sent = connection is not None and error.status != OTHER_CLUSTER
            if sent and repeat is not Repeat.SAFE and error.code in MAYBE_APPLIED:
                in_doubt, deadline = True, min(deadline, started + _RETRY_WINDOW)
            if error.code not in TRANSIENT and not isinstance(error, errors.TLSError):
                if in_doubt and error.code in INCONCLUSIVE:
                    raise _unknown(what, str(error)) from error
                raise error
            lately = deadline - min(self.attempt_timeout, self.timeout / 2)
            if turn is not None and time.monotonic() >= deadline and turn.moved > lately:
                raise _too_slow(what, node, time.monotonic() - begin, in_doubt) from error
            timed_out = time.monotonic() - started >= 0.75 * limit
            if not only and not timed_out:
                patience = limit if _wrong_peer(error) else _EXPLORE_WAIT  # such a peer gets no retry
                self.pool.explore(self.attempt_timeout, min(patience, deadline - time.monotonic()), cancel)
            self.pool.failed(node)
            nodes = [only] if only else self.pool.endpoints
            if node in failures and time.monotonic() >= deadline and isinstance(error.__cause__, TimeoutError):
                if isinstance(failures[node].__cause__, ProtocolError):  # it says more than the end of the time
                    error = failures[node]
            if error.status or node not in failures or not failures[node].status:
                failures[node] = error
            if outage is not None and (error.status or failures.keys() >= set(nodes)):
                outage(failures[node])
            attempts += 1
            rejected = all(other in failures and _wrong_peer(failures[other]) for other in nodes)
            if rejected or in_doubt and repeat is Repeat.NEVER:
                break
            if attempts % len(nodes) == 0:
                self.pool.sleep(min(backoff(attempts // len(nodes) - 1), deadline - time.monotonic()), cancel)
            better = None
            if timed_out and not only and time.monotonic() < deadline:
                better = self._find_alive(node, failures, min(limit / 2, deadline - time.monotonic()), cancel)
                if better is None and outage is not None:
                    outage(failures[node])
            if time.monotonic() >= deadline:
                break
            node = only or better or self.pool.after(node)
            if timed_out:  # the cluster may be slow rather than broken
                limit *= 2
        unreached = [] if only else [other for other in self.pool.unreached if other not in failures]
        raise _exhausted(what, failures, unreached, time.monotonic() - begin, in_doubt) from error

    def _await_turn(self, turn: Turn, deadline: float, patience: float, what: str, cancel: Flag | None) -> float:
        """Wait until the link has room for a transfer, and return how long that took."""

        def sleep(seconds: float) -> None:
            self.pool.sleep(seconds, cancel)
            self.pool.check_open()
            _check_cancel(cancel, what)

        began = time.monotonic()
        turn.wait(deadline, patience, sleep)
        return time.monotonic() - began

    def _find_alive(
        self, suspect: Endpoint, tried: Container[Endpoint], wait: float, cancel: Flag | None
    ) -> Endpoint | None:
        """Switch to the best alternative to a node that has let an attempt time out. Return None if none answers."""
        survey = self.pool.survey(suspect, self._is_ready)
        survey.wait(min(wait, _SURVEY_WAIT), cancel)

        alive = [node for node in self.pool.successors(suspect) if node in survey.ready and node != suspect]
        if not alive:
            return None
        self.pool.preferred = best = max(alive, key=lambda node: (node not in tried, survey.ready[node]))
        return best

    def _is_ready(self, node: Endpoint) -> bool:
        """Ask a node whether it reaches its peers, and keep the connection. Raise an error if it does not answer."""
        connection = self.pool.take(node, self.attempt_timeout, fresh=True)
        try:
            connection.silence, connection.deadline = self.attempt_timeout, time.monotonic() + self.attempt_timeout
            status, _ = connection.exchange("GET", "/readyz", self._headers(None), b"")
            connection.read_all()
            if status == OTHER_CLUSTER:
                raise ConnectionError("another cluster answers at this address")
        except BaseException:
            connection.close()
            raise
        ready = status == 200
        self.pool.give_back(connection, last_resort=not ready)
        return ready

    def _is_alive(self, node: Endpoint, cancel: Flag | None) -> bool:
        try:
            self.request("GET", "/healthz", only=node, cancel=cancel)
        except errors.Error as error:
            pass_interrupt(error)
            return False
        return True

    def _headers(self, extra: Mapping[str, str] | None) -> dict[str, str]:
        headers = {"User-Agent": "dmalloc-python", **(extra or {})}
        if self.token:
            headers["Authorization"] = "Bearer " + self.token
        if self.cluster:
            headers["Cluster-Id"] = self.cluster
        if handle := pager_call.get():
            headers["Pager-Call"] = handle
        if not "".join(headers.values()).isprintable():
            name = next(name for name, value in headers.items() if not value.isprintable())
            raise errors.InvalidArgument(f"the value for the header {name} has control characters; remove them")
        return headers

    def _exchange(
        self,
        connection: Connection,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes | memoryview,
        stream: bool,
        into: memoryview | None,
        cancel: Flag | None,
        keep_waiting: Callable[[], bool] | None,
        turn: Turn | None = None,
    ) -> Response:
        try:
            if cancel is not None:
                cancel.callbacks.add(connection.interrupt)
                _check_cancel(cancel, method)
            response = Response(*connection.exchange(method, target, headers, body, keep_waiting, turn))
            if response.status >= 300 or not stream and into is None:
                response.body = connection.read_all()
                if turn is not None:
                    turn.size.note(len(response.body))
            elif into is not None:
                connection.read_into(into)
            elif response.headers.get("content-type", "").startswith("text/event-stream"):
                response.connection = connection
            else:
                raise ProtocolError("the response is not an event stream")
        except BaseException:
            connection.abandon()  # this also tells the node that nobody is waiting
            raise
        finally:
            if turn is not None:  # the caller repeats this, so one interrupt cannot leave the turn in its line
                turn.leave()
            if cancel is not None:
                cancel.callbacks.discard(connection.interrupt)
        if response.connection is None:
            if cancel is not None and cancel.is_set():  # the callback may still run
                connection.close()
            self.pool.give_back(connection)
        if response.status >= 300:
            raise response.error()
        return response


@functools.lru_cache(maxsize=16)
def _node_timeout(silence: float) -> str:
    """Return the ?timeout= of an attempt. The node gives up first, so that its explanation arrives."""
    return _wire.duration(min(0.8 * silence, _MAX_ATTEMPT), "timeout")


def _turn(node: Endpoint, body: bytes | memoryview, into: memoryview | None, like: str) -> Turn | None:
    """Return the turn of a request that may be a transfer."""
    if len(body) > SMALL:
        return Turn(link_to(node.host).outbound, Size(len(body)))
    if into is not None and len(into) > SMALL:
        return Turn(link_to(node.host).inbound, Size(len(into)))
    if like:
        return Turn(link_to(node.host).inbound, response_size(like))
    return None


def _check_cancel(cancel: Flag | None, what: str) -> None:
    if cancel is not None and cancel.is_set():
        raise errors.Closed(f"{what} was canceled")


def is_outage(error: errors.Error) -> bool:
    """Report whether a request has failed only because the cluster did not serve it in time."""
    last = error.__cause__ if isinstance(error, errors.OutcomeUnknown) else error
    return isinstance(last, errors.Error) and last.code in TRANSIENT and last.status != OTHER_CLUSTER


def until_no_conflict(transport: Transport, attempt: Callable[[], _T]) -> _T:
    """Repeat an optimistic operation while it raises Conflict, until the transport's timeout."""
    deadline = time.monotonic() + transport.timeout
    conflicts = 0
    while True:
        try:
            return attempt()
        except errors.Conflict:
            if time.monotonic() >= deadline:
                raise
        transport.pool.sleep(backoff(conflicts, first=0.002))
        conflicts += 1


def _network_error(cause: OSError) -> errors.Error:
    reason = getattr(cause, "reason", None) or ""
    error: errors.Error
    if isinstance(cause, ssl.SSLError) and any(word in reason for word in ("CERTIFICATE", "UNKNOWN_CA", "VERSION")):
        error = errors.TLSError(str(cause))
    elif isinstance(cause, TimeoutError):
        error = errors.Timeout("no response in time")
    else:
        error = errors.Unavailable(cause.strerror or str(cause))
    error.__cause__ = cause
    return error


def _wrong_peer(error: errors.Error) -> bool:
    return isinstance(error, errors.TLSError) or error.status == OTHER_CLUSTER


def _unknown(what: str, reason: str) -> errors.Error:
    # A node describes only one attempt, and addresses callers that manage their own idempotency keys.
    reason = re.sub("; (nothing was changed|retry with the same Idempotency-Key[^;]*)", "", reason)
    return errors.OutcomeUnknown(
        f"the outcome of {what} is unknown ({reason}); the change may have been applied, or may still be; "
        "read the data before you repeat the call"
    )


def _crowded(what: str, node: Endpoint, elapsed: float, in_doubt: bool) -> errors.Error:
    reason = f"the link to {node} was busy with this program's other transfers"
    if in_doubt:
        return _unknown(what, reason)
    return errors.Timeout(
        f"{what} failed after {elapsed:.1f} s: {reason}; nothing was changed; transfer less at once, or raise timeout"
    )


def _too_slow(what: str, node: Endpoint, elapsed: float, in_doubt: bool) -> errors.Error:
    reason = f"its bytes were still crossing the link to {node}; transfer less at once, or raise timeout"
    if in_doubt:
        return _unknown(what, reason)
    return errors.Timeout(f"{what} failed after {elapsed:.1f} s: {reason}")


def _listed(nodes: list[Endpoint]) -> str:
    more = f" and {len(nodes) - _MAX_LISTED} more" if len(nodes) > _MAX_LISTED else ""
    return ", ".join(map(str, nodes[:_MAX_LISTED])) + more


def _causes(failures: Mapping[Endpoint, errors.Error]) -> str:
    """Describe each distinct failure once, after the nodes at which it occurred."""
    nodes_by_cause: dict[str, list[Endpoint]] = {}
    for node, failure in failures.items():
        nodes_by_cause.setdefault(str(failure), []).append(node)
    return "; ".join(f"{_listed(nodes)}: {cause}" for cause, nodes in nodes_by_cause.items())


def _exhausted(
    what: str, failures: Mapping[Endpoint, errors.Error], unreached: list[Endpoint], elapsed: float, in_doubt: bool
) -> errors.Error:
    """Return the error of a request that no node has served. `unreached` has the known nodes that got no attempt."""
    reasons = _causes(failures)
    others = f"; the client could not reach {_listed(unreached)} either" if unreached else ""
    if in_doubt:
        return _unknown(what, reasons + others)
    best = max(failures.values(), key=lambda failure: failure.status is not None)  # a node knows more than a socket
    if best.status == OTHER_CLUSTER:  # every node says the same, including what to do
        return best
    advice = "check that these are the nodes' HTTP addresses, and run `dmalloc status`"
    if getattr(best.__cause__, "verify_code", None) in _HOST_MISMATCH:
        advice = (
            "the node's certificate does not list this host; connect by a name that it lists, "
            "or run `dmalloc certs DIR --renew` with all hosts in --hosts"
        )
    elif isinstance(best, errors.TLSError):
        advice = "check that the cluster uses TLS, and that certs= or DMALLOC_CERTS names its certificates"
    error = type(best)(f"{what} failed after {elapsed:.1f} s ({reasons}){others}; {advice}")
    error.status, error.details = best.status, best.details
    return error
