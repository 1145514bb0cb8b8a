"""Turns the arguments of `connect` and the environment into addresses and credentials."""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Iterable
from typing import NamedTuple, TypeAlias
from urllib.parse import urlsplit

from ._interrupts import pass_interrupt
from .errors import InvalidArgument, TLSError

Path: TypeAlias = "str | os.PathLike[str]"


class Endpoint(NamedTuple):  # unlike a dataclass, it is hashed and compared without running Python code
    host: str
    port: int
    secure: bool
    cluster: str = ""  # for an address that the caller did not give: the cluster that must answer there
    node: int | None = None  # for an address that was guessed: the node that must answer there

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_endpoints(nodes: str | Iterable[str], secure: bool) -> list[Endpoint]:
    """Parse addresses and URLs. `secure` applies to those without a scheme."""
    words = [word.strip() for word in (nodes.split(",") if isinstance(nodes, str) else nodes)]
    endpoints = list(dict.fromkeys(_parse_endpoint(word, secure) for word in words if word))
    if not endpoints:
        raise InvalidArgument('the list of nodes is empty; give their HTTP addresses, such as "a:8000,b:8000"')
    return endpoints


def _parse_endpoint(word: str, secure: bool) -> Endpoint:
    if "@" in word:  # the message must not repeat a password
        raise InvalidArgument("a node's address cannot contain credentials; pass token= instead")
    invalid = InvalidArgument(f"invalid node address {word!r}: expected HOST:PORT, or an http or https URL of a host")
    try:
        url = urlsplit(word if "://" in word else "//" + word)
        port = {"": 8000, "http": 80, "https": 443}[url.scheme] if url.port is None else url.port
        # A node's own DMALLOC_HTTP is often ":8000".
        host = (url.hostname or ("localhost" if url.port else "")).encode("idna").decode()
    except (ValueError, KeyError) as error:
        pass_interrupt(error)
        raise invalid from None
    if url.scheme not in ("", "http", "https") or url.path not in ("", "/") or url.query or url.fragment:
        raise invalid
    if not port or not word.isprintable() or not re.fullmatch(r"[\w.:%-]+", host):
        raise invalid
    return Endpoint(host, port, url.scheme == "https" if url.scheme else secure)


def check_token(token: str) -> str:
    token = token.strip()
    if not token.isprintable() or " " in token:
        raise InvalidArgument("the token contains spaces or control characters; pass it alone, without its role")
    return token


def tls_context(certs: Path | None, ca: Path | None, cert: Path | None, key: Path | None) -> ssl.SSLContext:
    """Load a directory that `dmalloc certs` wrote. Individual files override those in the directory."""
    if key and not cert:
        raise InvalidArgument("key= was given without its certificate; pass cert= as well")
    if certs:
        ca = ca or os.path.join(certs, "ca.crt")
        if not cert:
            cert, key = os.path.join(certs, "client.crt"), os.path.join(certs, "client.key")
    loading = f"the CA certificate {ca}"
    try:
        context = ssl.create_default_context(cafile=ca)
        if cert:
            loading = f"the certificate {cert} with the key {key or cert}"
            context.load_cert_chain(cert, key)
    except OSError as error:
        pass_interrupt(error)
        raise TLSError(f"cannot load {loading}: {error}; use the files that `dmalloc certs` wrote") from error
    return context
