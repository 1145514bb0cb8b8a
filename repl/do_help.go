package repl

import (
	"fmt"
	"slices"
	"strings"

	tty "dmalloc/internal/core/terminal"
)

// topic is a part of the list of commands.
type topic struct {
	title string
	verbs []string
}

func helpVerb() verb {
	return verb{name: "h", aliases: []string{"help", "?"}, forms: []string{"[COMMAND]"}, run: (*Shell).help, effects: []effect{noChange},
		does:     "lists the commands, or explains one",
		more:     "`h errors` lists the error codes. `h CODE` explains one: what it means, whether anything was done, and what to do. The first letters of a long command are enough, if they fit no other. A ';' ends a command, and # begins a comment, unless the command takes the rest of the line as text.",
		examples: []string{"h", "h w", "h errors", "h unavailable"}}
}

// topics order the commands by what people do first. The last one has those that no other has.
func topics(all []verb) []topic {
	list := []topic{
		{"allocate, write, read", []string{"m", "w", "r", "t", "d", "f", "who", "snap"}},
		{"look at the cluster", []string{"status", "top", "nodes", "companies", "leaders", "log", "stats", "memory", "trace", "graph", "sql", "sysdump"}},
		{"break it", []string{"kill", "pause", "partition", "slow", "drop", "disk", "clock", "lie", "corrupt", "faults", "drill"}},
		{"heal and change it", []string{"revive", "resume", "heal", "verify", "recover", "node", "lead"}},
		{"share data safely", []string{"cas", "add", "begin", "commit", "abort", "kv", "ns", "doc", "lease", "release", "leases", "sync", "reg", "job"}},
		{"serve programs", []string{"map", "unmap", "maps", "page", "hot"}},
	}
	last := topic{title: "the shell"}
	for i := range all {
		if !slices.ContainsFunc(list, func(t topic) bool { return slices.Contains(t.verbs, all[i].name) }) {
			last.verbs = append(last.verbs, all[i].name)
		}
	}
	return append(list, last)
}

// byName finds the command that a topic names.
func byName(all []verb, name string) *verb {
	return &all[slices.IndexFunc(all, func(v verb) bool { return v.name == name })]
}

const (
	newcomer  = "`h COMMAND` explains a command, with examples; `h keys` lists the keys.\nNew here? Try these: m 100, w _ 5 hello, r _ 5, t"
	formsMost = 2 // forms of a command in the list; help for the command has the others
)

// help is `h`, `h COMMAND`, `h errors` and `h CODE`.
func (s *Shell) help(c *call) (result, error) {
	all := verbs()
	if len(c.args) > 0 {
		if r, ok := helpErrors(c.args[0].text, s.con.width()); ok {
			return r, nil
		}
		if r, ok := helpKeys(c.args[0].text); ok {
			return r, nil
		}
		v, err := find(c.args[0].text)
		if line := s.aliases[c.args[0].text]; err != nil && line != "" {
			return result{text: c.args[0].text + " is an alias: " + escape(line, false) + "\n", fields: []field{{"name", c.args[0].text}, {"line", line}}}, nil
		}
		if err != nil {
			return result{}, noTopic(c.args[0].text, err)
		}
		all = []verb{*v}
	}
	type command struct {
		Name     string   `json:"name"`
		Aliases  []string `json:"aliases"`
		Usage    []string `json:"usage"`
		Does     string   `json:"does"`
		Each     []string `json:"each,omitempty"` // what each usage does
		More     string   `json:"more,omitempty"`
		Examples []string `json:"examples"`
	}
	var list []command
	r := result{columns: []string{"usage", "does"}}
	for i := range all {
		v := &all[i]
		list = append(list, command{v.name, some(v.aliases), v.usages(v.forms), v.does, v.each, v.more, v.examples})
		for j, u := range v.usages(v.forms) {
			does := v.does
			switch {
			case v.each != nil:
				does = v.each[j]
			case j > 0:
				does = "" // the line above says it
			}
			r.rows = append(r.rows, []string{u, does})
		}
	}
	r.fields = []field{{"commands", list}}
	if len(c.args) > 0 {
		r.text = fold(all[0].page(), s.con.width())
		return r, nil
	}
	r.note = newcomer
	if s.output == "table" {
		var b strings.Builder
		err := writeTable(&b, r.columns, overview(all), nil, s.con.width(), s.paint)
		r.text, r.styled = b.String(), true
		return r, err
	}
	return r, nil
}

// overview lists the commands by topic, with the words that each cannot do without.
func overview(all []verb) (rows [][]string) {
	for _, t := range topics(all) {
		rows = append(rows, []string{"", ""}, []string{strings.ToUpper(t.title), ""})
		for _, name := range t.verbs {
			rows = append(rows, byName(all, name).brief()...)
		}
	}
	return rows
}

// brief is the command in the overview: a row, or one for each of its first forms where they do different things.
func (v *verb) brief() (rows [][]string) {
	for i, form := range v.forms[:min(formsMost, len(v.forms))] {
		usage := v.name
		for _, word := range strings.Fields(form) {
			if word[0] == '[' || strings.HasPrefix(word, "--") {
				break // what is optional stands at the end
			}
			usage += " " + word
		}
		if v.each == nil {
			return [][]string{{usage, v.does}}
		}
		rows = append(rows, []string{usage, v.each[i]})
	}
	return rows
}

// page is the help of one command.
func (v *verb) page() string {
	var b strings.Builder
	for i, u := range v.usages(v.forms) {
		fmt.Fprintf(&b, "%s\n", u)
		if v.each != nil {
			fmt.Fprintf(&b, "  %s\n", v.each[i])
		}
	}
	fmt.Fprintf(&b, "\n%s\n", sentence(v.does))
	if v.more != "" {
		fmt.Fprintf(&b, "%s\n", v.more)
	}
	if len(v.aliases) > 0 {
		fmt.Fprintf(&b, "Other names: %s\n", strings.Join(v.aliases, ", "))
	}
	if lines := allowed(v.forms); len(lines) > 0 {
		b.WriteString("\n")
		for _, line := range lines {
			fmt.Fprintf(&b, "  %s\n", line)
		}
	}
	b.WriteString(examplesBegin)
	for _, e := range v.examples {
		fmt.Fprintf(&b, "  %s\n", e)
	}
	return b.String()
}

const examplesBegin = "\nexamples:\n"

// sentence makes one of what a table says.
func sentence(does string) string { return capital(does) + "." }

func capital(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// fold breaks the lines of a page that are wider than the terminal. Its examples are there to be copied.
func fold(page string, width int) string {
	prose, examples, found := strings.Cut(page, examplesBegin)
	if page = tty.Fold(prose, width); found {
		page += examplesBegin + examples
	}
	return page
}
