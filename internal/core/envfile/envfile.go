package envfile

import (
	"fmt"
	"strings"
	"unicode"

	"dmalloc/internal/core/text"
)

// Entry is one assignment.
type Entry struct {
	Line        int // where it begins, counted from 1
	Name, Value string
}

// Error is a syntax error. The caller adds the name of the file.
type Error struct {
	Line   int
	Reason string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Reason) }

var lineEndings = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Parse returns the assignments of a file in order. After a syntax error, it returns those that precede it.
func Parse(file []byte) (all []Entry, err error) {
	file, err = text.Decode(file) // converts to UTF-8 without a byte-order mark (ENVFILE3)
	if err != nil {
		return nil, err
	}
	rest := lineEndings.Replace(string(file))
	if i := strings.IndexByte(rest, 0); i >= 0 {
		line := 1 + strings.Count(rest[:i], "\n")
		return nil, &Error{Line: line, Reason: "the file contains a NUL byte; save it as UTF-8 text"}
	}

	for number := 1; rest != ""; {
		line, next, _ := strings.Cut(rest, "\n")
		line = strings.TrimSpace(line)
		ignored := line == "" || line[0] == '#' || line[0] == ';'
		if !ignored {
			e := Entry{Line: number}
			var reason string
			e.Name, e.Value, next, reason = assignment(rest) // the value may span lines
			if reason != "" {
				return all, &Error{Line: number, Reason: reason}
			}
			all = append(all, e)
		}
		number += strings.Count(rest[:len(rest)-len(next)], "\n")
		rest = next
	}
	return all, nil
}

// space reports whether r is white space within a line.
func space(r rune) bool { return r != '\n' && unicode.IsSpace(r) }

// assignment parses the assignment at the start of s, and returns the lines after it or the reason why it is invalid.
func assignment(s string) (name, value, rest, reason string) {
	name, rest, found := strings.Cut(s, "=")
	name = strings.TrimFunc(name, space)
	name = strings.TrimPrefix(name, "export ") // as in a file that a shell can source
	name = strings.TrimFunc(name, space)
	if !found || name == "" || strings.ContainsFunc(name, unicode.IsSpace) {
		return "", "", "", "expected NAME=value, or a comment that starts with #"
	}

	rest = strings.TrimLeftFunc(rest, space)
	if rest != "" && (rest[0] == '"' || rest[0] == '\'') {
		value, rest, reason = quoted(rest[0], rest[1:])
	} else {
		value, rest, reason = unquoted(rest)
	}
	return name, value, rest, reason
}

// quoted parses a value whose opening quote has been read.
func quoted(quote byte, s string) (value, rest, reason string) {
	const escapable = "\"\\`$\n" // in double quotes, a backslash before any other character stays
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == quote: // text after the closing quote continues the value
			tail, rest, reason := unquoted(s[i+1:])
			return b.String() + tail, rest, reason
		case c == '\\' && quote == '"' && i+1 < len(s) && strings.IndexByte(escapable, s[i+1]) >= 0:
			i++
			if s[i] != '\n' { // an escaped line end only joins the lines
				b.WriteByte(s[i])
			}
		default:
			b.WriteByte(c)
		}
	}
	return "", "", fmt.Sprintf("the value has no closing %c", quote)
}

// unquoted parses a value up to the end of its line.
func unquoted(s string) (value, rest, reason string) {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '\n':
			return strings.TrimRightFunc(b.String(), space), s[i+1:], ""
		case c == '#' && i > 0 && (s[i-1] == ' ' || s[i-1] == '\t'):
			// A shell would take this for a comment, and systemd for a part of the value.
			return "", "", "a comment cannot follow a value; move it to a line of its own, or enclose the value in quotes"
		case c == '\\' && i+1 < len(s):
			i++
			if s[i] != '\n' { // an escaped line end only joins the lines
				b.WriteByte(s[i])
			}
		default:
			b.WriteByte(c)
		}
	}
	return strings.TrimRightFunc(b.String(), space), "", ""
}
