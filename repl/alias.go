package repl

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// aliasVerbs returns the commands that manage aliases.
func aliasVerbs() []Verb {
	return []Verb{
		{
			Name:           "alias",
			NoAbbreviation: true,
			Forms:          []string{"", "WORD = LINE"},
			Run:            (*Shell).alias,
			Effects:        []Effect{NoChange},
			Does:           "define or list command aliases",
			Each: []string{
				"list the aliases",
				"define WORD as an alias for LINE",
			},
			More:     "Arguments after an alias are appended to its LINE. The names of most commands, and their abbreviations, are reserved. That list never grows, so an alias stays valid when a later version adds a command with its name; the alias then hides the command. Aliases last until the shell exits; to make one permanent, define it in the startup file.",
			Examples: []string{"alias", "alias big = m 1MiB", "alias top10 = t 10"},
		},
		{
			Name:           "unalias",
			NoAbbreviation: true,
			Forms:          []string{"WORD"},
			Run:            (*Shell).unalias,
			Effects:        []Effect{NoChange},
			Does:           "remove an alias",
			Examples:       []string{"unalias big"},
		},
	}
}

// reservedCommands are the commands that an alias can neither replace nor abbreviate. These are the names that every release
// has refused. Never add to the list: a user may have an alias with any other name, which then hides the command of that name.
var reservedCommands = strings.Fields(`
	h t m f w r d cas add who name snap kv ns doc begin commit abort again lease release leases sync map unmap maps page hot
	reg job kill revive pause resume nodes memory status top companies leaders lead graph sql log trace sysdump stats node
	verify recover upgrade partition slow drop disk clock lie corrupt faults heal drill monkey receipt keys
	alias unalias set history watch clear sleep echo exit`)

// reservedSynonyms are the other names of reservedCommands. They cannot be abbreviated. Never add to this list either.
var reservedSynonyms = []string{"help", "table", "malloc", "free", "write", "read", "dump", "rollback", "quit"}

var aliasName = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9_-]*$`)

// checkAliasName returns an error if w is malformed or reserved. The result does not depend on the table of commands, so a new
// command cannot invalidate an alias.
func checkAliasName(w string) error {
	if !aliasName.MatchString(w) {
		return message.Errorf(message.InvalidArgument, "invalid alias name %s: expected a letter followed by letters, digits, - or _", message.Quote(w))
	}

	if slices.Contains(reservedCommands, w) || slices.Contains(reservedSynonyms, w) {
		return message.Errorf(message.InvalidArgument, "invalid alias name %s: it already refers to the command %s; choose another name", message.Quote(w), matching(w)[0].Name)
	}
	for _, name := range reservedCommands {
		if strings.HasPrefix(name, w) {
			return message.Errorf(message.InvalidArgument, "invalid alias name %s: it is reserved, because the command %s begins with it; choose another name", message.Quote(w), name)
		}
	}
	return nil
}

// expandAlias returns the rest of the line that begins with c, with the alias's text in place of its name. ok is false if c does not
// name an alias. An alias takes precedence over a command.
func (s *Shell) expandAlias(c Command) (line string, ok bool) {
	text, ok := s.aliases[c.name]
	if !ok {
		return "", false
	}
	if c.traced { // the line was `trace ALIAS`, and parsing has consumed the prefix
		text = traceVerb + " " + text
	}
	return text + c.after, true
}

// listAliases is `alias` without arguments.
func (s *Shell) listAliases() Result {
	type entry struct {
		Name string `json:"name"`
		Line string `json:"line"`
	}

	all := []entry{}
	r := Result{Columns: []string{"name", "line"}, Empty: "no aliases"}
	for _, name := range slices.Sorted(maps.Keys(s.aliases)) {
		all = append(all, entry{name, s.aliases[name]})
		r.Rows = append(r.Rows, []string{name, s.aliases[name]})
	}
	r.Fields = []Field{{"aliases", all}}
	return r
}

// alias is `alias` and `alias WORD = LINE`.
func (s *Shell) alias(c *Call) (Result, error) {
	if len(c.Args) == 0 {
		return s.listAliases(), nil
	}

	name := c.Args[0].Text
	line := strings.Trim(c.Tail, Spaces)
	if err := checkAliasName(name); err != nil {
		return Result{}, err
	}

	// The line must begin with a command, not with another alias. Aliases do not nest, so expansion always ends.
	first, err := parseNext(line)
	if err != nil {
		return Result{}, err
	}
	if first.Verb == nil {
		return Result{}, c.Usage("alias requires a command after =")
	}

	if s.aliases == nil {
		s.aliases = map[string]string{}
	}
	s.aliases[name] = line
	s.offerAliases()

	r := Result{Text: name + " = " + format.Escape(line, false) + "\n", Fields: []Field{{"name", name}, {"line", line}}}
	if hidesCommand := len(matching(name)) > 0; hidesCommand {
		r.Note = "note: this alias hides the command " + name + "; `unalias` removes it"
	}
	return r, nil
}

// unalias is `unalias WORD`.
func (s *Shell) unalias(c *Call) (Result, error) {
	name := c.Args[0].Text
	if _, ok := s.aliases[name]; !ok {
		return Result{}, message.Errorf(message.InvalidArgument, "alias %s does not exist; run `alias` to list the aliases", message.Quote(name))
	}
	delete(s.aliases, name)
	s.offerAliases()
	return Result{Text: name + " removed\n", Fields: []Field{{"name", name}}}, nil
}

// offerAliases passes the current aliases to completion.
func (s *Shell) offerAliases() {
	if s.aliasesChanged != nil {
		s.aliasesChanged(slices.Sorted(maps.Keys(s.aliases)))
	}
}
