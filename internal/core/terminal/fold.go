package terminal

import "strings"

// Fold breaks lines that are wider than width between words; 0 breaks none. What stands in quotes or between backquotes
// is there to be copied, and stays in one piece, as a long word does. The rest of an indented line is indented further.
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
		next := "\n" + indent
		if indent != "" {
			next += "  "
		}
		b.WriteString(indent)
		used := len(indent)
		for i, piece := range breakableWords(bare[len(indent):]) {
			gap := piece[:len(piece)-len(strings.TrimLeft(piece, " "))]
			if w := Width(piece); i > 0 && used+w > width {
				b.WriteString(next)
				piece = piece[len(gap):]
				used = len(next) - 1
			}
			b.WriteString(piece)
			used += Width(piece)
		}
		b.WriteString(line[len(bare):])
	}
	return b.String()
}

// pieces cuts a line before the blanks where it may be broken.
func breakableWords(line string) (out []string) {
	from := 0
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case c == '`' || c == '"' && (i == 0 || strings.IndexByte(" (=", line[i-1]) >= 0):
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
