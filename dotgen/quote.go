package dotgen

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/emicklei/dot"
)

// This file escapes text for the places where a graph has it (DOTGEN2). Graphviz interprets \N, \G and the like, and entities
// such as &lt;, in all of them. xdot then parses the output of `dot -Txdot`, so the text must survive that format too.

const (
	// maxLine is how many characters of a line are shown; the rest is cut.
	maxLine = 200

	// zeroWidthSpace separates a backslash from a quote that follows it. Before version 2.46, `dot -Txdot` escapes only the
	// quote. The two backslashes then cancel out, the quote ends the string, and xdot rejects the whole graph.
	zeroWidthSpace = "\u200b"
)

var (
	labelEscaper = strings.NewReplacer(`\"`, `\\`+zeroWidthSpace+`\"`, `\`, `\\`, `"`, `\"`, "&", "&amp;")
	cellEscaper  = strings.NewReplacer(`\"`, `\\`+zeroWidthSpace+`"`, `\`, `\\`)

	// Versions of xdot differ in whether they unescape a tooltip, but all decode its entities.
	tooltipEscaper = strings.NewReplacer(`\`, "&#92;")

	// Graphviz reports a syntax error for a cell whose whole text is a literal "]".
	xmlEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", `"`, "&quot;", "]", "&#93;")
)

// quote returns a DOT string that displays the lines literally as a label.
func quote(lines ...string) dot.Literal {
	escaped := make([]string, len(lines))
	for i, line := range lines {
		escaped[i] = labelEscaper.Replace(visible(line))
	}
	return dot.Literal(`"` + strings.Join(escaped, `\n`) + `"`)
}

// plain escapes text for a table cell.
func plain(s string) string { return xmlEscaper.Replace(cellEscaper.Replace(visible(s))) }

// hint escapes text for the tooltip of a table cell, which only SVG has. Graphviz unescapes it once.
func hint(s string) string { return xmlEscaper.Replace(strings.ReplaceAll(visible(s), `\`, `\\`)) }

// tooltip returns a DOT string that displays the lines as the tooltip of a node or an edge. xdot parses that as markup.
// No escaping of a backslash suits both xdot and SVG, for which Graphviz decodes the entity and then reads it as an escape.
func tooltip(lines ...string) dot.Literal {
	escaped := make([]string, len(lines))
	for i, line := range lines {
		escaped[i] = tooltipEscaper.Replace(xmlEscaper.Replace(visible(line)))
	}
	return dot.Literal(`"` + strings.Join(escaped, "&#10;") + `"`)
}

// visible returns the text that is displayed for a line. Invalid UTF-8, control characters and unusual spaces become Go's escape
// sequences, such as \xff, \n and \u202e.
func visible(line string) string {
	if len(line) <= maxLine && !strings.ContainsFunc(line, needsEscape) {
		return line // the usual case, which needs no copy
	}

	var b strings.Builder
	b.Grow(min(len(line), maxLine))
	for shown := 0; line != ""; shown++ {
		if shown == maxLine {
			b.WriteString("…")
			break
		}

		r, n := utf8.DecodeRuneInString(line)
		character := line[:n]
		line = line[n:]
		invalid := r == utf8.RuneError && n == 1
		if invalid || !unicode.IsPrint(r) {
			quoted := strconv.Quote(character)
			character = quoted[1 : len(quoted)-1]
		}
		b.WriteString(character)
	}
	return b.String()
}

// needsEscape reports whether a character is unprintable, or may stand for invalid UTF-8.
func needsEscape(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }
