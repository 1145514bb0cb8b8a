package repl

import (
	"strings"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/repl/internal/format"
)

// tabHandler handles the Tab key. It completes the word as far as all candidates agree. If that adds nothing, it lists them.
type tabHandler struct {
	completer completer
	view      *view
}

// Do implements readline.AutoCompleter. It returns at most one candidate, because readline would draw a menu.
func (o *tabHandler) Do(line []rune, pos int) ([][]rune, int) {
	var rests [][]rune // what each candidate would add to the word
	var typed int      // the length of the word so far
	err := CatchPanic(func() error {
		before := []rune(watchedLine(string(line[:pos]))) // after `watch` or `on`, complete the inner command
		rests, typed = o.completer.Do(before, len(before))
		return nil
	})
	if err != nil {
		o.view.above("completion failed: " + format.Escape(err.Error(), false) + "\n")
		return nil, 0
	}

	if len(rests) < 2 {
		return rests, typed
	}
	if same := commonPrefix(rests); len(same) > 0 {
		return [][]rune{same}, typed
	}

	word := string(line[pos-typed : pos])
	word = word[strings.LastIndexByte(word, '/')+1:] // list files without their directory
	names := make([]string, len(rests))
	for i, rest := range rests {
		names[i] = strings.TrimSpace(word + string(rest))
	}
	width, _ := o.view.size()
	o.view.above(inColumns(names, width))
	return nil, 0
}

// commonPrefix returns the longest common prefix.
func commonPrefix(texts [][]rune) []rune {
	same := texts[0]
	for _, t := range texts[1:] {
		n := 0
		for n < len(same) && n < len(t) && same[n] == t[n] {
			n++
		}
		same = same[:n]
	}
	return same
}

// inColumns lays names out from top to bottom, in as many columns as fit.
func inColumns(names []string, width int) string {
	wide := 0 // the width of a column, including a gap of two spaces
	for _, n := range names {
		wide = max(wide, tty.Width(n)+2)
	}
	columns := max(1, (width+1)/wide) // the last column needs no gap, so this leaves the terminal's last cell free
	rows := (len(names) + columns - 1) / columns

	var b strings.Builder
	for r := range rows {
		line := ""
		for i := r; i < len(names); i += rows {
			line += names[i] + strings.Repeat(" ", wide-tty.Width(names[i]))
		}
		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	return b.String()
}
