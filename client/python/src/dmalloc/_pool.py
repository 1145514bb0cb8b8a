"""The connections to a cluster, and the choice of the node."""

from __future__ import annotations

import functools
import math
import random
import ssl
import time
import weakref
from collections import deque
from collections.abc import Callable

from . import _discovery, _fork
from ._config import Endpoint
from ._http import Connection
from ._interrupts import Flag, Task, pass_interrupt, suppress
from ._survey import Survey
from .errors import Closed, from_json

_MAX_IDLE = 16  # connections per node
_IDLE_TIME = 30.0  # a node closes an idle connection after 60 s
_LEARN_INTERVAL = 5.0  # between requests for one node's list of nodes
_EXPLORE_INTERVAL = 1.0
_MAX_PROBES = 16  # at a time
_BALANCER_PROBES = 4  # of a single address, where each connection may lead to another node
_SURVEY_LIFETIME = 1.0


class Pool:
    """All threads use one node until it fails, so a hung node delays each of them only once.

    The addresses that the cluster lists are only candidates: through a tunnel, they may lead nowhere or to something
    else. Requests use one after `explore` has reached the cluster there, and each new connection checks that again.

    It has no mutex, which an interrupt could leave locked. A connection belongs to the thread that pops it.
    """

    def __init__(self, endpoints: list[Endpoint], tls: ssl.SSLContext | None) -> None:
        self.given = endpoints
        self.candidates: list[Endpoint] = []
        self.preferred = endpoints[0]
        self._cluster = ""
        self._has_token = False
        self._learns = False
        self._secure = any(node.secure for node in endpoints)
        self._reached: set[Endpoint] = set()
        self._asked: dict[Endpoint, float] = {}
        self._tls = tls
        self._closed = Flag()
        self._after_fork()
        _fork.register(self)

    def _after_fork(self) -> None:
        self._idle: dict[Endpoint, deque[tuple[Connection, float]]] = {}
        self._busy: set[weakref.ref[Connection]] = set()
        self._probes: tuple[float, list[Task]] = (-math.inf, [])  # when they began
        self._survey: Survey | None = None

    def __reduce__(self) -> str:
        raise TypeError("cannot pickle a dmalloc heap or its objects; pass a name, and open it in the other process")

    @property
    def endpoints(self) -> list[Endpoint]:
        return self.given + [node for node in self.candidates if node in self._reached]

    @property
    def unreached(self) -> list[Endpoint]:
        """The candidates that get no requests, because no probe has reached them."""
        return [node for node in self.candidates if node not in self._reached]

    @property
    def size(self) -> int:
        return len(self.given) + len(self.candidates)

    def pin(self, cluster: str, origins: object, has_token: bool) -> None:
        """Bind the pool to the cluster that gave the first response to /v1/origins."""
        self._cluster, self._has_token = cluster, has_token
        # A port that no node has belongs to a proxy or a port mapping, which the client must not bypass.
        ports = {node.port for node in _discovery.parse_origins(origins, self._secure)}
        self._learns = bool(cluster) and any(node.port in ports for node in self.endpoints)
        self._asked[self.preferred] = time.monotonic()
        self.candidates = [node for node in self.candidates if node.cluster == cluster]
        self.learn(origins)

    def should_ask(self, node: Endpoint) -> bool:
        """Report whether it is the caller's turn to get a node's list for `learn`."""
        due = self._learns and time.monotonic() - self._asked.get(node, -math.inf) >= _LEARN_INTERVAL
        if due:
            self._asked[node] = time.monotonic()
        return due

    def learn(self, origins: object) -> None:
        """Replace the candidates with the nodes in a response to /v1/origins."""
        nodes = _discovery.parse_origins(origins, self._secure)
        if self._learns and nodes:
            before, new = self.candidates, [node for node in dict.fromkeys(nodes) if node not in self.given]
            self.candidates = [node._replace(cluster=self._cluster) for node in new]
            for removed in set(before) - set(self.candidates):
                self.failed(removed)

    def explore(self, timeout: float, wait: float, cancel: Flag | None) -> None:
        """Probe the unused candidates in the background, and wait until the probes end or are `wait` seconds old."""
        began, probes = self._probes
        running = not all(probe.done.is_set() for probe in probes)
        if time.monotonic() - began >= (timeout if running else _EXPLORE_INTERVAL) or not probes:
            nodes = self.unreached
            random.SystemRandom().shuffle(nodes)
            probes = [Task("dmalloc-probe", functools.partial(self._probe, n, timeout)) for n in nodes[:_MAX_PROBES]]
            began = time.monotonic()
            self._probes = began, probes
            for probe in probes:
                probe.start()
        for probe in probes:
            probe.done.wait(began + wait - time.monotonic(), unless=cancel)

    def _probe(self, node: Endpoint, timeout: float) -> None:
        with suppress(OSError, Closed):
            self.take(node, timeout, fresh=True).close()

    def survey(self, suspect: Endpoint, is_ready: Callable[[Endpoint], bool]) -> Survey:
        """Start a survey of the alternatives to a node, or join that of another thread."""
        nodes = [node for node in self.given + self.candidates if node != suspect]
        random.SystemRandom().shuffle(nodes)
        del nodes[_MAX_PROBES:]
        # The only address may be that of a load balancer. New connections to it may reach other nodes, so probe it
        # several times. A successful probe provides one connection, which only one thread can use.
        alone = self.endpoints == [suspect]
        if alone:
            nodes += [suspect] * _BALANCER_PROBES

        survey = self._survey
        recent = survey is not None and time.monotonic() - survey.began < _SURVEY_LIFETIME
        if survey is None or not recent or survey.suspect != suspect or (alone and survey.answered.is_set()):
            survey = self._survey = Survey(suspect, nodes, is_ready)
            survey.start()
        return survey

    def successors(self, node: Endpoint) -> list[Endpoint]:
        """Return the nodes in use in the order in which they follow a node, even if that one no longer is in use."""
        nodes = self.given + [other for other in self.candidates if other in self._reached or other == node]
        first = nodes.index(node) + 1 if node in nodes else 0
        return nodes[first:] + nodes[:first]

    def after(self, node: Endpoint) -> Endpoint:
        return self.successors(node)[0]

    def failed(self, endpoint: Endpoint) -> None:
        if self.preferred == endpoint:
            self.preferred = self.after(endpoint)
        self._close_idle(endpoint)  # after a host has crashed, each of them would hang

    def take(self, endpoint: Endpoint, timeout: float, fresh: bool) -> Connection:
        self.check_open()
        connection = None if fresh else self._take_idle(endpoint)
        if connection is not None:
            return self._track(connection)
        try:
            connection = self._track(Connection.open(endpoint, self._tls, timeout))
            connection.silence, connection.deadline = timeout, time.monotonic() + timeout
            if not self._check_peer(connection):
                connection.close()
                connection = self._track(Connection.open(endpoint, self._tls, timeout))
        except BaseException:
            self._reached.discard(endpoint)
            if connection is not None:
                connection.close()
            raise
        self._reached.add(endpoint)
        return connection

    def _check_peer(self, connection: Connection) -> bool:
        """Raise an error if a new connection leads out of the cluster. Report whether the check has left it open."""
        if cluster := connection.endpoint.cluster:
            if not _discovery.is_member(connection, cluster):
                raise ConnectionError("no node of this cluster answers at this address")
        elif self._cluster and self._has_token:  # it may be a proxy, so only a refusal counts
            if _discovery.refuses(connection, self._cluster):
                message = (
                    f"another cluster now answers at {connection.endpoint}; nothing was changed; "
                    "restart the original nodes with their data directories, or connect again to use the new cluster"
                )
                raise from_json({"code": "unavailable", "message": message}, _discovery.OTHER_CLUSTER)
            return connection.reusable
        return True

    def _track(self, connection: Connection) -> Connection:
        self._busy.add(weakref.ref(connection, self._busy.discard))
        if self._closed.is_set():  # close may not have seen it
            connection.close()
            self.check_open()
        return connection

    def _take_idle(self, endpoint: Endpoint) -> Connection | None:
        while True:
            try:
                connection, since = self._idle[endpoint].pop()
            except LookupError as error:
                pass_interrupt(error)
                return None
            if time.monotonic() - since < _IDLE_TIME and connection.still_open():
                return connection
            connection.close()

    def give_back(self, connection: Connection, last_resort: bool = False) -> None:
        """Keep a connection whose exchange has ended normally. Any other connection is just closed."""
        self._busy.discard(weakref.ref(connection))
        idle = self._idle.setdefault(connection.endpoint, deque())
        if connection.reusable and len(idle) < _MAX_IDLE:
            (idle.appendleft if last_resort else idle.append)((connection, time.monotonic()))
        else:
            connection.close()
        if self._closed.is_set():
            self._close_idle(connection.endpoint)

    def sleep(self, seconds: float, cancel: Flag | None = None) -> None:
        """Wait, but no longer than the pool is open."""
        self._closed.wait(seconds, unless=cancel)

    def check_open(self) -> None:
        if self._closed.is_set():
            raise Closed("the heap has been closed; call dmalloc.connect again")

    def close(self) -> None:
        self._closed.set()
        for reference in self._busy.copy():
            if connection := reference():
                connection.interrupt()
        for endpoint in self._idle.copy():
            self._close_idle(endpoint)

    def _close_idle(self, endpoint: Endpoint) -> None:
        with suppress(LookupError):
            while True:
                self._idle[endpoint].pop()[0].close()
