package document

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"regexp"
	"strings"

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

// walker reads JSON that is known to be valid, so it ignores the decoder's errors. It reports only what documents forbid, such as two
// members with the same name.
type walker struct {
	in    *jsontext.Decoder
	b     []byte // the input
	depth int    // of nested lists and objects, within the current entry
	err   error  // the first error

	size      *quota // bytes that the current entry may have
	unlimited bool   // quotas do not apply
}

func newWalker(b []byte) *walker { return &walker{in: text.NewDecoder(b), b: b} }

// fail reports an error at the next token.
func (w *walker) fail(format string, args ...any) { w.failAt(w.next(), format, args...) }

// failBehind reports an error in what has been read, at its end.
func (w *walker) failBehind(format string, args ...any) {
	w.failAt(int(w.in.InputOffset()), format, args...)
}

func (w *walker) failAt(offset int, format string, args ...any) {
	if w.err == nil {
		w.err = text.ErrorAt(w.b, offset, fmt.Sprintf(format, args...))
	}
}

// next returns the offset of the next token.
func (w *walker) next() int { return text.NextOffset(w.in, w.b) }

// peek returns the kind of the next token.
func (w *walker) peek() jsontext.Kind { return w.in.PeekKind() }

// list calls f at the beginning of each element of an array, or of each member of an object.
func (w *walker) list(f func()) {
	w.depth++
	if w.depth > MaxDepth {
		w.fail("%s", tooDeep)
	}

	_, _ = w.in.ReadToken() // the opening bracket
	for w.err == nil && w.more() {
		f()
	}
	_, _ = w.in.ReadToken() // the closing bracket
	w.depth--
}

// more reports whether the current array or object has another element.
func (w *walker) more() bool {
	kind := w.peek()
	return kind != ']' && kind != '}' && kind != jsontext.KindInvalid
}

// object calls f at the value of each member. The name includes its quotes.
func (w *walker) object(f func(name string)) {
	seen := map[string]bool{}
	w.list(func() {
		written := w.skip()
		name := string(normalString(written))
		if seen[name] {
			w.failAt(w.start(written), "duplicate field %s in one object; one of the values would be lost", shortName(name))
			return
		}
		seen[name] = true
		f(name)
	})
}

var tooDeep = fmt.Sprintf("an entry is nested more than %d levels deep; flatten it, or store the inner part as a string", MaxDepth)

// shortName shortens a quoted member name for an error message.
func shortName(name string) string {
	if len(name) > MaxID {
		return message.Quote(name[1:]) // Quote cuts off the end, and adds quotes of its own
	}
	return name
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
		return append(b, normalString(w.skip())...)
	}
	return append(b, w.skip()...)
}

// skip steps over a value and returns it as it is written. It allocates nothing, however large the value is.
func (w *walker) skip() []byte {
	value, _ := w.in.ReadValue()
	end := int(w.in.InputOffset())
	return w.b[end-len(value) : end]
}

// start returns the offset of the value that skip has returned last.
func (w *walker) start(last []byte) int { return int(w.in.InputOffset()) - len(last) }

// excerpt quotes the beginning of a value for an error message.
func excerpt(value []byte) string { return message.Quote(string(value[:min(len(value), MaxID)])) }

// normalString removes the unnecessary escapes from a JSON string, so that equal strings have equal bytes. An unpaired surrogate,
// which JavaScript strings can contain, stays escaped.
func normalString(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted
	}
	if normal, err := jsontext.AppendFormat(nil, quoted); err == nil {
		return normal
	}
	return escapes.ReplaceAllFunc(quoted, func(escape []byte) []byte {
		normal, err := jsontext.AppendFormat(nil, `"`+string(escape)+`"`)
		if err != nil {
			return bytes.ToLower(escape)
		}
		return normal[1 : len(normal)-1]
	})
}

// escapes matches a surrogate pair, or any other escape.
var escapes = regexp.MustCompile(`(?i:\\ud[89ab]..\\ud[c-f]..)|\\u....|\\.`)

// text reads a string, or null as an empty string.
func (w *walker) text(field string) string {
	if w.peek() != '"' {
		w.expectNull(field, "a string")
		return ""
	}
	quoted := w.skip()
	s, err := text.Unquote(quoted)
	if err != nil {
		w.failAt(w.start(quoted), "%s contains an unpaired surrogate", field)
	}
	return string(s)
}

// id reads an id or a sig.
func (w *walker) id(field string) string {
	from := w.next()
	s := w.text(field)
	w.checkID(field, s, from)
	return s
}

func (w *walker) checkID(field, s string, at int) {
	if err := invalidID("the "+field, s); err != nil {
		w.failAt(at, "%v", err)
	}
}

// expectNull reads null, and reports any other value as not being of the type want.
func (w *walker) expectNull(field, want string) {
	if got := w.skip(); string(got) != "null" {
		w.failAt(w.start(got), "%s must be %s, not %s", field, want, excerpt(got))
	}
}
