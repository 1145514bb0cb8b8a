package terminal

import "strings"

// Marks around what has changed. They change no colour.
const (
	changed   = "\x1b[7m"
	unchanged = "\x1b[27m"
)

// MarkChanges marks the words of an answer that differ from those of the answer before. Lines belong together if they begin
// with the same word, as the rows of a table do; other lines, if they have the same place.
func MarkChanges(before, now string, marked bool) []string {
	lines := strings.Split(strings.TrimSuffix(now, "\n"), "\n")
	if !marked {
		return lines
	}
	old := strings.Split(strings.TrimSuffix(before, "\n"), "\n")
	rows := map[string]int{}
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

// markWords marks the words of a line that another does not have in their places.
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
