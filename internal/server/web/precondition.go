package web

import (
	"net/http"
	"slices"
	"strings"

	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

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
// It drops the weakness indicator, also for If-Match, where the RFC asks for strong comparison. A node only issues strong tags, and
// each identifies one version. So a weak one is our own, marked by a proxy that compressed the response, and is still exact.
func parseTagList(lines []string) tagList {
	l := tagList{present: len(lines) > 0, text: strings.Join(lines, ", ")}
	malformed := l // a copy without any tags
	for _, rest := range lines {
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
	if l.any && len(l.tags) > 0 {
		return malformed
	}
	return l
}

// opaqueTagLength returns the length of the quoted tag at the start of s, or 0 if there is none. A tag may contain commas.
func opaqueTagLength(s string) int {
	if !strings.HasPrefix(s, `"`) {
		return 0
	}
	for i := 1; i < len(s) && s[i] > ' ' && s[i] != 0x7f; i++ {
		if s[i] == '"' {
			return i + 1
		}
	}
	return 0
}

// unusable reports whether the header was sent with an empty or malformed value.
func (l tagList) unusable() bool { return l.present && !l.any && len(l.tags) == 0 }

// matches reports whether the list selects a resource with the given tags. A resource that does not exist has none.
func (l tagList) matches(current []string) bool {
	return slices.ContainsFunc(current, func(tag string) bool { return l.any || slices.Contains(l.tags, tag) })
}

// preconditions are the conditional headers of a request that are about entity tags.
type preconditions struct{ match, noneMatch tagList }

func parsePreconditions(h http.Header) preconditions {
	p := preconditions{match: parseTagList(h["If-Match"]), noneMatch: parseTagList(h["If-None-Match"])}
	if p.match.unusable() { // a shell removes the quotes from -H "If-Match: "812""
		if _, err := parseDigits(input.PlainVersion(p.match.text)); err == nil {
			p.match.tags = []string{`"` + p.match.text + `"`}
		}
	}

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

	name, list := "If-Match", p.match
	if !list.present || p.evaluate(r.Tags) == noneMatchFailed {
		name, list = "If-None-Match", p.noneMatch
	}

	state := "does not exist"
	if len(r.Tags) > 0 {
		state = "has the ETag " + r.Tags[0]
	}
	if r.Ambiguous != "" && slices.Contains(list.tags, r.Ambiguous) {
		state += " (its hash alone does not identify its content, so send the ETag)"
	}
	return preconditionFailed("the condition " + FormatHeader(name, list.text) + " failed: the " + r.Kind + " " + state +
		"; nothing was changed; read it again")
}

func (p preconditions) unusableMatch() error {
	return preconditionFailed(describeUnusable("If-Match", p.match))
}

// checkForChange refuses a change with a condition that cannot be evaluated. That is typically a variable that was not set.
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

// plainTag applies PlainVersion to a quoted entity tag: "VERSION" for a table value, or "HASH-VERSION" for a document.
func plainTag(tag string) string {
	start := max(strings.LastIndexByte(tag, '-'), 0) + 1
	return tag[:start] + input.PlainVersion(tag[start:len(tag)-1]) + `"`
}

// RevHeader has a document's version, in addition to its ETag.
const RevHeader = "Rev"
