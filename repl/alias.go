package repl

import (
	"maps"
	"slices"
	"strings"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// aliasVerbs returns the commands that manage aliases.
func aliasVerbs() []Verb {
	return []Verb{
		{Name: "alias", NoAbbreviation: true, Forms: []string{"", "WORD = LINE"}, Run: (*Shell).alias, Effects: []Effect{NoChange},
			Does: "define or list command aliases",
			Each: []string{
				"list the aliases",
				"define WORD as an alias for LINE",
			},
			More:     "Arguments after an alias are appended to its LINE. An alias cannot replace a command or an abbreviation of one, except `lock`, `unlock` and `locks`. Aliases last until the shell exits; to make one permanent, define it in the startup file.",
			Examples: []string{"alias", "alias big = m 1MiB", "alias top10 = t 10"}},
		{Name: "unalias", NoAbbreviation: true, Forms: []string{"WORD"}, Run: (*Shell).unalias, Effects: []Effect{NoChange},
			Does:     "remove an alias",
			Examples: []string{"unalias big"}},
	}
}

// checkAliasName returns an error unless w is a valid name that is neither a command nor an abbreviation of one.
func checkAliasName(w string) error {
	for i, r := range w {
		if !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || i > 0 && (r >= '0' && r <= '9' || r == '-' || r == '_')) {
			return message.Errorf(message.InvalidArgument, "invalid alias name %s: expected a letter followed by letters, digits, - or _", message.Quote(w))
		}
	}
	all := verbs()
	if i := slices.IndexFunc(all, func(v Verb) bool {
		return !v.YieldsToAlias && strings.HasPrefix(v.Name, w) || slices.Contains(v.Aliases, w)
	}); i >= 0 {
		return message.Errorf(message.InvalidArgument, "invalid alias name %s: it already refers to the command %s; choose another name", message.Quote(w), all[i].Name)
	}
	return nil
}

// alias is `alias` and `alias WORD = LINE`.
func (s *Shell) alias(c *Call) (Result, error) {
	type entry struct {
		Name string `json:"name"`
		Line string `json:"line"`
	}
	if len(c.Args) == 0 {
		all := []entry{}
		r := Result{Columns: []string{"name", "line"}, Empty: "no aliases"}
		for _, name := range slices.Sorted(maps.Keys(s.aliases)) {
			all = append(all, entry{name, s.aliases[name]})
			r.Rows = append(r.Rows, []string{name, s.aliases[name]})
		}
		r.Fields = []Field{{"aliases", all}}
		return r, nil
	}
	name, line := c.Args[0].Text, strings.Trim(c.Tail, Spaces)
	if err := checkAliasName(name); err != nil {
		return Result{}, err
	}
	switch first, err := parseNext(line); { // aliases do not nest, so expansion always ends
	case err != nil:
		return Result{}, err
	case first.Verb == nil:
		return Result{}, c.Usage("alias requires a command after =")
	}
	if s.aliases == nil {
		s.aliases = map[string]string{}
	}
	s.aliases[name] = line
	s.offerAliases()
	return Result{Text: name + " = " + format.Escape(line, false) + "\n", Fields: []Field{{"name", name}, {"line", line}}}, nil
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
