package repl

import (
	"slices"

	"dmalloc/message"
	"dmalloc/repl/group"
)

// Verb defines one command. Dispatch, usage errors, help, completion, hints and the manual are all derived from it.
//
// A form lists what follows the name. A token in capitals is a placeholder (see Feature.Values), one in lower case is a
// literal, and a|b is a choice; [brackets] make it optional, and dots after it allow several. An option is written --name or
// --name VALUE; users may type it anywhere before a tail. DATA, QUERY, TEXT and LINE are tails: the rest of the line,
// verbatim. arguments.go parses every command by its forms.
//
// If the first argument is the literal that some forms begin with, only those forms apply.
type Verb struct {
	Name           string
	Aliases        []string // built-in synonyms, such as malloc for m; the user's own aliases are in alias.go
	Forms          []string // the ways to call it, in the syntax above; "" means without arguments
	Does           string   // one line, an imperative phrase
	Each           []string // what each form does, a line each; nil if Does covers them
	More           string   // further text for the help and the manual
	Brief          string   // replaces More on a screen that is too small for the whole help; every basic command with a long help has it
	Examples       []string
	Run            func(s *Shell, c *Call) (Result, error)
	Effects        []Effect // what it changes: one element for each form, or one for all
	Long           bool     // has no overall timeout; the timeout applies to each of its requests
	NoAbbreviation bool     // cannot be abbreviated, so that existing abbreviations keep their meaning

	// Destructive marks a command that can destroy data or a process. It is never suggested; see also ConfirmAbbreviation.
	Destructive bool

	// Sets returns the reference that a line should set, if any. It is also called for lines whose arguments are invalid. It is nil
	// for a command that never sets one.
	Sets func(s *Shell, c *Command) Reference

	// Batch returns the one request that a line will make, if a script may send it together with those of neighboring lines.
	// Such a line must not fail before its request. Most commands have no such function.
	Batch func(s *Shell, c *Command) (op group.Op, ok bool)

	subcommands []Subcommand // set by With
}

// Subcommand is a form that has a function of its own. The first word of the form selects it.
// It is an alias so that vet accepts rows without keys in other packages.
type Subcommand = struct {
	Form, Does string
	Effect     Effect
	Run        func(*Shell, *Call) (Result, error)
}

// With returns v with the forms of these subcommands.
func (v Verb) With(all []Subcommand) Verb {
	v.subcommands = all
	for _, x := range all {
		v.Forms = append(v.Forms, x.Form)
		v.Each = append(v.Each, x.Does)
		v.Effects = append(v.Effects, x.Effect)
	}
	return v
}

// RunSubcommand runs the subcommand that the first argument names.
func (s *Shell) RunSubcommand(c *Call) (Result, error) {
	for _, x := range c.Verb.subcommands {
		if SubcommandOf(x.Form) == c.Args[0].Text {
			return x.Run(s, c)
		}
	}
	return Result{}, c.Usage("%s does not take %s", c.Verb.Name, message.Quote(c.Args[0].Text))
}

// RunLabeledSubcommand also names the subcommand in the result, in the field "do".
func (s *Shell) RunLabeledSubcommand(c *Call) (Result, error) {
	word := c.Args[0].Text
	r, err := s.RunSubcommand(c)
	r.Fields = append([]Field{{"do", word}}, r.Fields...)
	return r, err
}

const nodeValue = "a node as listed by `nodes` (1 or n1), or leader for the leader of the company that holds _"

// values describes the placeholders, options and literal words in forms. These are the shared ones; Register adds those of the features.
var values = map[string]string{
	"ADDRESS":    "a hexadecimal (0x…) or decimal address, an allocation's name (see `name`), or _ for the last address that m, t or d printed. Append +N for an offset, as in _+16",
	"SIZE":       "a number of bytes, such as 100, 4k or 1MiB",
	"FILE":       "a file name. Quote it if it contains spaces, * or ?, and write ./123 if it looks like a number. In a command that writes FILE, - means standard output",
	"ID":         nodeValue,
	"NODE":       nodeValue,
	"COMPANY":    "a company number, as listed by `companies`",
	"--ttl":      "expire after TTL",
	"TTL":        "a time to live, such as 500ms, 30s, 15m, 12h or 7d",
	"--snapshot": "read from this snapshot instead of the current heap",
	"--encoding": "read the file in this encoding",
	"ENCODING":   "the encoding of a file that is not UTF-8, such as windows-1252 or shift_jis",
	"FROM":       "the key or key prefix to start at (not a pattern)",
	"COUNT":      "a positive integer",
	"COMMAND":    "a command name, such as w or kv",
	"SUBCOMMAND": "one of the command's subcommands, such as put in `h kv put`",
	"TOPIC":      "a term or command group (`h topics` lists them), an error code (`h errors` lists them), `keys` for the keyboard shortcuts, or the lessons on Raft (`h lessons` lists them)",
	"LABEL":      "a name of up to 64 characters (a to z, digits, - and _) that starts with a letter",
	"TEXT":       "the rest of the line",
	"LINE":       "a command with its arguments",
	"WORD":       "an alias name: a letter followed by letters, digits, - or _",
	"=":          "must have a space on each side",
	"--times":    "stop after COUNT runs",
	"JSON":       "one JSON value, which may contain spaces. With -c, put it in 'single quotes' if it contains a ';'",
	"NAME":       "output, timeout, color, errors, yes, timing, pager or receipts",
	"VALUE":      "table|json|csv for output, a duration such as 5s for timeout, auto|on|off for color, go-on|stop for errors, on|off for the others",
	"--yes":      "do not ask for confirmation",
	"--for":      "end automatically after DURATION",
	"DURATION":   "a duration with a unit, such as 50ms or 1.5s",
	"as":         "introduces a name or a note",
}

// verbs returns all commands, in the order of completion. It cannot be a variable: `h` is one of the commands and also reads the
// list, which would be an initialization cycle.
func verbs() []Verb {
	all := []Verb{helpVerb()}
	for _, f := range features {
		all = append(all, f.Verbs...)
	}
	return slices.Concat(all, aliasVerbs(), shellVerbs())
}
