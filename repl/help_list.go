package repl

import (
	"fmt"
	"slices"
	"strings"

	tty "dmalloc/internal/core/terminal"
)

// This file lays out the lists of commands that `h` prints.

const (
	newcomer = "New here? Try these in order: `m 100`, `w _ 5 hello`, `r _ 5`, `t`."
	moreHelp = "Details: `h COMMAND`, `h kv put`, `h company`, `h topics`, `h errors`, `h keys`."

	narrowestUsage = 21 // keeps the second column of most groups aligned
	widestUsage    = 32 // a longer usage gets a line of its own
)

// firstScreen is the text of `h` in an interactive shell. It fits 80x24 between two prompts.
func firstScreen(width int, heading func(string) string) string {
	var rows [][]string
	for _, m := range groups[0].members() { // the basic commands
		if slices.Contains([]string{"w", "r", "d"}, m.Name) { // for the other commands, the first form is enough
			rows = append(rows, m.allRows()...)
		} else {
			rows = append(rows, m.row(0, true))
		}
	}

	const start = "New here? Try `m 100`, `w _ 5 hello`, `r _ 5`, `t`. To learn Raft, try `lesson`."
	const more = "`h all` lists every command. `h WORD` explains or searches: `h kill`, `h vote`."
	commands := heading("BASIC COMMANDS") + "\n" + twoColumns(rows, width)
	advice := tty.Fold("\n"+start+"\n"+more+"\n\n", width)
	topicsHeading := heading("TOPICS") + " (`h TOPIC`; `h topics` also lists the terms)\n"
	topics := tty.Fold(topicNames(groups[1:])+", "+errorsTopic+", "+keysTopic+"\n", width)
	return commands + advice + topicsHeading + topics
}

// overview is the text of `h all`, and of `h` in a script. heading styles the title of a group.
func overview(width int, heading func(string) string) string {
	var b strings.Builder
	b.WriteString(tty.Fold(newcomer+"\n"+moreHelp+"\n", width))
	for i := range groups {
		var rows [][]string
		for _, m := range groups[i].members() {
			if i == 0 { // the basic commands are shown in full
				rows = append(rows, m.allRows()...)
			} else {
				rows = append(rows, m.mainRows()...)
			}
		}
		fmt.Fprintf(&b, "\n%s\n%s", heading(strings.ToUpper(groups[i].name)), twoColumns(rows, width))
	}
	return b.String()
}

// describe returns what form i does. It is empty if the description of the first form covers it.
func (v *Verb) describe(i int) string {
	switch {
	case v.Each != nil:
		return v.Each[i]
	case i > 0:
		return ""
	}
	return v.Does
}

// row is the usage and the description of form i. It omits optional options, and optional arguments unless they are wanted.
func (v *Verb) row(i int, optionalArguments bool) []string {
	usage := v.Name
	for _, t := range tokens(v.Forms[i]) {
		wanted := optionalArguments && !t.isOption()
		if !t.optional || wanted {
			usage += " " + t.source
		}
	}
	return []string{usage, v.describe(i)}
}

// allRows has a row for every form.
func (v *Verb) allRows() (rows [][]string) {
	for i := range v.Forms {
		rows = append(rows, v.row(i, true))
	}
	return rows
}

// mainRows returns the rows of a command in the overview. If its forms have no descriptions of their own, that is one row.
// Otherwise it is a row for every form, unless the command's group features only some subcommands. In that case there is a row for
// the command without a subcommand, one for each featured subcommand, and a last one that names the others.
func (m listed) mainRows() (rows [][]string) {
	if m.Each == nil {
		return [][]string{m.row(0, false)}
	}
	if len(m.featured) == 0 {
		for i := range m.Forms {
			rows = append(rows, m.row(i, false))
		}
		return rows
	}

	for _, name := range append([]string{""}, m.featured...) {
		if i := slices.IndexFunc(m.Forms, func(form string) bool { return SubcommandOf(form) == name }); i >= 0 {
			rows = append(rows, m.row(i, false))
		}
	}
	isFeatured := func(name string) bool { return slices.Contains(m.featured, name) }
	others := slices.DeleteFunc(m.subcommandNames(), isFeatured)
	return append(rows, []string{m.Name + " ...", "also: " + strings.Join(others, ", ")})
}

// twoColumns aligns rows of a usage and a description, and wraps the descriptions to width; 0 wraps nothing.
func twoColumns(rows [][]string, width int) string {
	const gap, narrowestText = 2, 20
	left := narrowestUsage
	for _, row := range rows {
		if len(row[0]) <= widestUsage {
			left = max(left, len(row[0]))
		}
	}
	if width > 0 {
		width = max(width-left-gap, narrowestText)
	}

	var b strings.Builder
	for _, row := range rows {
		usage := row[0]
		if len(usage) > left && row[1] != "" {
			b.WriteString(usage + "\n")
			usage = ""
		}
		for line := range strings.SplitSeq(tty.Fold(row[1], width), "\n") {
			b.WriteString(strings.TrimRight(fmt.Sprintf("%-*s%s", left+gap, usage, line), " ") + "\n")
			usage = ""
		}
	}
	return b.String()
}
