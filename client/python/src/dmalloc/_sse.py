"""An incremental parser for server-sent events."""

from __future__ import annotations

from typing import NamedTuple

from ._http import ProtocolError

MAX_EVENT = 32 << 20  # well above the JSON of the largest document


class Event(NamedTuple):
    kind: str
    data: str | None  # None in a block that only sets the id
    id: str | None


class Parser:
    def __init__(self) -> None:
        self._line = bytearray()
        self._after_cr = False
        self._begin_event()

    def _begin_event(self) -> None:
        self._kind = ""
        self._data: list[str] = []
        self._id: str | None = None
        self._size = 0

    def feed(self, chunk: bytes) -> list[Event]:
        """Return the events that the chunk completes. A chunk is not empty, and may end anywhere."""
        skip, self._after_cr = self._after_cr and chunk.startswith(b"\n"), chunk.endswith(b"\r")
        events = []
        for part in chunk[skip:].splitlines(keepends=True):  # unlike str, bytes are split only at CR and LF
            self._size += len(part)
            if self._size > MAX_EVENT:
                raise ProtocolError(f"the stream has an event of more than {MAX_EVENT} bytes")
            self._line += part.rstrip(b"\r\n")
            if not part.endswith((b"\r", b"\n")):
                break
            if self._line:
                self._field(self._line.decode(errors="replace"))
                self._line.clear()
                continue
            if self._data or self._id is not None:
                events.append(Event(self._kind or "message", "\n".join(self._data) if self._data else None, self._id))
            self._begin_event()
        return events

    def _field(self, line: str) -> None:
        name, _, value = line.partition(":")
        value = value.removeprefix(" ")
        if name == "event":
            self._kind = value
        elif name == "data":
            self._data.append(value)
        elif name == "id" and "\0" not in value:
            self._id = value
