package dotgen

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Colours and symbols for tables. An ink is a colour of text or lines, a fill is a background, and a sign is a symbol in a cell.
// The fills remain distinct in print, and each comes with a word or a symbol.
const (
	inkRed       = "#b3261e"
	inkGrey      = "#666666"
	inkBlue      = "#1a4fd6"
	fillTable    = "#bfe4f2"
	fillRed      = "#f9cdc9"
	fillPale     = "#eeeeee"
	fillLead     = "#2f7d53"
	fillOwn      = "#bfe3c9"
	fillSpan     = "#d8c3f0"
	fillWarn     = "#ffe08a"
	fillGone     = "#dddddd"
	fillBlock    = "#a5d9b4"
	fillReserved = "#e6d3b3"
	fillHealthy  = "#d3d9e2"
	lineGrey     = "#cccccc"
	signLead     = "★"
	signOwns     = "•"
	signAway     = "✕"
	signTiny     = "▼"
)

// table builds a Graphviz HTML-like table. Its methods write attributes and content verbatim, so callers must escape text.
type table struct{ strings.Builder }

func (t *table) open(attributes string) { fmt.Fprintf(t, "<TABLE %s>", attributes) }
func (t *table) close()                 { t.WriteString("</TABLE>") }

// row adds a row whose cells are written by the given function.
func (t *table) row(cells func()) {
	t.WriteString("<TR>")
	cells()
	t.WriteString("</TR>")
}

// cell adds a cell whose content is already escaped.
func (t *table) cell(attributes, content string) {
	t.WriteString("<TD")
	if attributes != "" {
		t.WriteByte(' ')
	}
	t.WriteString(attributes)
	t.WriteByte('>')
	t.WriteString(content)
	t.WriteString("</TD>")
}

// attr formats a cell attribute whose value may be untrusted text.
func attr(name, value string) string { return name + `="` + hint(value) + `" ` }

// titled returns the attributes of a cell with a fill and a tooltip. Graphviz shows a TITLE only on a link, hence the empty HREF.
func titled(title, fill string) string {
	return `TITLE="` + hint(title) + `" HREF="#" BGCOLOR="` + fill + `"`
}

func bold(s string) string { return tagged("B", s) }

func coloured(colour, s string) string {
	if s == "" {
		return "" // as in tagged
	}
	return `<FONT COLOR="` + colour + `">` + s + "</FONT>"
}

func sized(points int, s string) string {
	return tagged(`FONT POINT-SIZE="`+strconv.Itoa(points)+`"`, s)
}

// tagged wraps content in a tag. It omits the tag for empty content, which Graphviz would reject.
func tagged(tag, content string) string {
	if content == "" {
		return ""
	}
	name, _, _ := strings.Cut(tag, " ")
	return "<" + tag + ">" + content + "</" + name + ">"
}

// cut truncates a string to the given number of characters, including an ellipsis.
func cut(s string, maxLength int) string {
	if utf8.RuneCountInString(s) <= maxLength {
		return s
	}
	return string([]rune(s)[:maxLength-1]) + "…"
}

// short formats a size with at most about four digits.
func short(n uint64) string {
	for i, unit := range []string{"TiB", "GiB", "MiB", "KiB"} {
		unitBytes := float64(uint64(1) << (40 - 10*i))
		f := float64(n) / unitBytes
		if f >= 9.95 { // with one decimal, it would round to 10.0 or more
			return strconv.FormatFloat(f, 'f', 0, 64) + " " + unit
		}
		if f >= 1 {
			return strings.TrimSuffix(strconv.FormatFloat(f, 'f', 1, 64), ".0") + " " + unit
		}
	}
	return strconv.FormatUint(n, 10) + " B"
}
