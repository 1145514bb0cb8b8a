package launcher

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"dmalloc/message"
)

// Kinds of tokens besides the single characters {, }, [, ], =, ;, : and the comma. They are negative, to differ from all those.
const (
	end   rune = -1 - iota // of the text
	word                   // an id, a number or a quoted string
	line                   // --
	arrow                  // ->
)

// kindNames names the token kinds in errors.
var kindNames = map[rune]string{end: "end of file", word: "a name or number", line: "--", arrow: "->"}

// token is a token of DOT, with its position in the text.
type token struct {
	kind         rune   // one of the constants above, or the character itself
	text         string // of a word, without quotes
	quoted       bool
	line, column int
}

// keyword reports whether t is the keyword k. As in DOT, case is ignored, and a quoted word is never a keyword.
func (t token) keyword(k string) bool {
	return t.kind == word && !t.quoted && strings.EqualFold(t.text, k)
}

func (t token) String() string {
	if t.kind == word {
		return message.Quote(t.text)
	}
	return kindName(t.kind)
}

func kindName(kind rune) string {
	if s, ok := kindNames[kind]; ok {
		return s
	}
	return string(kind)
}

// lexer splits DOT text into tokens, and tracks the line and column.
type lexer struct {
	name         string // of the file, for errors
	text         string
	pos          int // the offset of the next byte in text
	line, column int
}

// errorAt returns an error that includes the position of t. For an error at the current position, callers pass here(end), whose
// kind does not matter.
func (l *lexer) errorAt(t token, format string, args ...any) error {
	return message.Errorf(message.InvalidArgument, "%s:%d:%d: %s", l.name, t.line, t.column, fmt.Sprintf(format, args...))
}

// step advances by n bytes.
func (l *lexer) step(n int) {
	for _, r := range l.text[l.pos : l.pos+n] {
		if r == '\n' {
			l.line = l.line + 1
			l.column = 1
		} else {
			l.column++
		}
	}
	l.pos += n
}

// here returns a token of the given kind at the current position.
func (l *lexer) here(kind rune) token {
	return token{kind: kind, line: l.line, column: l.column}
}

// normalizeSpace converts line endings to "\n", and non-ASCII white space, which Graphviz would treat as letters, to spaces.
func normalizeSpace(s string) string {
	s = strings.ReplaceAll(s, "\r\n", "\n")
	s = strings.ReplaceAll(s, "\r", "\n")
	return strings.Map(func(r rune) rune {
		if r >= utf8.RuneSelf && unicode.IsSpace(r) {
			return ' '
		}
		return r
	}, s)
}

// skipSpace skips white space and comments.
func (l *lexer) skipSpace() error {
	for l.pos < len(l.text) {
		rest := l.text[l.pos:]
		switch {
		case strings.ContainsRune(" \t\r\n\f\v", rune(rest[0])):
			l.step(1)
		case strings.HasPrefix(rest, "//"), rest[0] == '#':
			n := strings.IndexByte(rest, '\n')
			if n < 0 {
				n = len(rest)
			}
			l.step(n)
		case strings.HasPrefix(rest, "/*"):
			n := strings.Index(rest[2:], "*/")
			if n < 0 {
				return l.errorAt(l.here(end), "unterminated /* comment")
			}
			l.step(len("/*") + n + len("*/"))
		default:
			return nil
		}
	}
	return nil
}

// scan reads the next token.
func (l *lexer) scan() (token, error) {
	if err := l.skipSpace(); err != nil {
		return token{}, err
	}
	t := l.here(end) // the cases below replace the kind
	if l.pos == len(l.text) {
		return t, nil
	}

	rest := l.text[l.pos:]
	switch c := rest[0]; {
	case strings.HasPrefix(rest, "--"):
		t.kind = line
		l.step(2)
	case strings.HasPrefix(rest, "->"):
		t.kind = arrow
		l.step(2)
	case strings.IndexByte("{}[]=;:,", c) >= 0:
		t.kind = rune(c)
		l.step(1)
	case c == '"':
		return l.quoted(t)
	case c == '<':
		return l.html(t)
	default:
		n := 0
		for n < len(rest) && wordByte(rest[n], n == 0) {
			n++
		}
		if n == 0 {
			r, _ := utf8.DecodeRuneInString(rest)
			return t, l.errorAt(t, "unexpected character %q", r)
		}
		t.kind = word
		t.text = rest[:n]
		l.step(n)
	}
	return t, nil
}

// wordByte reports whether c can be part of a word: a letter, a digit, "_", "." (as in 1.5), a leading minus sign, or any
// non-ASCII byte.
func wordByte(c byte, first bool) bool {
	if c == '-' {
		return first
	}
	return isAlphanumeric(rune(c)) || c == '_' || c == '.' || c >= utf8.RuneSelf
}

// quoted reads a quoted string, and any further strings concatenated to it with +.
func (l *lexer) quoted(t token) (token, error) {
	var b strings.Builder
	t.kind = word
	t.quoted = true
	for {
		if err := l.quotedPart(&b); err != nil {
			return t, err
		}
		if err := l.skipSpace(); err != nil {
			return t, err
		}
		if !strings.HasPrefix(l.text[l.pos:], "+") {
			t.text = b.String()
			return t, nil
		}

		l.step(1)
		if err := l.skipSpace(); err != nil {
			return t, err
		}
		if !strings.HasPrefix(l.text[l.pos:], `"`) {
			return t, l.errorAt(l.here(end), "expected a quoted string after +")
		}
	}
}

// quotedPart reads one quoted string. The only escape in DOT is \", but \\ is consumed as a pair, so that a quote after it ends
// the string. A backslash at the end of a line joins the lines.
func (l *lexer) quotedPart(b *strings.Builder) error {
	rest := l.text[l.pos:]
	for i := 1; i < len(rest); i++ {
		switch {
		case rest[i] == '"':
			l.step(i + 1)
			return nil
		case strings.HasPrefix(rest[i:], `\\`):
			i++
			b.WriteString(`\\`)
		case strings.HasPrefix(rest[i:], `\"`):
			i++
			b.WriteByte('"')
		case strings.HasPrefix(rest[i:], "\\\n"):
			i++
		default:
			b.WriteByte(rest[i])
		}
	}
	return l.errorAt(l.here(end), "unterminated quoted string")
}

// html reads an HTML string, which ends with the > that closes its first <.
func (l *lexer) html(t token) (token, error) {
	rest := l.text[l.pos:]
	depth := 0
	for i := 0; i < len(rest); i++ {
		switch {
		case strings.HasPrefix(rest[i:], "<!--"): // skip a comment, in which < and > do not count
			n := strings.Index(rest[i:], "-->")
			if n < 0 {
				n = len(rest) - i
			}
			i += n + len("-->") - 1
		case rest[i] == '<':
			depth++
		case rest[i] == '>':
			depth--
			if depth == 0 {
				t.kind = word
				t.text = rest[1:i]
				t.quoted = true
				l.step(i + 1)
				return t, nil
			}
		}
	}
	return t, l.errorAt(t, "unterminated HTML string")
}

// advance reads the next token.
func (p *dotParser) advance() (err error) {
	p.next, err = p.scan()
	return err
}

// expect consumes a token of the given kind, or returns an error.
func (p *dotParser) expect(kind rune) error {
	if p.next.kind != kind {
		return p.errorAt(p.next, "unexpected %s; expected %s", p.next, kindName(kind))
	}
	return p.advance()
}
