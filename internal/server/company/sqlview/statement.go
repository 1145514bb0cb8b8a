package sqlview

import (
	"strings"

	"dmalloc/message"
)

// singleStatement extracts the statement from a query, and fails unless there is exactly one. The driver would run all statements
// and return only the last result, even if the last one is a comment. It would also stop at a NUL byte.
func singleStatement(query string) (string, error) {
	if len(query) > maxValue {
		return "", message.Errorf(message.InvalidArgument, "the query is %d bytes long, but the limit is %d", len(query), maxValue)
	}
	if i := strings.IndexByte(query, 0); i >= 0 {
		return "", message.Errorf(message.InvalidArgument, "the query contains a NUL byte at offset %d; remove it", i)
	}

	begin, end := -1, -1 // the range of the statement, once it has begun
	closed := false      // a semicolon has followed it
	for i := 0; i < len(query); {
		n := spaceLen(query[i:])
		switch {
		case n > 0:
			i += n
		case query[i] == ';':
			closed = begin >= 0
			i++
		case closed:
			return "", message.Errorf(message.InvalidArgument,
				"only one statement is allowed, but %s follows the first", message.Quote(query[i:]))
		default:
			if begin < 0 {
				begin = i
			}
			i += tokenLen(query[i:])
			end = i
		}
	}

	if begin < 0 {
		return "", message.Errorf(message.InvalidArgument, "the query is empty; try: SELECT * FROM extents LIMIT 10")
	}
	return query[begin:end], nil
}

// spaceLen returns the length of the white space character or comment at the start of s, or 0.
func spaceLen(s string) int {
	switch {
	case strings.IndexByte(" \t\n\r\f", s[0]) >= 0:
		return 1
	case strings.HasPrefix(s, "--"):
		return lenThrough(s, 2, "\n")
	case strings.HasPrefix(s, "/*"):
		return lenThrough(s, 2, "*/")
	}
	return 0
}

// tokenLen returns the length of the quoted string or identifier at the start of s, or else 1. An escaped (doubled) quote parses
// as two adjacent strings, which has the same effect.
func tokenLen(s string) int {
	switch s[0] {
	case '\'', '"', '`':
		return lenThrough(s, 1, s[:1])
	case '[':
		return lenThrough(s, 1, "]")
	}
	return 1
}

// lenThrough returns the offset just after the first occurrence of end in s[from:], or len(s) if there is none.
func lenThrough(s string, from int, end string) int {
	if i := strings.Index(s[from:], end); i >= 0 {
		return from + i + len(end)
	}
	return len(s)
}
