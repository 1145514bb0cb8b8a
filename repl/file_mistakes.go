package repl

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
	"dmalloc/repl/internal/userfile"
)

// Many commands that print a result write it to a file if one more word follows. This file keeps a word that was meant as something
// else from creating a file, and a typo from destroying a backup.

// confirmOverwrite asks for consent before a command replaces a snapshot file with something else.
func (s *Shell) confirmOverwrite(cmd Command) error {
	if !s.Asks(&Call{Command: cmd}) || fileUses[cmd.FullName()]&FileSafe != 0 {
		return nil
	}
	for _, name := range cmd.files {
		if !isSnapshotFile(name) {
			continue
		}
		c := &Call{Command: cmd, Progress: &Progress{con: s.Console}} // no progress is shown yet
		question := message.Quote(name) + " is a snapshot file, and `" + cmd.FullName() + "` would overwrite it."
		if err := s.Confirm(c, question); err != nil {
			return err
		}
	}
	return nil
}

func isSnapshotFile(name string) bool {
	f, err := userfile.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	return image.IsFile(f)
}

// isKeyPattern reports whether the argument of `keys` looks like what Redis's KEYS takes, such as user:* or user:1.
func isKeyPattern(name string) bool {
	if strings.Contains(name, "/") {
		return false
	}
	if strings.ContainsAny(name, "*?[") {
		return true
	}
	looksLikeKey := strings.Contains(name, ":") && filepath.Ext(name) == ""
	return looksLikeKey && !fileExists(name)
}

// otherMeaning explains why a word in the place of a FILE was probably meant as something else, or returns "" if it looks like a
// file name. It recognizes a position in a document (@2), `receipt on` or `off`, and the ID of a receipt (a LeafID).
func (c *Command) otherMeaning(name string) string {
	_, isPosition := ParsePosition(name)
	_, leafErr := client.ParseLeafID(name)
	switch {
	case isPosition && name[0] == '@':
		return name + " is an entry position (`doc r DOCUMENT` prints all entries)"
	case c.Verb.Name == "receipt" && (name == "on" || name == "off"):
		return "the setting requires `set receipts " + name + "`"
	case c.Verb.Name == "receipt" && leafErr == nil:
		return "it proves only the last change"
	}
	return ""
}

// commonSubcommands are the words that users try after a command whose only argument is a FILE.
var commonSubcommands = []string{
	"add", "all", "check", "create", "delete", "export", "get", "help", "info", "last", "list", "ls", "new", "off", "on", "print",
	"rm", "rotate", "save", "set", "show", "start", "status", "stop", "verify",
}

// checkNotSubcommand refuses argument i as a FILE if it stands where a subcommand would, and looks like one.
func (c *Command) checkNotSubcommand(i int) error {
	w := c.Args[i]
	if i > 0 || !slices.Contains(commonSubcommands, strings.ToLower(w.Text)) {
		return nil
	}
	return c.NotAFile(w, "it has no such subcommand (see `h "+c.Verb.Name+"`)")
}

// NotAFile refuses w as a file name for the given reason, unless it is quoted or that file exists.
func (c *Command) NotAFile(w Word, why string) error {
	if w.Quoted || fileExists(w.Path()) {
		return nil
	}
	return message.Errorf(message.InvalidArgument, "%s expects a file name here, and %s; if the file is really named %s, put it in quotes%s", c.FullName(), why, message.Quote(w.Text), c.SizeHint())
}

func fileExists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

// KeysVerb is the name of `keys`.
const KeysVerb = "keys"
