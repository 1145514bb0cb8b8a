package repl

import (
	"os"
	"slices"
	"strings"

	"dmalloc/message"
)

// checkFiles finds the arguments and option values that one of the forms takes as a FILE. It checks each and replaces it with its
// path. It also collects the paths in c.files, so that the shell can ask before it overwrites a snapshot file.
func (c *Command) checkFiles(forms []form) (err error) {
	for i, w := range c.Args {
		isFile := slices.ContainsFunc(forms, func(f form) bool {
			t, _ := f.at(i)
			return t.text == "FILE"
		})
		mayBeJSONOrSize := w.Raw != "" || w.IsNumber() // another form may take the word, so the command itself decides
		if isFile && !mayBeJSONOrSize {
			if c.Args[i].Text, err = c.fileName(w); err != nil {
				return err
			}
			if err := c.checkNotSubcommand(i); err != nil {
				return err
			}
			c.files = append(c.files, c.Args[i].Text)
		}
	}

	for i, o := range c.options {
		if t, _ := findOption(forms, o.name); t.value == "FILE" {
			if c.options[i].value.Text, err = c.fileName(o.value); err != nil {
				return err
			}
			if o.name != "--replay" { // `drill --replay` only reads its file
				c.files = append(c.files, c.options[i].value.Text)
			}
		}
	}
	return nil
}

// writesFiles reports whether the command writes its FILE, rather than only reading it.
func (c *Command) writesFiles() bool {
	use := fileUses[c.FullName()]
	return use&FileStdout != 0 || use&(FileSafe|FileStdin) == 0
}

// meantToSaveData reports whether a command, whose arguments may be invalid, should have copied data to a FILE. That is so if it
// requires one, or has a word other than a size in or after the place of one.
func (c *Command) meantToSaveData() bool {
	forms := c.candidates()
	if len(forms) == 0 || !c.writesFiles() || fileUses[c.FullName()]&FileReport != 0 {
		return false
	}

	required := true
	for _, f := range forms {
		i := slices.IndexFunc(f.words, func(t token) bool { return t.text == "FILE" })
		if i >= 0 && i < len(c.Args) && slices.ContainsFunc(c.Args[i:], func(w Word) bool { return !w.IsNumber() }) {
			return true
		}
		required = required && i >= 0 && !f.words[i].optional
	}
	return required
}

// fileName returns the path that a word names. It refuses the syntax of other shells, such as wildcards and redirections,
// because it would silently create a file with a surprising name. Quoted names and existing files are taken literally.
func (c *Command) fileName(w Word) (string, error) {
	name := w.Path()
	if name == "" {
		return "", c.Usage("the file name is empty")
	}
	if c.Verb.Name == KeysVerb && isKeyPattern(name) { // even if it is quoted, because Redis users quote their patterns
		return "", message.Errorf(message.InvalidArgument, "`keys FILE` saves the public keys for receipts and does not match patterns such as %s; to list the keys of a table, run `kv ls TABLE`", message.Quote(name))
	}
	if w.Quoted && name == Stdio {
		return "./" + name, nil
	}
	if w.Quoted {
		return name, nil
	}

	// why is the reason to suspect that the word was not meant as a file name.
	var why string
	switch {
	case name == Stdio && (c.writesFiles() || fileUses[c.FullName()]&FileStdin != 0):
		return name, nil
	case name == Stdio:
		return "", message.Errorf(message.InvalidArgument, "%s cannot use standard input or output as its FILE; name a file (./- is a file named -)", c.FullName())
	case strings.ContainsAny(w.Text, "*?"):
		why = "this shell has no wildcards"
	case strings.ContainsRune("<>|&", rune(name[0])):
		why = "this shell has no redirections or pipes"
	case name[0] == '$':
		why = "this shell has no variables"
	case name[0] == '-' || name[0] == '\\':
		why = c.FullName() + " has no such option"
	default:
		why = c.otherMeaning(name)
		if why == "" {
			return name, nil
		}
	}
	return name, c.NotAFile(w, why) // nil if the file exists
}

// Path returns the word with an unquoted leading ~ replaced by the user's home directory.
func (w Word) Path() string {
	if !w.Quoted && (w.Text == "~" || strings.HasPrefix(w.Text, "~/")) {
		if home, err := os.UserHomeDir(); err == nil {
			return home + w.Text[1:]
		}
	}
	return w.Text
}

// FileArg returns argument i as a file name. It refuses a number, which was more likely meant as a size or a count.
func (c *Call) FileArg(i int) (string, error) {
	w := c.Args[i]
	if w.IsNumber() {
		return "", c.Usage("%s is a number; write ./%s if it is a file name", message.Quote(w.Text), w.Text)
	}
	return w.Text, nil
}

// IsPattern reports whether the word looks like a wildcard pattern for names, such as * or user:*.
func (w Word) IsPattern() bool {
	return !w.Quoted && (strings.HasPrefix(w.Text, "*") || strings.HasSuffix(w.Text, "*"))
}

// NoPatterns is the error for a pattern in place of a name; instead says what the command takes.
func (c *Call) NoPatterns(w Word, instead string) error {
	return message.Errorf(message.InvalidArgument, "%s does not match patterns such as %s; %s, or quote the word if the * is part of it", c.FullName(), message.Quote(w.Text), instead)
}
