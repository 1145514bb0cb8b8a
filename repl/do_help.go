package repl

import (
	"fmt"
	"slices"
	"strings"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// topicsTopic is the word under which `h` lists the groups and terms.
const topicsTopic = "topics"

func helpVerb() verb {
	return verb{name: "h", aliases: []string{"help", "?"}, forms: []string{"[COMMAND] [SUBCOMMAND]", "TOPIC..."}, run: (*Shell).help, effects: []effect{noChange},
		does: "show help for commands, terms and error codes",
		each: []string{"list the commands, or explain one with examples", "explain a term, a command group or an error code"},
		more: "You can abbreviate most commands to a unique prefix. A ';' ends a command and # starts a comment, except in commands that take the rest of the line as text. " +
			"The help for an error code explains what it means, whether anything was changed, and what to do next.",
		examples: []string{"h", "h w", "h kv put", "h company", "h transactions", "h topics", "h errors", "h unavailable"}}
}

// help is `h`. A full command name takes precedence over an alias, an alias over a topic, and a topic over an abbreviation.
func (s *Shell) help(c *call) (result, error) {
	width := s.con.width()
	if len(c.args) == 0 {
		r := commandsResult(format.Map(verbs(), func(v verb) *verb { return &v }))
		r.text, r.styled = overview(width, func(title string) string { return s.paint("", title) }), true
		return r, nil
	}
	subject := strings.Join(format.Map(c.args, func(w word) string { return w.text }), " ")
	if r, ok := helpErrors(subject, width); ok {
		return r, nil
	}
	if r, ok := helpKeys(subject); ok {
		return r, nil
	}
	if subject == topicsTopic {
		return helpTopics(width), nil
	}
	if line := s.aliases[subject]; line != "" {
		return result{text: subject + " is an alias: " + format.Escape(line, false) + "\n", fields: []field{{"name", subject}, {"line", line}}}, nil
	}
	found := matching(c.args[0].text)
	if t := findTopic(subject, allTopics()); t != nil && (len(found) != 1 || !found[0].isNamed(subject)) {
		return t.help(width), nil
	}
	switch len(found) {
	case 0:
		return result{}, noTopic(subject)
	case 1:
		return found[0].help(c.args[1:], width)
	}
	return result{}, ambiguous(c.args[0].text, found)
}

// commandsResult describes commands for JSON and CSV.
func commandsResult(all []*verb) result {
	type command struct {
		Name     string   `json:"name"`
		Aliases  []string `json:"aliases"`
		Usage    []string `json:"usage"`
		Does     string   `json:"does"`
		Each     []string `json:"each,omitempty"` // what each usage does
		More     string   `json:"more,omitempty"`
		Examples []string `json:"examples"`
		Group    string   `json:"group"`
	}
	var list []command
	r := result{columns: []string{"usage", "does"}}
	for _, v := range all {
		list = append(list, command{v.name, format.NonNil(v.aliases), v.usages(v.forms), v.does, v.each, v.more, format.NonNil(v.examples), v.group()})
		for i, usage := range v.usages(v.forms) {
			r.rows = append(r.rows, []string{usage, v.describe(i)})
		}
	}
	r.fields = []field{{"commands", list}}
	return r
}

// help is `h COMMAND` and `h COMMAND SUBCOMMAND`. Other arguments are ignored, so `h` can be put before a whole command line.
func (v *verb) help(args []word, width int) (result, error) {
	if names := v.subcommandNames(); len(args) > 0 {
		slip := (&command{verb: v, args: args}).slip()
		switch {
		case slices.Contains(names, args[0].text):
			v = v.only(args[0].text)
		case slip != "" || len(v.fitting(args)) == 0:
			if slip == "" {
				slip = "; expected one of " + strings.Join(names, ", ")
			}
			return result{}, message.Errorf(message.InvalidArgument, "%s has no subcommand %s%s", v.name, message.Quote(args[0].text), slip)
		}
	}
	r := commandsResult([]*verb{v})
	if t := findTopic(v.name, terms); t != nil {
		r.fields = append(r.fields, field{"topic", t.summary()})
	}
	r.text = fold(v.page(), width)
	return r, nil
}

// only returns a copy of the command that is reduced to the forms and examples of one subcommand.
func (v *verb) only(subcommand string) *verb {
	part := *v
	part.forms, part.each, part.examples = nil, nil, nil
	for i, form := range v.forms {
		if ownWord(form) == subcommand {
			if part.forms = append(part.forms, form); v.each != nil {
				part.each = append(part.each, v.each[i])
			}
		}
	}
	for _, e := range v.examples {
		if words := strings.Fields(e); len(words) > 1 && words[1] == subcommand {
			part.examples = append(part.examples, e)
		}
	}
	return &part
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
	if t := findTopic(v.name, terms); t != nil {
		fmt.Fprintf(&b, "%s\n", t.text)
	}
	if v.more != "" {
		fmt.Fprintf(&b, "%s\n", v.more)
	}
	if lines := allowed(v.forms); len(lines) > 0 {
		fmt.Fprintf(&b, "\n  %s\n", strings.Join(lines, "\n  "))
	}
	b.WriteString("\n")
	if len(v.aliases) > 0 {
		fmt.Fprintf(&b, "Aliases: %s\n", strings.Join(v.aliases, ", "))
	}
	fmt.Fprintf(&b, "See also: `h %s`\n", v.group())
	if len(v.examples) > 0 {
		fmt.Fprintf(&b, "%s  %s\n", examplesBegin, strings.Join(v.examples, "\n  "))
	}
	return b.String()
}

// topicSummary is a topic in JSON.
type topicSummary struct {
	Name string `json:"name"`
	Kind string `json:"kind"` // group or term
	Text string `json:"text"`
	Page string `json:"page,omitempty"`
}

func (t *topic) summary() topicSummary {
	x := topicSummary{Name: t.name, Kind: "term", Text: t.text}
	if findTopic(t.name, groups) != nil {
		x.Kind = "group"
	}
	if t.page != "" {
		x.Page = "docs/" + t.page
	}
	return x
}

// help is `h TOPIC`: the explanation, then every form of a group's commands, or a line for each command related to a term.
func (t *topic) help(width int) result {
	about, members := t.summary(), t.members()
	r := commandsResult(format.Map(members, func(m listed) *verb { return m.verb }))
	r.fields = append(r.fields, field{"topic", about})
	r.rows = slices.Insert(r.rows, 0, []string{t.name, t.text})
	var rows [][]string
	for _, m := range members {
		if about.Kind == "group" {
			rows = append(rows, m.allRows()...)
		} else {
			rows = append(rows, []string{m.name, m.does})
		}
	}
	r.text = tty.Fold(t.text, width) + "\n\n" + twoColumns(rows, width)
	if about.Page != "" {
		r.text += "\nSee also: " + about.Page + "\n"
	}
	return r
}

// helpTopics is `h topics`.
func helpTopics(width int) result {
	all := format.Map(allTopics(), func(t topic) topicSummary { return t.summary() })
	list := func(topics []topic) string {
		return strings.Join(format.Map(topics, func(t topic) string { return t.name }), ", ")
	}
	return result{fields: []field{{topicsTopic, all}}, columns: []string{"name", "kind", "text"},
		rows: format.Map(all, func(t topicSummary) []string { return []string{t.Name, t.Kind, t.Text} }),
		text: tty.Fold(fmt.Sprintf("Type `h TOPIC` for any of these.\n\nCommand groups:\n  %s\n\nTerms:\n  %s\n\nReference:\n  %s (error codes), %s (keyboard shortcuts)\n",
			list(groups), list(terms), errorsTopic, keysTopic), width)}
}

// helpSubjects lists what can follow `h`, without aliases and synonyms.
func helpSubjects() []string {
	var all []string
	for _, v := range verbs() {
		all = append(all, v.name)
		for _, sub := range v.subcommandNames() {
			all = append(all, v.name+" "+sub)
		}
	}
	return slices.Concat(all, []string{errorsTopic, keysTopic, topicsTopic},
		format.Map(allTopics(), func(t topic) string { return t.name }),
		format.Map(message.Explanations(), func(e message.Explanation) string { return e.Code }))
}

// nextHelpWords lists the words that can follow `h` and args, for completion.
func nextHelpWords(args []word) (next []string) {
	typed := strings.Join(format.Map(args, func(w word) string { return w.text + " " }), "")
	for _, subject := range helpSubjects() {
		if rest, ok := strings.CutPrefix(subject, typed); ok {
			first, _, more := strings.Cut(rest, " ")
			if more && !slices.Contains(next, first) {
				first += " " // the word is not a subject by itself
			}
			next = append(next, first)
		}
	}
	return next
}

// noTopic is the error for a subject that `h` does not know.
func noTopic(subject string) error {
	names := helpSubjects()
	for _, v := range verbs() {
		names = append(names, v.aliases...)
	}
	for _, t := range allTopics() {
		names = append(names, t.synonyms...)
	}
	lower := strings.ToLower(subject)
	near := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasSuffix(name, " "+lower) })
	if len(near) == 0 {
		near = habitualCommands(lower)
	}
	if name := Nearest(lower, names); len(near) == 0 && name != "" {
		near = []string{name}
	}
	advice := "`h` lists the commands, `h topics` the topics and `h errors` the error codes"
	if len(near) > 0 {
		advice = "did you mean " + strings.Join(format.Map(near, func(name string) string { return "`h " + name + "`" }), " or ") + "?"
	}
	return message.Errorf(message.InvalidArgument, "no help for %s; %s", message.Quote(subject), advice)
}

const examplesBegin = "\nExamples:\n"

// sentence turns a one-line description into a sentence.
func sentence(does string) string { return capital(does) + "." }

func capital(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// fold wraps a page to the terminal's width. Examples are not wrapped, so that they can be copied.
func fold(page string, width int) string {
	prose, examples, found := strings.Cut(page, examplesBegin)
	if page = tty.Fold(prose, width); found {
		page += examplesBegin + examples
	}
	return page
}
