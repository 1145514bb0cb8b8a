package repl

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// habitual are words that people bring from other shells, each with the command that does here what it does there. None leads
// to a command that destroys something: who types rm has to find out what it would remove.
var habitual = map[string]string{
	"ls": "t", "ll": "t", "dir": "t", "list": "t", "show": "t", "scan": "t", "allocations": "t", `\d`: "t", `\dt`: "t", `\l`: "t",
	"get": "r", "cat": "r", "peek": "r", "load": "r", "mget": "r",
	"put": "w", "store": "w", "poke": "w", "save": "w", "memset": "w", "memcpy": "w",
	"alloc": "m", "allocate": "m", "calloc": "m", "realloc": "m", "new": "m", "create": "m", "mmap": "m",
	"select": "sql", "explain": "sql", "query": "sql", "values": "sql", "with": "sql",
	"incr": "add", "incrby": "add", "decr": "add", "decrby": "add", "inc": "add", "cmpxchg": "cas", "xxd": "d", "hexdump": "d", "print": "echo", "say": "echo", "wait": "sleep",
	"ps": "nodes", "members": "nodes", "member": "nodes", "hosts": "nodes", "servers": "nodes", "endpoint": "nodes",
	"info": "status", "ping": "status", "health": "status", "state": "status", "shards": "companies", "raft": "leaders",
	"restart": "revive", "start": "revive", "cont": "resume", "unpause": "resume", "draw": "graph", "dot": "graph", "repeat": "watch",
	"config": "set", "export": "set", "setenv": "set", "man": "h", "usage": "h", "commands": "h", `\?`: "h", `\h`: "h", "cls": "clear",
	"q": "exit", ":q": "exit", ":q!": "exit", ":wq": "exit", ":x": "exit", "bye": "exit", "logout": "exit", "close": "exit", "leave": "exit", ".exit": "exit", ".quit": "exit",
}

// unknown is the error for a word that is no command. It names one that means the same elsewhere, or else one that is
// written nearly so, and never one that destroys something.
func unknown(name string, all []verb) error {
	e := message.Errorf(message.InvalidArgument, "%s is not a command", message.Quote(name))
	near := habitual[strings.ToLower(name)]
	if near == "" {
		var names []string
		for i := range all {
			if !slices.Contains(destroying, all[i].name) {
				names = append(append(names, all[i].name), all[i].aliases...)
			}
		}
		near = Nearest(strings.ToLower(name), names)
	}
	for i := range all {
		if v := &all[i]; near != "" && v.isNamed(near) {
			e.Text += "; did you mean " + near + "?"
			if first, _, _ := strings.Cut(v.does, " "); !strings.HasSuffix(first, ":") { // as in "registers: …"
				e.Text += " It " + v.does
			}
			return e
		}
	}
	e.Text += "; `h` lists the commands"
	return e
}

// slip adds to an error which of the command's own words the first argument may have been meant for; "" if none is near.
func (c *command) slip() string {
	var words []string
	for _, form := range c.verb.forms {
		if own := ownWord(form); own != "" {
			words = append(words, own)
		}
	}
	if near := Nearest(strings.ToLower(c.args[0].text), words); near != "" {
		return "; did you mean `" + c.verb.name + " " + near + "`?"
	}
	return ""
}

// isNamed says whether a word is the whole name of the command.
func (v *verb) isNamed(w string) bool { return v.name == w || slices.Contains(v.aliases, w) }

// destroying are the commands that can destroy what nobody gets back, or a node's process.
var destroying = []string{"f", "kill", "disk", "corrupt", "recover", "node", "upgrade"}

// meant asks a person whether a shortened word means a command that destroys something. Commands that ask anyway need it not.
func (s *Shell) meant(c *call) error {
	if c.verb.isNamed(c.name) || !slices.Contains(destroying, c.verb.name) {
		return nil
	}
	return s.confirm(c, c.name+" is short for "+c.verb.name+", which "+c.verb.does+".")
}

// sized adds to an error how to write the text behind `w ADDRESS`, which may have been taken for one that needs no size; ""
// if there is no such text.
func (c *command) sized() string {
	const most, hint = 100, "; if it is text, its size comes before it: "
	if c.verb.name != "w" || len(c.args) < 2 || c.args[1].isNumber() || strings.Contains(c.args[1].text, "/") {
		return ""
	}
	_, rest, _ := nextWord(strings.TrimLeft(c.words, blanks))
	text := strings.Trim(rest, blanks)
	if c.args[1].quoted && len(c.args) == 2 {
		text = c.args[1].text
	}
	if len(text) > most {
		return hint + "w ADDRESS SIZE TEXT"
	}
	return fmt.Sprintf("%sw ADDRESS %d %s", hint, len(text), text)
}

// Nearest is the candidate that a word is most likely a slip of, "" if none: a letter in four may be wrong.
func Nearest(word string, candidates []string) string {
	best, least := "", 3
	if len(word) > 40 {
		return ""
	}
	for _, c := range candidates {
		if d := distance(word, c); d < least && 4*d <= max(len(word), len(c)) {
			best, least = c, d
		}
	}
	return best
}
