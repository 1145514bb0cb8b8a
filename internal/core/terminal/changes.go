package terminal

import "strings"

// Reverse video on and off. They leave the colors unchanged.
const (
	changed   = "\x1b[7m"
	unchanged = "\x1b[27m"
)

// MarkChanges splits now into lines and, if marked is set, highlights the words that differ from before. It pairs lines by their
// first word if that is unique, as in the rows of a table, and otherwise by position.
func MarkChanges(before, now string, marked bool) []string {
	lines := strings.Split(strings.TrimSuffix(now, "\n"), "\n")
	if !marked {
		return lines
	}

	old := strings.Split(strings.TrimSuffix(before, "\n"), "\n")
	rows := map[string]int{} // by first word, the index of the old line, or -1 if there are several
	for i, line := range old {
		word, _, _ := strings.Cut(strings.TrimLeft(line, " "), " ")
		if _, twice := rows[word]; twice {
			i = -1
		}
		rows[word] = i
	}

	for i, line := range lines {
		word, _, _ := strings.Cut(strings.TrimLeft(line, " "), " ")
		at, ok := rows[word]
		if !ok || at < 0 {
			at = i
		}
		was := ""
		if at < len(old) {
			was = old[at]
		}
		lines[i] = markWords(strings.Fields(was), line)
	}
	return lines
}

// markWords highlights the words of line that differ from the word at the same position in was.
func markWords(was []string, line string) string {
	var b strings.Builder
	for n := 0; line != ""; n++ {
		gap := len(line) - len(strings.TrimLeft(line, " "))
		b.WriteString(line[:gap])
		line = line[gap:]
		end := strings.IndexByte(line, ' ')
		if end < 0 {
			end = len(line)
		}
		word := line[:end]
		line = line[end:]
		if word != "" && (n >= len(was) || was[n] != word) {
			word = changed + word + unchanged
		}
		b.WriteString(word)
	}
	return b.String()
}
