package refusal

import (
	"strings"

	"dmalloc/message"
)

// Reword returns the display wording of a stored refusal. It returns text unchanged if no rule matches.
func Reword(code message.Code, text string) string {
	if int(code) >= len(catalog) {
		return text
	}
	for i := range catalog[code] {
		r := &catalog[code][i]
		if args, ok := r.stored.match(text); ok {
			return clip(r.shown.render(args))
		}
	}
	return text
}

// RewordError rewords an error from a function that the state machines also call. Call it before wrapping the error, because it
// returns any error other than a *message.Error unchanged.
func RewordError(err error) error {
	e, ok := err.(*message.Error)
	if !ok || e == nil {
		return err
	}
	reworded := *e
	reworded.Text = Reword(e.Code, e.Text)
	if reworded.Text == e.Text {
		return err
	}
	return &reworded
}

// clip shortens a text that would not fit in a reply.
func clip(s string) string {
	if len(s) <= message.MaxText {
		return s
	}
	return strings.ToValidUTF8(s[:message.MaxText-3], "") + "..."
}

// rule maps one stored format to its display wording. catalog (catalog.go) lists the rules for each error code.
type rule struct {
	stored, shown format
	literals      []string // the string literals in the source that make up stored; tests compare them with the source (REFUSAL1)
}

// arg is a placeholder among the parts that are passed to reword. It leaves its verb in place, to match an argument.
const arg = ""

// reword makes a rule. The verbs of shown take the arguments in the order in which they appear in the stored text, unless they
// have an index, as in %[2]s.
//
// Some refusals are assembled from several literals. Each of parts replaces the next verb of stored, including the verbs of the
// parts before it. For example, the stored format "%s is gone; %s" with the parts arg and "try %d" becomes "%s is gone; try %d".
func reword(stored, shown string, parts ...string) rule {
	r := rule{shown: parse(shown), literals: []string{stored}}
	from := 0 // where the search for the next verb begins
	for _, part := range parts {
		start, end := nextVerb(stored, from)
		if part == arg {
			from = end
			continue
		}
		stored = stored[:start] + part + stored[end:]
		from = start // the part may have verbs of its own
		r.literals = append(r.literals, part)
	}
	r.stored = parse(stored)
	return r
}

// format is a parsed format string: text[0], verbs[0], text[1], and so on. It has one more text than verbs.
type format struct {
	text  []string
	verbs []verb
}

// verb is a formatting verb, such as %s.
type verb struct {
	index  int  // the index of the argument that it prints
	number bool // the verb is %d
}

// nextVerb finds the first verb at or after from. start is -1 if there is none. The formats have only the verbs %s, %d and %v.
func nextVerb(s string, from int) (start, end int) {
	i := strings.IndexByte(s[from:], '%')
	if i < 0 {
		return -1, -1
	}
	start = from + i
	return start, start + strings.IndexAny(s[start:], "sdv") + 1
}

// parse splits a format string at its verbs.
func parse(s string) (f format) {
	for index := 0; ; index++ {
		start, end := nextVerb(s, 0)
		if start < 0 {
			f.text = append(f.text, s)
			return f
		}
		if s[start+1] == '[' { // an explicit argument index of one digit, as in %[2]s
			index = int(s[start+2] - '1')
		}
		f.text = append(f.text, s[:start])
		f.verbs = append(f.verbs, verb{index: index, number: s[end-1] == 'd'})
		s = s[end:]
	}
}

// render fills in the verbs of f with the arguments, which are already text.
func (f format) render(args []string) string {
	var b strings.Builder
	for i, v := range f.verbs {
		b.WriteString(f.text[i])
		b.WriteString(args[v.index])
	}
	b.WriteString(f.text[len(f.verbs)])
	return b.String()
}

// match returns the arguments with which f produces s, in the order in which they appear in s.
func (f format) match(s string) (args []string, ok bool) {
	n := len(f.verbs)
	if n == 0 {
		return nil, s == f.text[0]
	}

	// Remove the fixed text at both ends, and split the rest at the fixed texts between the verbs.
	s, ok = strings.CutPrefix(s, f.text[0])
	if !ok {
		return nil, false
	}
	s, ok = strings.CutSuffix(s, f.text[n])
	if !ok {
		return nil, false
	}

	for _, separator := range f.text[1:n] {
		at, _ := scan(s, separator)
		if at < 0 {
			return nil, false
		}
		args = append(args, s[:at])
		s = s[at+len(separator):]
	}
	args = append(args, s)

	// Reject a split that is implausible or ambiguous.
	for i, a := range args {
		_, balanced := scan(a, "")
		if !balanced || (f.verbs[i].number && !isNumber(a)) {
			return nil, false
		}
		// f.text[i] is the separator before the argument a. If it occurs again in a, the text could also be split there
		// (REFUSAL2). The search begins at the separator's second byte, so that it also finds an overlapping occurrence.
		if i > 0 {
			if again, _ := scan(f.text[i][1:]+a, f.text[i]); again >= 0 {
				return nil, false
			}
		}
	}
	return args, true
}

// scan returns the offset of the first separator in s that is not inside a Go or JSON string, or -1. Given an empty separator,
// it reports whether all quotes and backslashes in s belong to complete strings.
func scan(s, separator string) (at int, balanced bool) {
	quoted := false
	for i := 0; i < len(s); i++ {
		switch {
		case !quoted && separator != "" && strings.HasPrefix(s[i:], separator):
			return i, true
		case s[i] == '"':
			quoted = !quoted
		case s[i] == '\\' && !quoted:
			return -1, false
		case s[i] == '\\':
			i++ // skip the escaped character, which may be a quote
		}
	}
	return -1, !quoted
}

func isNumber(s string) bool {
	s = strings.TrimPrefix(s, "-")
	return s != "" && strings.Trim(s, "0123456789") == ""
}
