package dotgen

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/emicklei/dot"
)

// maxLine is how many characters of a line are shown; the rest is cut.
const maxLine = 200

// quote returns a DOT string that displays the lines literally. DOT's only escape is \", but labels also interpret \N, \l and
// the like, and entities such as &lt;, so those must be escaped too.
func quote(lines ...string) dot.Literal {
	var b strings.Builder
	b.Grow(32 * len(lines))
	b.WriteByte('"')
	for i, line := range lines {
		if i > 0 {
			b.WriteString(`\n`)
		}
		shown := 0
		for rest := line; rest != ""; shown++ {
			if shown == maxLine {
				b.WriteString("…")
				break
			}
			r, n := utf8.DecodeRuneInString(rest)
			b.WriteString(escaped(r, n, rest[:n]))
			rest = rest[n:]
		}
	}
	b.WriteByte('"')
	return dot.Literal(b.String())
}

// escaped returns the label syntax for a rune that was decoded from n bytes.
func escaped(r rune, n int, bytes string) string {
	switch {
	case r == utf8.RuneError && n == 1: // invalid UTF-8, which Graphviz would reject
		return `\\x` + strconv.FormatUint(uint64(bytes[0]), 16)
	case r == '"':
		return `\"`
	case r == '\\':
		return `\\`
	case r == '&':
		return "&amp;"
	case r == ' ':
		return bytes
	case unicode.IsGraphic(r) && !unicode.Is(unicode.Zs, r): // other kinds of space are escaped, so that they can be seen
		return bytes
	}
	// Show any other character as its Go escape sequence: drop the single quotes, and double the backslash for DOT.
	word := strconv.QuoteRune(r) // '\n', '\x1b', '\u202e'
	return strings.ReplaceAll(word[1:len(word)-1], `\`, `\\`)
}
