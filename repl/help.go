package repl

import (
	"fmt"
	"slices"
	"strings"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

const (
	topicsTopic = "topics" // the word under which `h` lists the groups and terms
	allTopic    = "all"    // the word under which it lists every command
)

func helpVerb() Verb {
	return Verb{
		Name:    "h",
		Aliases: []string{"help", "?"},
		Forms:   []string{"[COMMAND] [SUBCOMMAND]", "TOPIC..."},
		Run:     (*Shell).help,
		Effects: []Effect{NoChange},
		Does:    "show help for commands, terms and error codes",
		Each:    []string{"list the commands, or explain one with examples", "explain a term, a command group or an error code"},
		More: "In an interactive shell, `h` shows the basic commands, and `h all` shows every command. Any other word is searched for in the help. " +
			"You can abbreviate most commands to a unique prefix. A ';' ends a command and # starts a comment, except in commands that take the rest of the line as text. " +
			"The help for an error code explains what it means, whether anything was changed, and what to do next.",
		Brief:    "`h` shows the basic commands, and `h all` shows every command. Any other word is searched for in the help.",
		Examples: []string{"h", "h w", "h kv put", "h company", "h transactions", "h topics", "h errors", "h unavailable"},
	}
}

// help is `h`. If the subject has several meanings, the first of these wins: a reference page such as `h errors`, one of the user's
// aliases, the full name of a command, a topic, and an abbreviation of a command. An error code that is also the name of a command is
// explained after that command.
func (s *Shell) help(c *Call) (Result, error) {
	width := s.Console.Width()
	if len(c.Args) == 0 {
		if s.Options.Interactive {
			return s.listCommands(firstScreen), nil
		}
		return s.listCommands(overview), nil
	}

	subject := strings.Join(format.Map(c.Args, func(w Word) string { return w.Text }), " ")
	found := matching(c.Args[0].Text) // the command with that name, or else all that the word abbreviates
	isCommandName := len(found) == 1 && found[0].isNamed(subject)
	if r, ok := helpErrors(subject, width); ok && !isCommandName {
		return r, nil
	}
	if r, ok := helpKeys(subject); ok {
		return r, nil
	}
	if r, ok, err := helpLessons(c.Args, width); ok {
		return r, err
	}
	if subject == topicsTopic {
		return helpTopics(width), nil
	}

	if line := s.aliases[subject]; line != "" {
		return Result{
			Text:   subject + " is an alias: " + format.Escape(line, false) + "\n",
			Fields: []Field{{"name", subject}, {"line", line}},
		}, nil
	}
	if subject == allTopic {
		return s.listCommands(overview), nil
	}

	if t := findTopic(subject, allTopics()); t != nil && !isCommandName {
		return t.help(width), nil
	}

	switch len(found) {
	case 0:
		return helpUnknown(subject, width)
	case 1:
		return found[0].help(c.Args[1:], width, s.ScreenRows())
	}
	return Result{}, ambiguous(c.Args[0].Text, found)
}

// listCommands lays out the text of `h`. JSON and CSV always have every command.
func (s *Shell) listCommands(layout func(width int, heading func(string) string) string) Result {
	r := commandsResult(format.Map(verbs(), func(v Verb) *Verb { return &v }))
	heading := func(title string) string { return s.Paint("", title) }
	r.Text = layout(s.Console.Width(), heading)
	r.Styled = true
	return r
}

// commandsResult describes commands for JSON and CSV.
func commandsResult(all []*Verb) Result {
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
	r := Result{Columns: []string{"usage", "does"}}
	for _, v := range all {
		list = append(list, command{
			Name:     v.Name,
			Aliases:  format.NonNil(v.Aliases),
			Usage:    v.usages(v.Forms),
			Does:     v.Does,
			Each:     v.Each,
			More:     v.More,
			Examples: format.NonNil(v.Examples),
			Group:    v.group(),
		})
		for i, usage := range v.usages(v.Forms) {
			r.Rows = append(r.Rows, []string{usage, v.describe(i)})
		}
	}
	r.Fields = []Field{{"commands", list}}
	return r
}

// help is `h COMMAND` and `h COMMAND SUBCOMMAND`. Other arguments are ignored, so `h` can be put before a whole command line.
// rows is the space on the screen, or 0 if there is no limit.
func (v *Verb) help(args []Word, width, rows int) (Result, error) {
	if names := v.subcommandNames(); len(args) > 0 {
		advice := (&Command{Verb: v, Args: args}).suggestSubcommand()
		switch {
		case slices.Contains(names, args[0].Text):
			v = v.only(args[0].Text)
		case advice != "" || len(v.fitting(args)) == 0: // the word resembles a subcommand, or can be nothing else
			if advice == "" {
				advice = "; expected one of " + strings.Join(names, ", ")
			}
			return Result{}, message.Errorf(message.InvalidArgument, "%s has no subcommand %s%s", v.Name, message.Quote(args[0].Text), advice)
		}
	}

	r := commandsResult([]*Verb{v})
	if t := findTopic(v.Name, terms); t != nil { // the command's name is also a term, such as node
		r.Fields = append(r.Fields, Field{"topic", t.summary()})
	}
	r.Text = fold(v.page(), width)
	if tooLong := rows > 0 && strings.Count(r.Text, "\n") > rows; tooLong && v.Brief != "" {
		r.Text = v.briefPage(width)
	}
	if code, ok := helpErrors(v.Name, width); ok { // the command's name is also an error code, such as corrupt
		r.Text += "\nThere is also an error code " + code.Text
		r.Fields = append(r.Fields, code.Fields...)
	}
	return r, nil
}

// ScreenRows returns how many rows of an interactive shell's screen are left between two prompts. It returns 0 for a script.
func (s *Shell) ScreenRows() int {
	_, height := terminalSize(s.Options.Out)
	if !s.Options.Interactive || height == 0 {
		return 0
	}
	return max(height-2, 1)
}

// only returns a copy of the command that is reduced to the forms and examples of one subcommand.
func (v *Verb) only(subcommand string) *Verb {
	part := *v
	part.Forms = nil
	part.Each = nil
	part.Examples = nil

	for i, form := range v.Forms {
		if SubcommandOf(form) != subcommand {
			continue
		}
		part.Forms = append(part.Forms, form)
		if v.Each != nil {
			part.Each = append(part.Each, v.Each[i])
		}
	}

	for _, e := range v.Examples {
		if words := strings.Fields(e); len(words) > 1 && words[1] == subcommand {
			part.Examples = append(part.Examples, e)
		}
	}
	return &part
}

// page is the help of one command.
func (v *Verb) page() string {
	var b strings.Builder
	for i, u := range v.usages(v.Forms) {
		fmt.Fprintf(&b, "%s\n", u)
		if v.Each != nil {
			fmt.Fprintf(&b, "  %s\n", v.Each[i])
		}
	}

	fmt.Fprintf(&b, "\n%s\n", sentence(v.Does))
	if t := findTopic(v.Name, terms); t != nil {
		fmt.Fprintf(&b, "%s\n", t.text)
	}
	if v.More != "" {
		fmt.Fprintf(&b, "%s\n", v.More)
	}
	if lines := v.describeValues(v.Forms); len(lines) > 0 {
		fmt.Fprintf(&b, "\n  %s\n", strings.Join(lines, "\n  "))
	}

	b.WriteString("\n")
	if len(v.Aliases) > 0 {
		fmt.Fprintf(&b, "Aliases: %s\n", strings.Join(v.Aliases, ", "))
	}
	fmt.Fprintf(&b, "See also: `h %s`\n", v.group())
	if len(v.Examples) > 0 {
		fmt.Fprintf(&b, "%s  %s\n", examplesBegin, strings.Join(v.Examples, "\n  "))
	}
	return b.String()
}

// briefPage is the help of one command for a small screen. It has all forms, arguments and examples, but less prose.
func (v *Verb) briefPage(width int) string {
	var forms [][]string
	for i, usage := range v.usages(v.Forms) {
		forms = append(forms, []string{usage, v.describe(i)})
	}

	var b strings.Builder
	fmt.Fprintf(&b, "\n%s\n\n", v.Brief)
	for _, name := range slices.DeleteFunc(valueNames(v.Forms), isLiteral) { // the line of its form explains a literal word
		fmt.Fprintf(&b, "  %s: %s\n", name, v.meaningOf(name))
	}
	fmt.Fprintf(&b, "\nExamples: %s\n", codes(v.Examples))
	fmt.Fprintf(&b, "Full text: docs/reference/commands.md#%s\n", v.Name)
	return twoColumns(forms, width) + tty.Fold(b.String(), width)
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
func (t *topic) help(width int) Result {
	about := t.summary()
	members := t.members()
	r := commandsResult(format.Map(members, func(m listed) *Verb { return m.Verb }))
	r.Fields = append(r.Fields, Field{"topic", about})
	r.Rows = slices.Insert(r.Rows, 0, []string{t.name, t.text})

	var rows [][]string
	for _, m := range members {
		if about.Kind == "group" {
			rows = append(rows, m.allRows()...)
		} else {
			rows = append(rows, []string{m.Name, m.Does})
		}
	}

	r.Text = tty.Fold(t.text, width) + "\n\n" + twoColumns(rows, width)
	if about.Page != "" {
		r.Text += "\nSee also: " + about.Page + "\n"
	}
	return r
}

// helpTopics is `h topics`.
func helpTopics(width int) Result {
	all := format.Map(allTopics(), func(t topic) topicSummary { return t.summary() })
	rows := format.Map(all, func(t topicSummary) []string { return []string{t.Name, t.Kind, t.Text} })
	text := fmt.Sprintf("Type `h TOPIC` for any of these.\n\nCommand groups:\n  %s\n\nTerms:\n  %s\n\nReference:\n  %s (error codes), %s (keyboard shortcuts), %s (on Raft)\n",
		topicNames(groups), topicNames(terms), errorsTopic, keysTopic, lessonsTopic)
	return Result{
		Fields:  []Field{{topicsTopic, all}},
		Columns: []string{"name", "kind", "text"},
		Rows:    rows,
		Text:    tty.Fold(text, width),
	}
}

func topicNames(topics []topic) string {
	return strings.Join(format.Map(topics, func(t topic) string { return t.name }), ", ")
}

// helpSubjects lists what can follow `h`, without aliases and synonyms.
func helpSubjects() []string {
	var all []string
	for _, v := range verbs() {
		all = append(all, v.Name)
		for _, sub := range v.subcommandNames() {
			all = append(all, v.Name+" "+sub)
		}
	}

	topics := format.Map(allTopics(), func(t topic) string { return t.name })
	errorCodes := format.Map(message.Explanations(), func(e message.Explanation) string { return e.Code })
	return slices.Concat(all, []string{allTopic, errorsTopic, keysTopic, topicsTopic}, topics, errorCodes)
}

// nextHelpWords lists the words that can follow `h` and args, for completion.
func nextHelpWords(args []Word) (next []string) {
	typed := strings.Join(format.Map(args, func(w Word) string { return w.Text + " " }), "")
	for _, subject := range helpSubjects() {
		if rest, ok := strings.CutPrefix(subject, typed); ok {
			first, _, more := strings.Cut(rest, " ")
			// helpSubjects lists a command before its subcommands, so a word that is a subject by itself is in next already.
			if more && !slices.Contains(next, first) {
				first += " " // the word is not a subject by itself
			}
			next = append(next, first)
		}
	}
	return next
}

// examplesBegin is the heading of the examples on a help page.
const examplesBegin = "\nExamples:\n"

// sentence turns a one-line description into a sentence.
func sentence(does string) string { return capital(does) + "." }

func capital(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// fold wraps a page to the terminal's width. Examples are not wrapped, so that they can be copied.
func fold(page string, width int) string {
	prose, examples, found := strings.Cut(page, examplesBegin)
	page = tty.Fold(prose, width)
	if found {
		page += examplesBegin + examples
	}
	return page
}
