package web

import (
	"strconv"
	"strings"

	"dmalloc/message"
)

// plainVersion rewrites a version in the form GENERATION:NUMBER, which error messages use, as the single number that ETags and
// JSON use. It returns any other text unchanged.
func plainVersion(s string) string {
	if !strings.Contains(s, ":") {
		return s
	}
	n, err := message.ParseIndex(s)
	if err != nil {
		return s
	}
	return strconv.FormatUint(n, 10)
}

// plainTag applies plainVersion to a quoted entity tag: "VERSION" for a table value, or "HASH-VERSION" for a document.
func plainTag(tag string) string {
	start := max(strings.LastIndexByte(tag, '-'), 0) + 1
	return tag[:start] + plainVersion(tag[start:len(tag)-1]) + `"`
}
