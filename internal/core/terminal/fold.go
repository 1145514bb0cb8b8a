package terminal

import "strings"

// Fold wraps lines that are wider than width at spaces; a width of 0 disables it. It never splits a long word, or text in quotes
// or backticks, which users may want to copy. Continuations of an indented line are indented further.
func Fold(text string, width int) string {
	if width <= 0 {
		return text
	}
	var b strings.Builder
	for line := range strings.Lines(text) {
		bare := strings.TrimSuffix(line, "\n")
		if Width(bare) <= width {
			b.WriteString(line)
			continue
		}

		indent := bare[:len(bare)-len(strings.TrimLeft(bare, " "))]
		lineBreak := "\n" + indent
		if indent != "" {
			lineBreak += "  "
		}

		b.WriteString(indent)
		used := len(indent) // the columns of the current output line
		for i, piece := range breakableWords(bare[len(indent):]) {
			gap := piece[:len(piece)-len(strings.TrimLeft(piece, " "))]
			if w := Width(piece); i > 0 && used+w > width {
				b.WriteString(lineBreak)
				piece = piece[len(gap):]
				used = len(lineBreak) - 1 // the indentation, without the newline
			}
			b.WriteString(piece)
			used += Width(piece)
		}
		b.WriteString(line[len(bare):])
	}
	return b.String()
}

// breakableWords splits a line before the spaces at which it may be wrapped.
func breakableWords(line string) (out []string) {
	from := 0
	for i := 0; i < len(line); i++ {
		c := line[i]
		// A quote opens only at the beginning of a word or a value.
		opensQuote := c == '"' && (i == 0 || strings.IndexByte(" (=", line[i-1]) >= 0)
		switch {
		case c == '`' || opensQuote: // skip to the closing one
			if end := strings.IndexByte(line[i+1:], c); end >= 0 {
				i += 1 + end
			}
		case c == ' ' && i > from && line[i-1] != ' ':
			out = append(out, line[from:i])
			from = i
		}
	}
	return append(out, line[from:])
}
