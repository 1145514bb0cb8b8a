package repl

import "fmt"

// keysTopic is the subject under which `h` lists the keyboard shortcuts.
const keysTopic = "keys"

// shortcut is a row of `h keys`, and of the table in docs/reference/shell.md.
type shortcut struct {
	Keys string `json:"keys"`
	Does string `json:"does"`
}

var shortcuts = []shortcut{
	{"Tab", "complete the current word, or list the candidates"},
	{"Up, Down", "show the previous or next history line"},
	{"PageUp, PageDown", "step through history lines that start with the text before the cursor"},
	{"Ctrl-R", "search the history (Ctrl-R finds an older match, Enter runs it, Ctrl-G cancels)"},
	{"Home, End, Ctrl-A, Ctrl-E", "move to the start or end of the line"},
	{"Ctrl-Left, Ctrl-Right, Alt-B, Alt-F", "move one word left or right"},
	{"Delete, Backspace", "delete the next or previous character, with its accents"},
	{"Ctrl-W, Alt-D", "delete the previous or next word"},
	{"Ctrl-U, Ctrl-K", "delete to the start or end of the line"},
	{"Ctrl-Y", "paste the last deleted text"},
	{"Ctrl-T", "transpose two characters"},
	{"Ctrl-L", "clear the screen"},
	{"Ctrl-C", "discard the line, or cancel the running command and the rest of its line"},
	{"Ctrl-D", "exit the shell (on an empty line)"},
}

// helpKeys is `h keys`.
func helpKeys(word string) (Result, bool) {
	if word != keysTopic {
		return Result{}, false
	}

	r := Result{
		Fields:  []Field{{keysTopic, shortcuts}},
		Columns: []string{"keys", "does"},
		Note:    fmt.Sprintf("You can paste up to %d MiB. A paste of several lines is displayed first, and runs when you press Enter.", maxLine>>20),
	}
	for _, x := range shortcuts {
		r.Rows = append(r.Rows, []string{x.Keys, x.Does})
	}
	r.Note += " For the `keys` command, see `h receipts`."
	return r, true
}
