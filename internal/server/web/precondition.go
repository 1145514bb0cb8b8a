package web

import (
	"net/http"
	"slices"
	"strings"

	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// This file parses and evaluates the preconditions of a request, which are the headers If-Match and If-None-Match. Each header
// has either * or a list of entity tags (ETags). The ETag of a table value is "VERSION", and that of a document is
// "HASH-VERSION". A resource may accept more tags than its ETag (see Resource.Tags): some documents also match "HASH" alone.

// tagList is the value of If-Match or If-None-Match (RFC 9110, section 13.1). An empty or malformed value is present and matches
// nothing.
type tagList struct {
	present bool
	text    string   // as it was sent, with repeated header lines joined
	any     bool     // the value is *
	tags    []string // each with its quotes, and without W/
}

// parseTagList parses the lines of one header.
//
// The prefix W/ marks a weak tag, which by the RFC never satisfies If-Match. parseTagList drops the prefix nevertheless. A node
// issues only strong tags, but a proxy that compresses a response adds W/ to them. Such a tag still identifies exactly one
// version.
func parseTagList(lines []string) tagList {
	l := tagList{present: len(lines) > 0, text: strings.Join(lines, ", ")}
	malformed := l // the result for invalid syntax: it is present, and matches nothing
	for _, rest := range lines {
		// Each iteration consumes one element from rest, the unparsed part of the line.
		for rest = strings.TrimLeft(rest, " \t,"); rest != ""; rest = strings.TrimLeft(rest, " \t,") {
			if rest[0] == '*' {
				l.any = true
				rest = rest[1:]
			} else {
				rest = strings.TrimPrefix(rest, "W/")
				n := opaqueTagLength(rest)
				if n == 0 {
					return malformed
				}
				l.tags = append(l.tags, rest[:n])
				rest = rest[n:]
			}
			rest = strings.TrimLeft(rest, " \t")
			if rest != "" && rest[0] != ',' {
				return malformed
			}
		}
	}
	if l.any && len(l.tags) > 0 { // * must stand alone
		return malformed
	}
	return l
}

// opaqueTagLength returns the length of the quoted tag at the start of s, or 0 if there is none. A tag may contain commas.
func opaqueTagLength(s string) int {
	if !strings.HasPrefix(s, `"`) {
		return 0
	}
	const del = 0x7f // a tag must not contain spaces or control characters, of which DEL is one
	for i := 1; i < len(s) && s[i] > ' ' && s[i] != del; i++ {
		if s[i] == '"' {
			return i + 1
		}
	}
	return 0
}

// unusable reports whether the header was sent with an empty or malformed value.
func (l tagList) unusable() bool { return l.present && !l.any && len(l.tags) == 0 }

// matches reports whether the list selects a resource whose tags are current. A resource that does not exist has no tags, so not
// even * matches it.
func (l tagList) matches(current []string) bool {
	return slices.ContainsFunc(current, func(tag string) bool { return l.any || slices.Contains(l.tags, tag) })
}

// preconditions are the conditional headers of a request that are about entity tags.
type preconditions struct{ match, noneMatch tagList }

// parsePreconditions parses both headers. It also accepts two notations that people use although they are not valid ETags.
func parsePreconditions(h http.Header) preconditions {
	p := preconditions{match: parseTagList(h["If-Match"]), noneMatch: parseTagList(h["If-None-Match"])}

	// Accept a version without quotes in If-Match. A shell removes the inner quotes of curl -H "If-Match: "812"".
	if p.match.unusable() {
		if _, err := parseDigits(input.PlainVersion(p.match.text)); err == nil {
			p.match.tags = []string{`"` + p.match.text + `"`}
		}
	}

	// Accept versions in the form GENERATION:NUMBER, in which error messages show them.
	for _, tags := range [][]string{p.match.tags, p.noneMatch.tags} {
		for i, tag := range tags {
			tags[i] = plainTag(tag)
		}
	}
	return p
}

// verdict is the result of evaluating preconditions.
type verdict int

const (
	proceed         verdict = iota
	matchFailed             // 412
	noneMatchFailed         // 304 for a read, 412 for a change
)

// evaluate applies the preconditions in the order of RFC 9110, section 13.2.2.
func (p preconditions) evaluate(current []string) verdict {
	switch {
	case p.match.present && !p.match.matches(current):
		return matchFailed
	case p.noneMatch.matches(current):
		return noneMatchFailed
	}
	return proceed
}

// refusal is the response to a request whose preconditions do not hold for r.
func (p preconditions) refusal(r Resource) error {
	if p.match.unusable() {
		return p.unusableMatch()
	}

	// Find the header that has failed.
	name, list := "If-Match", p.match
	if !list.present || p.evaluate(r.Tags) == noneMatchFailed {
		name, list = "If-None-Match", p.noneMatch
	}

	state := "does not exist"
	if len(r.Tags) > 0 {
		state = "has the ETag " + r.Tags[0]
	}
	// The caller has sent a document's correct hash, but that hash does not cover the whole document, so it was not accepted.
	if r.Ambiguous != "" && slices.Contains(list.tags, r.Ambiguous) {
		state += " (its hash alone does not identify its content, so send the ETag)"
	}
	return preconditionFailed("the condition " + FormatHeader(name, list.text) + " failed: the " + r.Kind + " " + state +
		"; nothing was changed; read it again")
}

func (p preconditions) unusableMatch() error {
	return preconditionFailed(describeUnusable("If-Match", p.match))
}

// checkForChange validates the preconditions of a request that changes something. It refuses an empty or malformed header, which
// typically comes from a script with an unset variable. Such an If-Match matches nothing, so it gets the usual 412. Such an
// If-None-Match would let every change pass, so it is refused as invalid.
func (p preconditions) checkForChange() error {
	switch {
	case p.match.unusable():
		return p.unusableMatch()
	case p.noneMatch.unusable():
		return message.Errorf(message.InvalidArgument, "%s", describeUnusable("If-None-Match", p.noneMatch))
	}
	return nil
}

func describeUnusable(name string, l tagList) string {
	what := FormatHeader(name, l.text) + " is malformed"
	if strings.Trim(l.text, " \t,") == "" {
		what = "the header " + name + " is empty"
	}
	return what + `; nothing was changed; send * or a list of ETags in double quotes, such as "812"`
}

func preconditionFailed(text string) error {
	return &StatusError{http.StatusPreconditionFailed, conflict, text}
}

// plainTag converts the version in a quoted tag from the form GENERATION:NUMBER to the single number that ETags have. It returns
// any other tag unchanged.
func plainTag(tag string) string {
	start := max(strings.LastIndexByte(tag, '-'), 0) + 1 // the version follows "HASH- or, without a hash, the opening quote
	return tag[:start] + input.PlainVersion(tag[start:len(tag)-1]) + `"`
}

// RevHeader is the response header that contains a document's version alone, without the hash that its ETag includes.
const RevHeader = "Rev"
