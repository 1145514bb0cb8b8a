package document

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// decodeValid converts b to UTF-8 and checks that it is valid JSON, as the walker requires.
func decodeValid(b []byte) ([]byte, error) {
	b, err := text.Decode(b)
	if err != nil {
		return nil, err
	}
	switch err := text.CheckJSON(b); {
	case err == nil:
		return b, nil
	case strings.Contains(err.Error(), "exceeded max depth"): // the limit of package json, which is far above ours
		return nil, invalid("%s", tooDeep)
	default:
		return nil, err
	}
}

// walker reads JSON that is known to be valid, so it checks neither the syntax nor the end of its input. It reports only what
// documents forbid, such as two members with the same name.
type walker struct {
	b     []byte // the input
	at    int    // the offset of the next byte to read; an error reports this position, so callers move it back to the culprit
	depth int    // of nested lists and objects, within the current entry
	err   error  // the first error

	size      *quota // bytes that the current entry may have
	unlimited bool   // quotas do not apply
}

func (w *walker) fail(format string, args ...any) {
	if w.err == nil {
		w.err = text.ErrorAt(w.b, w.at, fmt.Sprintf(format, args...))
	}
}

// peek skips white space and returns the next byte. It is also called only to skip the white space.
func (w *walker) peek() byte {
	for w.b[w.at] <= ' ' {
		w.at++
	}
	return w.b[w.at]
}

// list calls f at the beginning of each element.
func (w *walker) list(f func()) {
	w.nest()
	if w.err != nil {
		return
	}

	w.at++ // the opening bracket
	for w.err == nil && w.peek() != ']' {
		f()
		if w.err == nil && w.peek() == ',' {
			w.at++
		}
	}
	w.at++ // the closing bracket
	w.depth--
}

// object calls f at the value of each member. The name includes its quotes.
func (w *walker) object(f func(name string)) {
	w.nest()
	if w.err != nil {
		return
	}

	// The names seen so far. Most objects are small, and need no map.
	var few [8]string
	seen := few[:0]
	var more map[string]bool

	w.at++ // the opening brace
	for w.err == nil && w.peek() != '}' {
		w.peek()
		from := w.at
		name := w.name()
		if slices.Contains(seen, name) || more[name] {
			w.at = from
			w.fail("duplicate field %s in one object; one of the values would be lost", shortName(name))
			return
		}
		if len(seen) < len(few) {
			seen = append(seen, name)
		} else {
			if more == nil {
				more = map[string]bool{}
			}
			more[name] = true
		}

		w.peek()
		w.at++ // the colon
		f(name)
		if w.err == nil && w.peek() == ',' {
			w.at++
		}
	}
	w.at++ // the closing brace
	w.depth--
}

// nest enters a list or an object, and enforces MaxDepth.
func (w *walker) nest() {
	w.depth++
	if w.depth > MaxDepth {
		w.fail("%s", tooDeep)
	}
}

var tooDeep = fmt.Sprintf("an entry is nested more than %d levels deep; flatten it, or store the inner part as a string", MaxDepth)

// shortName shortens a quoted member name for an error message.
func shortName(name string) string {
	if len(name) > MaxID {
		return message.Quote(name[1:]) // Quote cuts off the end, and adds quotes of its own
	}
	return name
}

// name reads the name of a member, with its quotes.
func (w *walker) name() string {
	// Fast path: a name without a backslash ends at the next quote.
	end := bytes.IndexByte(w.b[w.at+1:], '"') + w.at + 2 // just after that quote
	if name := w.b[w.at:end]; bytes.IndexByte(name, '\\') < 0 {
		w.at = end
		return string(name)
	}
	return string(w.quoted(nil))
}

// value appends the next value to b without white space.
func (w *walker) value(b []byte) []byte {
	if !w.fits(w.size, len(b)) { // stop as soon as the entry is too large
		return b
	}
	switch w.peek() {
	case '{':
		b = append(b, '{')
		i := 0
		w.object(func(name string) {
			b = comma(b, i)
			b = append(b, name...)
			b = append(b, ':')
			b = w.value(b)
			i++
		})
		return append(b, '}')
	case '[':
		b = append(b, '[')
		i := 0
		w.list(func() {
			b = w.value(comma(b, i))
			i++
		})
		return append(b, ']')
	case '"':
		return w.quoted(b)
	}
	return append(b, w.literal()...)
}

// skip steps over a value and returns it as it is written. It allocates nothing, however large the value is.
func (w *walker) skip() []byte {
	w.peek()
	from := w.at
	for open := 0; ; { // open counts the lists and objects that have begun and not ended
		switch w.b[w.at] {
		case '"':
			for w.at++; w.b[w.at] != '"'; w.at++ {
				if w.b[w.at] == '\\' {
					w.at++
				}
			}
		case '{', '[':
			open++
		case '}', ']':
			open--
		default:
			if open == 0 {
				return w.literal()
			}
		}
		w.at++
		if open == 0 {
			return w.b[from:w.at]
		}
	}
}

// excerpt quotes the beginning of a value for an error message.
func excerpt(value []byte) string { return message.Quote(string(value[:min(len(value), MaxID)])) }

// literal reads a number, true, false or null.
func (w *walker) literal() []byte {
	from := w.at
	for w.at < len(w.b) && !strings.ContainsRune(",]} \t\r\n", rune(w.b[w.at])) {
		w.at++
	}
	return w.b[from:w.at]
}

// quoted appends the next string with its quotes, and removes unnecessary escapes so that equal strings have equal bytes. An
// unpaired surrogate, which JavaScript strings can contain, stays escaped.
func (w *walker) quoted(b []byte) []byte {
	from := w.at
	for w.at++; w.b[w.at] != '"'; w.at++ {
		if w.b[w.at] != '\\' {
			continue
		}
		b = append(b, w.b[from:w.at]...)
		b = w.escape(b)
		from = w.at + 1
	}
	w.at++
	return append(b, w.b[from:w.at]...)
}

// escape appends the normal form of an escape, and stops on its last byte.
func (w *walker) escape(b []byte) []byte {
	w.at++
	switch c := w.b[w.at]; c {
	case '"', '\\':
		return append(b, '\\', c)
	case '/':
		return append(b, '/')
	case 'u':
		return w.unicodeEscape(b)
	default:
		return append(b, '\\', c)
	}
}

// unicodeEscape is escape for \uXXXX. It joins a surrogate pair into one character.
func (w *walker) unicodeEscape(b []byte) []byte {
	r := w.unit()
	if utf16.IsSurrogate(r) {
		if w.b[w.at+1] == '\\' && w.b[w.at+2] == 'u' {
			half := w.at // the end of the first escape, in case the second does not complete a pair
			w.at += 2
			if whole := utf16.DecodeRune(r, w.unit()); whole != utf8.RuneError {
				return utf8.AppendRune(b, whole)
			}
			w.at = half
		}
		return appendEscape(b, r)
	}

	if r == '"' || r == '\\' {
		return append(b, '\\', byte(r))
	}
	if r < ' ' {
		return appendEscape(b, r)
	}
	return utf8.AppendRune(b, r)
}

// unit reads the digits of \u and ends on the last one.
func (w *walker) unit() rune {
	v, _ := strconv.ParseUint(string(w.b[w.at+1:w.at+5]), 16, 16)
	w.at += 4
	return rune(v)
}

// text reads a string, or null as an empty string.
func (w *walker) text(field string) (s string) {
	if w.peek() != '"' {
		w.expectNull(field, "a string")
		return ""
	}
	from := w.at
	b := w.quoted(nil)
	if bytes.IndexByte(b, '\\') < 0 {
		return string(b[1 : len(b)-1])
	}

	// Package json replaces an unpaired surrogate with U+FFFD, instead of reporting it.
	err := json.Unmarshal(b, &s)
	if err != nil || (strings.Contains(string(b), `\ud`) && strings.ContainsRune(s, utf8.RuneError)) {
		w.at = from
		w.fail("%s contains an unpaired surrogate", field)
	}
	return s
}

// id reads an id or a sig.
func (w *walker) id(field string) string {
	w.peek()
	from := w.at
	s := w.text(field)
	w.checkID(field, s, from)
	return s
}

func (w *walker) checkID(field, s string, at int) {
	if err := invalidID("the "+field, s); err != nil && w.err == nil {
		w.at = at
		w.fail("%v", err)
	}
}

// expectNull reads null, and reports any other value as not being of the type want.
func (w *walker) expectNull(field, want string) {
	w.peek()
	from := w.at
	if got := w.skip(); string(got) != "null" {
		w.at = from
		w.fail("%s must be %s, not %s", field, want, excerpt(got))
	}
}
