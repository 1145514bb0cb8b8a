package repl

import (
	"maps"
	"slices"
	"strings"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// aliasVerbs are the commands about names for command lines.
func aliasVerbs() []verb {
	return []verb{
		{name: "alias", whole: true, forms: []string{"", "WORD = LINE"}, run: (*Shell).alias, effects: []effect{noChange},
			does: "define or list command aliases",
			each: []string{
				"list the aliases",
				"define WORD as an alias for LINE",
			},
			more:     "Arguments after an alias are appended to its LINE. An alias cannot replace a command or an abbreviation of one, except `lock`, `unlock` and `locks`. Aliases last until the shell exits; to make one permanent, define it in the startup file.",
			examples: []string{"alias", "alias big = m 1MiB", "alias top10 = t 10"}},
		{name: "unalias", whole: true, forms: []string{"WORD"}, run: (*Shell).unalias, effects: []effect{noChange},
			does:     "remove an alias",
			examples: []string{"unalias big"}},
	}
}

// isAlias says why a word cannot be an alias, nil if it can: it is a name, and no command begins with it.
func isAlias(w string) error {
	for i, r := range w {
		if !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || i > 0 && (r >= '0' && r <= '9' || r == '-' || r == '_')) {
			return message.Errorf(message.InvalidArgument, "invalid alias name %s: expected a letter followed by letters, digits, - or _", message.Quote(w))
		}
	}
	all := verbs()
	if i := slices.IndexFunc(all, func(v verb) bool {
		return !v.yields && strings.HasPrefix(v.name, w) || slices.Contains(v.aliases, w)
	}); i >= 0 {
		return message.Errorf(message.InvalidArgument, "invalid alias name %s: it already refers to the command %s; choose another name", message.Quote(w), all[i].name)
	}
	return nil
}

// alias is `alias` and `alias WORD = LINE`.
func (s *Shell) alias(c *call) (result, error) {
	type entry struct {
		Name string `json:"name"`
		Line string `json:"line"`
	}
	if len(c.args) == 0 {
		all := []entry{}
		r := result{columns: []string{"name", "line"}, empty: "no aliases"}
		for _, name := range slices.Sorted(maps.Keys(s.aliases)) {
			all = append(all, entry{name, s.aliases[name]})
			r.rows = append(r.rows, []string{name, s.aliases[name]})
		}
		r.fields = []field{{"aliases", all}}
		return r, nil
	}
	name, line := c.args[0].text, strings.Trim(c.tail, blanks)
	if err := isAlias(name); err != nil {
		return result{}, err
	}
	switch first, err := parseNext(line); { // no alias stands in another one, so none can run for ever
	case err != nil:
		return result{}, err
	case first.verb == nil:
		return result{}, c.usage("alias requires a command after =")
	}
	if s.aliases == nil {
		s.aliases = map[string]string{}
	}
	s.aliases[name] = line
	s.offerAliases()
	return result{text: name + " = " + format.Escape(line, false) + "\n", fields: []field{{"name", name}, {"line", line}}}, nil
}

// unalias is `unalias WORD`.
func (s *Shell) unalias(c *call) (result, error) {
	name := c.args[0].text
	if _, ok := s.aliases[name]; !ok {
		return result{}, message.Errorf(message.InvalidArgument, "alias %s does not exist; run `alias` to list the aliases", message.Quote(name))
	}
	delete(s.aliases, name)
	s.offerAliases()
	return result{text: name + " removed\n", fields: []field{{"name", name}}}, nil
}

// offerAliases has Tab complete the aliases that there are.
func (s *Shell) offerAliases() {
	if s.renamed != nil {
		s.renamed(slices.Sorted(maps.Keys(s.aliases)))
	}
}
