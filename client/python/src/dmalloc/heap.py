"""The connection to a cluster, from which all other objects come."""

from __future__ import annotations

import base64
import contextlib
import os
import ssl
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Literal, TypeVar

from . import _config, _discovery, _wire, batches, blocks, locks, tables, transactions
from ._array_store import ArrayStore
from ._interrupts import suppress
from ._pool import Pool
from ._transport import Repeat, Transport, until_no_conflict
from .blocks import Block
from .errors import Error, InvalidArgument, Missing
from .locks import Lock, LockInfo
from .namespaces import DocumentWatch, Namespace, NamespaceInfo
from .pagers import Activity, Handler, Handlers, Pager
from .tables import Table

if TYPE_CHECKING:
    from numpy.typing import ArrayLike, NDArray

    from .arrays import Array

_T = TypeVar("_T")
_DEFAULT_NODE = "localhost:8000"


def connect(
    nodes: str | Iterable[str] | None = None,
    *,
    token: str | None = None,
    certs: _config.Path | None = None,
    ca: _config.Path | None = None,
    cert: _config.Path | None = None,
    key: _config.Path | None = None,
    ssl_context: ssl.SSLContext | None = None,
    timeout: _wire.Duration = 30,
    attempt_timeout: _wire.Duration = 3,
) -> Heap:
    """Connect to a cluster, and check that a node accepts the credentials.

    nodes:            HTTP addresses or URLs, as a list or separated by commas. The default is $DMALLOC_HTTP, or
                      localhost:8000. They are tried in order, and the client learns the other nodes from them.
    token:            the default is $DMALLOC_TOKEN.
    certs:            a directory with ca.crt, client.crt and client.key. The default is $DMALLOC_CERTS.
    ca, cert, key:    the same files individually.
    ssl_context:      replaces all of those.
    timeout:          the seconds for each request, including its retries.
    attempt_timeout:  the seconds that a node may be silent before the client tries another. The client
                      prefers a node that answers a probe, and doubles this limit for the next attempt.
    """
    files = any((certs, ca, cert, key))
    if files and ssl_context:
        raise InvalidArgument("ssl_context cannot be combined with certs, ca, cert or key; load those into the context")
    explicit = files or ssl_context is not None
    if certs is None and not explicit:
        certs = os.environ.get("DMALLOC_CERTS")
    if nodes is None:
        nodes = os.environ.get("DMALLOC_HTTP") or None
    endpoints = _config.parse_endpoints(_DEFAULT_NODE if nodes is None else nodes, secure=explicit or bool(certs))
    if explicit and not all(endpoint.secure for endpoint in endpoints):
        raise InvalidArgument("certificates were given, but an http:// URL would not use them; write https://")
    if ssl_context is None and any(endpoint.secure for endpoint in endpoints):
        ssl_context = _config.tls_context(certs, ca, cert, key)
    transport = Transport(
        Pool(endpoints, ssl_context),
        _config.check_token(os.environ.get("DMALLOC_TOKEN", "") if token is None else token),
        _positive(timeout, "timeout"),
        _positive(attempt_timeout, "attempt_timeout"),
    )
    if nodes is None:
        transport.pool.candidates = _discovery.local_nodes(endpoints[0])
    try:
        origins = transport.json("GET", "/v1/origins")  # every token may use this route, and it needs no majority
    except BaseException:
        transport.pool.close()
        raise
    return Heap(transport.for_cluster(origins), set())


def _positive(value: _wire.Duration, what: str) -> float:
    seconds = _wire.seconds(value, what)
    if not seconds:
        raise InvalidArgument(f"{what} is 0, which leaves no time for a request; give a positive number of seconds")
    return seconds


class Heap:
    """A cluster's memory, as `connect` returns it. Threads can share it, and it keeps working after a fork."""

    def __init__(self, transport: Transport, held: set[Lock]) -> None:
        self._transport = transport
        self._held = held
        self._arrays = ArrayStore(transport, held)

    def __repr__(self) -> str:
        return f"<dmalloc.Heap {','.join(map(str, self._transport.pool.given))}>"

    def with_timeout(self, timeout: _wire.Duration) -> Heap:
        """Return a heap with the same connections and another timeout. Objects that come from it use that timeout."""
        return Heap(self._transport.with_timeout(_positive(timeout, "timeout")), self._held)

    def close(self) -> None:
        """Release the locks, end the watches and pending requests, and close the connections. No memory is freed."""
        try:
            for lock in self._held.copy():
                with suppress(Error):  # then it expires
                    lock.release()
        finally:
            self._transport.pool.close()

    def __enter__(self) -> Heap:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    # Blocks and names

    def malloc(self, size: int, *, name: str | None = None, acks: Literal["majority", "all"] | None = None) -> Block:
        """Allocate zero-filled memory. `acks` is how many replicas must store each change to it."""
        return blocks.allocate(self._transport, size, name, acks)

    def create_block(self, name: str, size: int, *, acks: Literal["majority", "all"] | None = None) -> Block:
        """Allocate a named block unless it exists, and return it. Its attribute `created` says which happened.

        An existing block keeps its contents. Raise Taken if it has another size, or lacks the given `acks`.
        """
        return blocks.create(self._transport, name, size, acks)

    def block(self, where: int | str) -> Block:
        """Return the whole block that has a name or contains an address, or raise NotAllocated."""
        return blocks.look_up(self._transport, where)

    def blocks(self) -> Iterator[Block]:
        """Iterate over all blocks in the order of their addresses."""
        for row in self._transport.pages("/v1/allocations", "allocations", {"state": "allocated"}):
            yield blocks.from_json(self._transport, row)

    def names(self) -> dict[str, int]:
        """Return the address of each named block."""
        return blocks.names(self._transport)

    def remove_name(self, name: str) -> None:
        """Remove a name without freeing its block."""
        self._transport.request("DELETE", _wire.path("/v1/names", name))

    # Batches. They take any number of elements, are not atomic, and raise BatchError if some elements fail.

    def malloc_batch(self, sizes: Iterable[int]) -> list[Block]:
        """Allocate a zero-filled block of each size. After a BatchError, its `results` have the blocks that exist."""
        return batches.allocate(self._transport, sizes)

    def free_batch(self, blocks: Iterable[Block]) -> None:
        """Free many blocks. Raise BatchError if some cannot be freed."""
        batches.free(self._transport, blocks)

    def write_batch(self, writes: Iterable[tuple[Block, int, _wire.Buffer]]) -> None:
        """Perform each (block, offset, data); overlapping writes keep their order. Raise BatchError if some fail."""
        batches.write(self._transport, writes)

    def read_batch(self, reads: Iterable[tuple[Block, int, int]]) -> list[bytes]:
        """Return the bytes of each (block, offset, size), not from one instant. Raise BatchError if some fail."""
        return batches.read(self._transport, reads)

    # Registers

    def read_register(self, number: int) -> bytes:
        """Return a register's value, or raise NotWritten."""
        result = self._transport.json("GET", f"/read/{_wire.uint64(number, 'register number'):d}")
        return base64.b64decode(result["data"]) if "data" in result else _wire.utf8(result["value"])

    def write_register(self, number: int, value: _wire.Buffer) -> None:
        """Set a register to up to 1 MiB of bytes. A str is stored as UTF-8."""
        data = _wire.b64(_wire.utf8(value) if isinstance(value, str) else value)
        body = {"addr": f"{_wire.uint64(number, 'register number'):d}", "data": data}
        # The arguments are valid, so this error means that the cluster has signed registers, which take no keys.
        with contextlib.suppress(InvalidArgument):
            self._transport.json("POST", "/write", body)
            return
        self._transport.json("POST", "/write", body, repeat=Repeat.NEVER)

    # Tables and transactions

    def create_table(self, name: str, keys: str = "text", values: Any = "any") -> Table:
        """Create a table unless it exists, or add optional fields to its value type."""
        return tables.create(self._transport, name, keys, values)

    def table(self, name: str) -> Table:
        """Open an existing table, or raise Missing. Open it again after its type has changed."""
        return tables.look_up(self._transport, name)

    def tables(self) -> dict[str, Table]:
        """Return all tables by name."""
        return tables.list_all(self._transport)

    def atomically(self, function: Callable[[transactions.Transaction], _T]) -> _T:
        """Run a function in a transaction, and return its result. If it raises, nothing is changed.

        After a conflict the function runs again, until the timeout, so it should have no other effects.
        """
        return transactions.run(self._transport, function)

    # Locks

    def lock(
        self,
        name: str,
        ttl: _wire.Duration = 10,
        *,
        wait: _wire.Duration | None = None,
        holder: str | None = None,
        on_lost: Callable[[Lock], object] | None = None,
    ) -> Lock:
        """Return a lock that is not acquired yet.

        ttl:      how long the lock outlasts a holder that stops renewing it.
        wait:     how long to wait for another holder or the end of an outage; the default is forever. With 0, only
                  the timeout limits the one attempt.
        holder:   a label that others see; the default is HOST:PID.
        on_lost:  called once, on the renewing thread, when it finds the lock lost.
        """
        return Lock(self._transport, self._held, name, ttl, wait, holder, on_lost)

    def lock_info(self, name: str) -> LockInfo | None:
        """Return who holds a lock, or None if it is free."""
        try:
            return locks.info(self._transport.json("GET", _wire.path("/v1/locks", name)))
        except Missing:
            return None

    def locks(self) -> Iterator[LockInfo]:
        """Iterate over the held locks in the order of their names."""
        return map(locks.info, self._transport.pages("/v1/locks", "locks"))

    def break_lock(self, name: str, token: int) -> None:
        """Release someone else's lock, or raise Fenced if the token no longer holds it."""
        self._transport.request("DELETE", _wire.path("/v1/locks", name), query={"token": token})

    # Documents

    def create_namespace(
        self, name: str, pager: str | None = None, options: Mapping[str, Any] | None = None
    ) -> Namespace:
        """Create a namespace, by default with the pager "cluster".

        An existing one is left as it is, unless you give `pager`, which replaces its pager and options, or `options`.
        """
        if pager is None:
            existing = self.namespaces().get(name)
            if existing and options is None:
                return self.namespace(name)
            pager = existing.pager if existing else "cluster"
        body: dict[str, object] = {"pager": pager} if options is None else {"pager": pager, "options": options}
        self._transport.json("PUT", _wire.path("/v1/namespaces", name), body)
        return self.namespace(name)

    def namespace(self, name: str) -> Namespace:
        """Return a namespace without checking that it exists, which a scoped token could not do."""
        return Namespace(self._transport, name)

    def pager(
        self,
        namespace: str,
        *,
        load: Handler | None = None,
        write: Handler | None = None,
        unwatch: Handler | None = None,
        active: Activity | None = None,
        ttl: _wire.Duration = 3,
        holder: str | None = None,
    ) -> Pager:
        """Return a pager for a namespace that was created with the pager "custom". `serve` or `with` starts it.

        load:    answers the calls "read" and "watch".
        write:   answers "put", "edit" and "delete". Without it, all writes are rejected.
        unwatch: answers "unwatch". When the instance stops serving, it is called for each watched document.
        active:  runs in a thread while this instance serves, with the options and an Event that tells it to return.
        ttl:     how long a standby waits after this instance has crashed.
        holder:  names this instance in errors and listings; the default is HOST:PID.

        Handlers run in threads, and get a PagerCall. They return None to accept a write or keep what is cached, or a
        Document or its entries to store that instead. They can raise NoDocument or Rejected. With any other exception,
        the client gets PagerUnavailable and the exception's text.
        """
        handlers = Handlers(load, write, unwatch, active)
        return Pager(self._transport, namespace, lambda name: self.lock(name, ttl, wait=0, holder=holder), handlers)

    def namespaces(self) -> dict[str, NamespaceInfo]:
        """Describe all namespaces by name."""
        rows = self._transport.json("GET", "/v1/namespaces")["namespaces"]
        return {row["name"]: NamespaceInfo(row["name"], row["pager"], row.get("options") or {}) for row in rows}

    def watch_documents(self, *names: str, sync: bool = False, retry_forever: bool = False) -> DocumentWatch:
        """Like `Namespace.watch`, for names of the form NAMESPACE/ID."""
        return DocumentWatch(self._transport, names, sync, retry_forever)

    # Arrays

    def put_array(self, name: str, array: ArrayLike) -> None:
        """Store a NumPy array, or replace it atomically. A replacement briefly needs space for both versions."""
        from . import arrays

        arrays.put(self._arrays, name, array)

    def get_array(self, name: str) -> Array:
        """Open an array without reading its elements, or raise Missing."""
        from .arrays import Array

        return until_no_conflict(self._transport, lambda: Array(self._arrays, name))

    def read_array(self, name: str, index: Any = ...) -> Any:
        """Return a writable `get_array(name)[index]`, starting again if the array is replaced during the read."""

        def attempt() -> Any:
            return self.get_array(name)._select(index)

        return until_no_conflict(self._transport, attempt)

    def map_array(self, name: str) -> NDArray[Any]:
        """Return a writable array directly on cluster memory. Raise Unsupported outside of `dmalloc run`."""
        return until_no_conflict(self._transport, lambda: self.get_array(name)._map())

    def sync_array(self, array: NDArray[Any]) -> None:
        """Wait until a majority of the replicas has a mapped array, or a view of one, on disk."""
        from . import arrays

        arrays.sync(array)

    def delete_array(self, name: str) -> None:
        """Delete an array and free its memory, or raise Missing."""
        self._arrays.delete(name)

    def arrays(self) -> list[str]:
        """Return the names of all arrays, in order."""
        return self._arrays.names()

    def collect_arrays(self) -> int:
        """Free the versions that crashed writers left, or that were replaced while mapped, and return their number."""
        return self._arrays.collect()
