package repl

import (
	"os"
	"slices"
	"strings"

	"dmalloc/message"
)

// checkFiles applies fileName to each argument and option value that one of the forms takes as a FILE.
func (c *command) checkFiles(forms []form) (err error) {
	for i, w := range c.args {
		isFile := slices.ContainsFunc(forms, func(f form) bool {
			t, _ := f.at(i)
			return t.text == "FILE"
		})
		if isFile && w.raw == "" && !w.isNumber() { // the command decides about what may also be JSON or a size
			if c.args[i].text, err = c.fileName(w); err != nil {
				return err
			}
			c.files = append(c.files, c.args[i].text)
		}
	}
	for i, o := range c.options {
		if t, _ := findOption(forms, o.name); t.value == "FILE" {
			if c.options[i].value.text, err = c.fileName(o.value); err != nil {
				return err
			}
			if o.name != "--replay" {
				c.files = append(c.files, c.options[i].value.text)
			}
		}
	}
	return nil
}

// fileName returns the path that a word names. It refuses the syntax of other shells, such as wildcards and redirections,
// because it would silently create a file with a surprising name. Quoted names and existing files are taken literally.
func (c *command) fileName(w word) (string, error) {
	name := w.path()
	if name == "" {
		return "", c.usage("the file name is empty")
	}
	if c.verb.name == keysVerb && isKeyPattern(name) { // Redis users also quote patterns
		return "", message.Errorf(message.InvalidArgument, "`keys FILE` saves the public keys for receipts and does not match patterns such as %s; to list the keys of a table, run `kv ls TABLE`", message.Quote(name))
	}
	if w.quoted {
		return name, nil
	}
	var why string
	switch {
	case name == "-" && fileUses[c.fullName()]&(FileStdin|FileStdout) != 0:
		return name, nil
	case name == "-":
		return "", message.Errorf(message.InvalidArgument, "%s cannot use standard input or output as its FILE; name a file (./- is a file named -)", c.fullName())
	case strings.ContainsAny(w.text, "*?"):
		why = "this shell has no wildcards"
	case strings.ContainsRune("<>|&", rune(name[0])):
		why = "this shell has no redirections or pipes"
	case name[0] == '$':
		why = "this shell has no variables"
	case name[0] == '-' || name[0] == '\\':
		why = c.fullName() + " has no such option"
	default:
		if why = c.otherMeaning(name); why == "" {
			return name, nil
		}
	}
	return name, c.notAFile(w, why)
}

// path returns the word with an unquoted leading ~ replaced by the user's home directory.
func (w word) path() string {
	if !w.quoted && (w.text == "~" || strings.HasPrefix(w.text, "~/")) {
		if home, err := os.UserHomeDir(); err == nil {
			return home + w.text[1:]
		}
	}
	return w.text
}

// fileWord returns argument i as a file name. It refuses a number, which was more likely meant as a size or a count.
func (c *call) fileWord(i int) (string, error) {
	w := c.args[i]
	if w.isNumber() {
		return "", c.usage("%s is a number; write ./%s if it is a file name", message.Quote(w.text), w.text)
	}
	return w.text, nil
}

// isPattern reports whether the word looks like a wildcard pattern for names, such as * or user:*.
func (w word) isPattern() bool {
	return !w.quoted && (strings.HasPrefix(w.text, "*") || strings.HasSuffix(w.text, "*"))
}

// noPatterns is the error for a pattern in place of a name; instead says what the command takes.
func (c *call) noPatterns(w word, instead string) error {
	return message.Errorf(message.InvalidArgument, "%s does not match patterns such as %s; %s, or quote the word if the * is part of it", c.fullName(), message.Quote(w.text), instead)
}
