"""Finds addresses that may lead to further nodes, and checks where they lead before they get any credentials."""

from __future__ import annotations

import os
import re
import socket
import stat
import sys
from pathlib import Path
from typing import Any

from ._config import Endpoint, parse_endpoints
from ._http import Connection
from ._interrupts import suppress
from .errors import InvalidArgument

OTHER_CLUSTER = 421  # the status with which a node refuses a request for another cluster


def parse_origins(response: Any, secure: bool) -> list[Endpoint]:
    """Return the nodes in a response to /v1/origins, without those that would turn TLS on or off."""
    nodes = []
    with suppress(LookupError, TypeError):
        for origin in response["origins"]:
            with suppress(InvalidArgument):
                nodes += parse_endpoints([str(origin)], secure)
    return [node for node in nodes if node.secure == secure]


def refuses(connection: Connection, cluster: str) -> bool:
    """Report whether the peer refuses requests for a cluster. This needs no token."""
    status, _ = connection.exchange("GET", "/healthz", {"Cluster-Id": cluster}, b"")
    connection.read_all()
    return status == OTHER_CLUSTER


def is_member(connection: Connection, cluster: str) -> bool:
    """Report whether the peer is a node of a cluster. Any web server accepts its ID; only a node refuses another."""
    if not refuses(connection, os.urandom(8).hex()):
        return False
    status, _ = connection.exchange("GET", "/healthz", {"Cluster-Id": cluster}, b"")
    body, node = connection.read_all(), connection.endpoint.node
    if node is not None and not re.search(rb'"node": ?%d\b' % node, body):  # its node 0 has another port
        return False
    return status != OTHER_CLUSTER and connection.reusable


def local_nodes(first: Endpoint) -> list[Endpoint]:
    """Return where this user's running nodes listen if `first` is their node 0: node i has its port plus i.

    The names of their control sockets have the IDs. See internal/preload/ctlsock, which chooses the directories.
    """
    if sys.platform != "linux":
        return []
    directories = [f"/tmp/.dmalloc.{os.getuid()}", os.path.expanduser(f"~/.dmalloc.{socket.gethostname()}")]
    if runtime := os.environ.get("XDG_RUNTIME_DIR"):
        directories.append(runtime + "/dmalloc")
    nodes = set()
    for directory in filter(_is_private, map(Path, directories)):
        for path in directory.glob("*.sock.lock"):
            match = re.fullmatch(r"([0-9a-f]{16})-([1-9][0-9]{0,3})\.sock\.lock", path.name)
            if match and _is_locked(path):
                number = int(match[2])
                nodes.add(first._replace(port=first.port + number, cluster=match[1], node=number))
    return sorted(nodes, key=lambda node: node.port)


def _is_private(directory: Path) -> bool:
    with suppress(OSError):
        info = directory.lstat()
        return stat.S_ISDIR(info.st_mode) and info.st_uid == os.getuid() and not info.st_mode & 0o077
    return False


def _is_locked(path: Path) -> bool:
    with suppress(OSError), path.open("rb") as file:
        try:
            os.lockf(file.fileno(), os.F_TEST, 1)
        except (PermissionError, BlockingIOError):
            return True
    return False
