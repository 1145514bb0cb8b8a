package web

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"dmalloc/message"
)

// ByteRange is Length bytes, starting at the offset First.
type ByteRange struct{ First, Length uint64 }

// Last returns the offset of the last byte.
func (s ByteRange) Last() uint64 { return s.First + s.Length - 1 }

// ParseContentRange parses bytes 20-99/100, or bytes 20-99/* for an unknown total length (RFC 9110, 14.4).
func ParseContentRange(s string) (ByteRange, error) {
	wrong := message.Errorf(message.InvalidArgument,
		"invalid header %s: expected bytes FIRST-LAST/LENGTH, such as bytes 20-99/100 or bytes 20-99/*; nothing was changed",
		FormatHeader("Content-Range", s))
	unit, rest, _ := strings.Cut(strings.TrimSpace(s), " ")
	part, whole, ok := strings.Cut(strings.TrimSpace(rest), "/")
	if !strings.EqualFold(unit, "bytes") || !ok {
		return ByteRange{}, wrong
	}

	firstText, lastText, hasDash := strings.Cut(part, "-")
	first, firstErr := parseDigits(firstText)
	last, lastErr := parseDigits(lastText)
	if !hasDash || firstErr != nil || lastErr != nil {
		return ByteRange{}, wrong
	}
	overflows := last-first+1 == 0
	if last < first || overflows {
		return ByteRange{}, wrong
	}

	if whole != "*" {
		if length, err := parseDigits(whole); err != nil || last >= length {
			return ByteRange{}, wrong
		}
	}
	return ByteRange{first, last - first + 1}, nil
}

// parseDigits parses a number as RFC 9110 writes it: decimal digits without a sign.
func parseDigits(s string) (uint64, error) {
	if s == "" || s[0] < '0' || s[0] > '9' {
		return 0, strconv.ErrSyntax
	}
	return strconv.ParseUint(s, 10, 64)
}

// ParseRange parses bytes=20-99, bytes=20- or bytes=-80 for a resource of size bytes (RFC 9110, 14.1.2). Multiple ranges and other
// units select the whole resource, as the RFC allows; the client can tell from the status.
func ParseRange(s string, size uint64) (part ByteRange, whole bool, err error) {
	unit, set, ok := strings.Cut(strings.TrimSpace(s), "=")
	if !ok || !strings.EqualFold(strings.TrimSpace(unit), "bytes") || strings.Contains(set, ",") {
		return ByteRange{}, true, nil
	}

	firstText, lastText, hasDash := strings.Cut(strings.TrimSpace(set), "-")
	first, firstErr := parseDigits(firstText)
	last, lastErr := parseDigits(lastText)
	hasFirst, hasLast := firstText != "", lastText != ""

	badNumber := (hasFirst && firstErr != nil) || (hasLast && lastErr != nil)
	noBounds := !hasFirst && !hasLast
	reversed := hasFirst && hasLast && last < first
	if !hasDash || badNumber || noBounds || reversed {
		return ByteRange{}, false, &StatusError{
			Status: http.StatusRequestedRangeNotSatisfiable,
			Code:   message.InvalidArgument.String(),
			Text:   FormatHeader("Range", s) + " is not a valid range; use bytes=20-99, bytes=20- or bytes=-80",
		}
	}

	switch {
	case !hasFirst: // in bytes=-80, the number is the length of a suffix
		length := min(last, size)
		part = ByteRange{size - length, length}
	case first < size:
		part = ByteRange{first, size - first}
		if hasLast {
			part.Length = min(last, size-1) - first + 1
		}
	}
	if part.Length == 0 {
		return ByteRange{}, false, &StatusError{
			Status: http.StatusRequestedRangeNotSatisfiable,
			Code:   message.OutOfBounds.String(),
			Text:   fmt.Sprintf("%s is outside the %d readable bytes", FormatHeader("Range", s), size),
		}
	}
	return part, false, nil
}

// RequestedRange returns the Range header of a GET, or "" for the whole resource. A request with If-Range gets the whole resource,
// because memory has no version to compare.
func (c *Call) RequestedRange() string {
	if c.R.Method != http.MethodGet || len(c.R.Header["If-Range"]) > 0 {
		return ""
	}
	return c.R.Header.Get("Range")
}

// SetByteHeaders sets the headers of a response with size bytes of memory.
func (c *Call) SetByteHeaders(size uint64) {
	c.W.Header().Set("Accept-Ranges", "bytes")
	c.W.Header().Set("Content-Type", "application/octet-stream")
	c.W.Header().Set("Content-Length", strconv.FormatUint(size, 10))
}
