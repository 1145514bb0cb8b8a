package web

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
)

// byteRange is a part of a whole: the bytes from first on, n of them.
type byteRange struct{ first, length uint64 }

func (s byteRange) last() uint64 { return s.first + s.length - 1 }

// parseContentRange reads which part of a whole a body is: bytes 20-99/100, or bytes 20-99/* where nobody knows the
// whole (RFC 9110, 14.4).
func parseContentRange(s string) (byteRange, error) {
	wrong := message.Errorf(message.InvalidArgument, "invalid header %s: expected bytes FIRST-LAST/LENGTH, such as bytes 20-99/100 or bytes 20-99/*; nothing was changed", formatHeader("Content-Range", s))
	unit, rest, _ := strings.Cut(strings.TrimSpace(s), " ")
	part, whole, ok := strings.Cut(strings.TrimSpace(rest), "/")
	if !strings.EqualFold(unit, "bytes") || !ok {
		return byteRange{}, wrong
	}
	a, b, ok := strings.Cut(part, "-")
	first, err1 := parseDigits(a)
	last, err2 := parseDigits(b)
	if !ok || err1 != nil || err2 != nil || last < first || last-first+1 == 0 {
		return byteRange{}, wrong
	}
	if whole != "*" {
		if length, err := parseDigits(whole); err != nil || last >= length {
			return byteRange{}, wrong
		}
	}
	return byteRange{first, last - first + 1}, nil
}

// parseDigits reads a number as RFC 9110 writes it: ParseUint would also take a sign.
func parseDigits(s string) (uint64, error) {
	if s == "" || s[0] < '0' || s[0] > '9' {
		return 0, strconv.ErrSyntax
	}
	return strconv.ParseUint(s, 10, 64)
}

// parseRange reads which part of size bytes is asked for: bytes=20-99, bytes=20- or bytes=-80 (RFC 9110, 14.1.2). What
// asks for several parts, or in another unit, is answered with the whole, as the RFC allows: the status tells the reader.
func parseRange(s string, size uint64) (part byteRange, whole bool, err error) {
	unit, set, ok := strings.Cut(strings.TrimSpace(s), "=")
	if !ok || !strings.EqualFold(strings.TrimSpace(unit), "bytes") || strings.Contains(set, ",") {
		return byteRange{}, true, nil
	}
	a, b, ok := strings.Cut(strings.TrimSpace(set), "-")
	first, err1 := parseDigits(a)
	last, err2 := parseDigits(b)
	switch {
	case !ok || a != "" && err1 != nil || b != "" && err2 != nil || a == "" && b == "" || a != "" && b != "" && last < first:
		return byteRange{}, false, &statusError{http.StatusRequestedRangeNotSatisfiable, message.InvalidArgument.String(), formatHeader("Range", s) + " is not a valid range; use bytes=20-99, bytes=20- or bytes=-80"}
	case a == "": // the last bytes
		part = byteRange{size - min(last, size), min(last, size)}
	case first < size:
		part = byteRange{first, size - first}
		if b != "" {
			part.length = min(part.length, last-first+1)
		}
	}
	if part.length == 0 {
		return byteRange{}, false, &statusError{http.StatusRequestedRangeNotSatisfiable, message.OutOfBounds.String(), fmt.Sprintf("%s is outside the %d readable bytes", formatHeader("Range", s), size)}
	}
	return part, false, nil
}

// requestedRange is the Range of a read, "" if all of it is asked for. If-Range names a version that its sender has a part
// of, and what is here has no versions to compare: it gets the whole.
func (c *call) requestedRange() string {
	if c.r.Method != http.MethodGet || len(c.r.Header["If-Range"]) > 0 {
		return ""
	}
	return c.r.Header.Get("Range")
}

// writeRange is where the body of a write goes, and how long it must be: -1 if nobody knows. It goes to the address in the
// path, or behind it if Content-Range says so.
func (c *call) writeRange(x message.Allocation, a message.Addr, length int64) (message.Addr, int64, error) {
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
	if length >= 0 && uint64(length) != part.length {
		return 0, 0, lengthMismatch(all[0], part.length, uint64(length))
	}
	if room := x.Size - uint64(a-x.Address); part.first >= room || part.length > room-part.first {
		return 0, 0, message.Errorf(message.OutOfBounds, "%s extends past the end of the allocation: %s is %d bytes long, with %d remaining from %s; nothing was changed", formatHeader("Content-Range", all[0]), x.Address, x.Size, room, a)
	}
	return a + message.Addr(part.first), int64(part.length), nil
}

func lengthMismatch(requested string, want, have uint64) error {
	return message.Errorf(message.InvalidArgument, "%s specifies %d bytes, but the body has %d; nothing was changed", formatHeader("Content-Range", requested), want, have)
}
