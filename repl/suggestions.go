package repl

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// foreignCommands maps words from other shells to the commands, separated by commas, that do the same here. None leads to a
// destructive command: a user who types rm has to find out first what it would remove.
var foreignCommands = map[string]string{
	"ls": "t", "ll": "t", "dir": "t", "list": "t", "show": "t", "scan": "t", "allocations": "t", `\d`: "t", `\dt`: "t", `\l`: "t",
	"get": "kv get,r", "mget": "kv get,r", "cat": "r", "peek": "r", "load": "r", "tables": "kv tables",
	"put": "kv put,w", "mset": "kv put", "store": "w", "poke": "w", "save": "w", "memset": "w", "memcpy": "w",
	"alloc": "m", "allocate": "m", "calloc": "m", "realloc": "m", "new": "m", "create": "m", "mmap": "m",
	"select": "sql", "explain": "sql", "query": "sql", "values": "sql", "with": "sql",
	"incr": "kv incr,add", "incrby": "kv incr,add", "decr": "kv incr,add", "decrby": "kv incr,add", "inc": "add", "expire": "kv expire", "persist": "kv persist",
	"cmpxchg": "cas", "xxd": "d", "hexdump": "d", "print": "echo", "say": "echo", "wait": "sleep",
	"ps": "nodes", "members": "nodes", "member": "nodes", "hosts": "nodes", "servers": "nodes", "endpoint": "nodes",
	"info": "status", "ping": "status", "health": "status", "state": "status", "shards": "companies",
	"restart": "revive", "start": "revive", "cont": "resume", "unpause": "resume", "draw": "graph", "dot": "graph", "repeat": "watch",
	"config": "set", "export": "set", "setenv": "set", "man": "h", "usage": "h", "commands": "h", `\?`: "h", `\h`: "h", "cls": "clear",
	"q": "exit", ":q": "exit", ":q!": "exit", ":wq": "exit", ":x": "exit", "bye": "exit", "logout": "exit", "close": "exit", "leave": "exit", ".exit": "exit", ".quit": "exit",
}

// equivalentCommands returns the commands that foreignCommands has for a word.
func equivalentCommands(word string) []string {
	return strings.FieldsFunc(foreignCommands[word], func(r rune) bool { return r == ',' })
}

// unknown is the error for a word that is not a command. It suggests the equivalent of another shell's command, a help
// topic, or a command with a similar spelling, but never a destructive command.
func unknown(name string, all []Verb) error {
	lower := strings.ToLower(name)
	near := suggestedCommands(lower, all)
	advice := "`h` lists the commands"
	if t := findTopic(lower, allTopics()); t != nil && len(matching(lower)) == 0 {
		advice = "`h " + t.name + "` lists the related commands"
		near = equivalentCommands(lower) // a topic is a better guess than a similar spelling
	}
	if len(near) > 0 {
		advice = "did you mean " + strings.Join(format.Map(near, suggestion), " or ") + "?"
	}
	return message.Errorf(message.InvalidArgument, "%s is not a command; %s", message.Quote(name), advice)
}

// suggestedCommands returns the equivalents of another shell's command, or else a command with a similar spelling.
func suggestedCommands(word string, all []Verb) []string {
	if equivalents := equivalentCommands(word); len(equivalents) > 0 {
		return equivalents
	}

	var names []string
	for i := range all {
		if !all[i].Destructive {
			names = append(names, all[i].Name)
			names = append(names, all[i].Aliases...)
		}
	}
	return strings.Fields(Nearest(word, names)) // one name, or none if Nearest returns ""
}

// suggestion names a command or a subcommand, and says what it does.
func suggestion(name string) string {
	first, sub, isSub := strings.Cut(name, " ")
	v := matching(first)[0]
	does := v.Does
	if isSub {
		does = v.only(sub).describe(0)
	}
	return "`" + name + "` (" + does + ")"
}

// subcommandSynonyms maps words that other tools use to the subcommands that do the same here.
var subcommandSynonyms = map[string]string{"del": "rm", "delete": "rm", "remove": "rm", "list": "ls", "set": "put"}

// nearestSubcommand returns the subcommand that the first argument may be a misspelling or a synonym of; "" if there is none.
func (c *Command) nearestSubcommand() string {
	typed := strings.ToLower(c.Args[0].Text)
	names := c.Verb.subcommandNames()
	if slices.Contains(names, subcommandSynonyms[typed]) {
		typed = subcommandSynonyms[typed]
	}
	return Nearest(typed, names)
}

// suggestSubcommand words nearestSubcommand for the end of an error.
func (c *Command) suggestSubcommand() string {
	if near := c.nearestSubcommand(); near != "" {
		return "; did you mean `" + c.Verb.Name + " " + near + "`?"
	}
	return ""
}

// isNamed reports whether w is the command's full name or one of its aliases.
func (v *Verb) isNamed(w string) bool { return v.Name == w || slices.Contains(v.Aliases, w) }

// ConfirmAbbreviation asks for confirmation if a destructive command was abbreviated. Commands that always ask do not need it.
func (s *Shell) ConfirmAbbreviation(c *Call) error {
	if c.Verb.isNamed(c.name) || !c.Verb.Destructive {
		return nil
	}
	return s.Confirm(c, c.name+" is short for "+c.Verb.Name+" ("+c.Verb.Does+").")
}

// SizeHint returns advice to append to an error of `w` if the user seems to have given text without its size, and otherwise "".
func (c *Command) SizeHint() string {
	const maxLength = 100 // longer text is not repeated in the hint
	const hint = "; to write text, give its size first: "
	if c.Verb.Name != "w" || len(c.Args) < 2 {
		return ""
	}
	if sizeOrPath := c.Args[1].IsNumber() || strings.Contains(c.Args[1].Text, "/"); sizeOrPath {
		return ""
	}

	_, rest, _ := nextWord(strings.TrimLeft(c.rawArgs, Spaces)) // skips the address
	text := strings.Trim(rest, Spaces)
	if c.Args[1].Quoted && len(c.Args) == 2 {
		text = c.Args[1].Text
	}
	if len(text) > maxLength {
		return hint + "w ADDRESS SIZE TEXT"
	}
	return fmt.Sprintf("%sw ADDRESS %d %s", hint, len(text), text)
}

// Nearest returns the candidate of which word is most likely a typo, or "". One letter in four may be wrong.
func Nearest(word string, candidates []string) string {
	const maxLength, maxDistance = 40, 2
	if len(word) > maxLength {
		return ""
	}

	best, bestDistance := "", maxDistance+1
	for _, c := range candidates {
		d := format.Distance(word, c)
		plausible := 4*d <= max(len(word), len(c))
		if plausible && d < bestDistance {
			best, bestDistance = c, d
		}
	}
	return best
}
