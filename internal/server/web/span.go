package web

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
)

// span is a part of a whole: the bytes from first on, n of them.
type span struct{ first, n uint64 }

func (s span) last() uint64 { return s.first + s.n - 1 }

// parseContentRange reads which part of a whole a body is: bytes 20-99/100, or bytes 20-99/* where nobody knows the
// whole (RFC 9110, 14.4).
func parseContentRange(s string) (span, error) {
	wrong := message.Errorf(message.InvalidArgument, "invalid header %s: expected bytes FIRST-LAST/LENGTH, such as bytes 20-99/100 or bytes 20-99/*; nothing was changed", header("Content-Range", s))
	unit, rest, _ := strings.Cut(strings.TrimSpace(s), " ")
	part, whole, ok := strings.Cut(strings.TrimSpace(rest), "/")
	if !strings.EqualFold(unit, "bytes") || !ok {
		return span{}, wrong
	}
	a, b, ok := strings.Cut(part, "-")
	first, err1 := digits(a)
	last, err2 := digits(b)
	if !ok || err1 != nil || err2 != nil || last < first || last-first+1 == 0 {
		return span{}, wrong
	}
	if whole != "*" {
		if length, err := digits(whole); err != nil || last >= length {
			return span{}, wrong
		}
	}
	return span{first, last - first + 1}, nil
}

// digits reads a number as RFC 9110 writes it: ParseUint would also take a sign.
func digits(s string) (uint64, error) {
	if s == "" || s[0] < '0' || s[0] > '9' {
		return 0, strconv.ErrSyntax
	}
	return strconv.ParseUint(s, 10, 64)
}

// parseRange reads which part of size bytes is asked for: bytes=20-99, bytes=20- or bytes=-80 (RFC 9110, 14.1.2). What
// asks for several parts, or in another unit, is answered with the whole, as the RFC allows: the status tells the reader.
func parseRange(s string, size uint64) (part span, whole bool, err error) {
	unit, set, ok := strings.Cut(strings.TrimSpace(s), "=")
	if !ok || !strings.EqualFold(strings.TrimSpace(unit), "bytes") || strings.Contains(set, ",") {
		return span{}, true, nil
	}
	a, b, ok := strings.Cut(strings.TrimSpace(set), "-")
	first, err1 := digits(a)
	last, err2 := digits(b)
	switch {
	case !ok || a != "" && err1 != nil || b != "" && err2 != nil || a == "" && b == "" || a != "" && b != "" && last < first:
		return span{}, false, &failure{http.StatusRequestedRangeNotSatisfiable, message.InvalidArgument.String(), header("Range", s) + " is not a valid range; use bytes=20-99, bytes=20- or bytes=-80"}
	case a == "": // the last bytes
		part = span{size - min(last, size), min(last, size)}
	case first < size:
		part = span{first, size - first}
		if b != "" {
			part.n = min(part.n, last-first+1)
		}
	}
	if part.n == 0 {
		return span{}, false, &failure{http.StatusRequestedRangeNotSatisfiable, message.OutOfBounds.String(), fmt.Sprintf("%s is outside the %d readable bytes", header("Range", s), size)}
	}
	return part, false, nil
}

// rangeAsked is the Range of a read, "" if all of it is asked for. If-Range names a version that its sender has a part
// of, and what is here has no versions to compare: it gets the whole.
func (c *call) rangeAsked() string {
	if c.r.Method != http.MethodGet || len(c.r.Header["If-Range"]) > 0 {
		return ""
	}
	return c.r.Header.Get("Range")
}

// placed is where the body of a write goes, and how long it must be: -1 if nobody knows. It goes to the address in the
// path, or behind it if Content-Range says so.
func (c *call) placed(x message.Allocation, a message.Addr, length int64) (message.Addr, int64, error) {
	all := c.r.Header.Values("Content-Range")
	if len(all) == 0 {
		return a, length, client.Fits(x, "write", a, uint64(max(length, 1)))
	}
	part, err := parseContentRange(strings.Join(all, ", "))
	if err == nil {
		err = client.Fits(x, "write", a, 1)
	}
	if err != nil {
		return 0, 0, err
	}
	if length >= 0 && uint64(length) != part.n {
		return 0, 0, unequal(all[0], part.n, uint64(length))
	}
	if room := x.Size - uint64(a-x.Address); part.first >= room || part.n > room-part.first {
		return 0, 0, message.Errorf(message.OutOfBounds, "%s extends past the end of the allocation: %s is %d bytes long, with %d remaining from %s; nothing was changed", header("Content-Range", all[0]), x.Address, x.Size, room, a)
	}
	return a + message.Addr(part.first), int64(part.n), nil
}

func unequal(asked string, want, have uint64) error {
	return message.Errorf(message.InvalidArgument, "%s specifies %d bytes, but the body has %d; nothing was changed", header("Content-Range", asked), want, have)
}
