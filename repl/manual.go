package repl

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Markdown is the command reference: the terms, the arguments that several commands share, and a section for each
// command, by group. The man page is converted from it, so it uses no tables or links.
func Markdown() string {
	var b strings.Builder
	b.WriteString("## Terms\n\n")
	for _, t := range terms {
		fmt.Fprintf(&b, "* %s\n", t.text)
	}

	b.WriteString("\n## Common arguments\n\nIn a synopsis, a word in capitals stands for a value, [brackets] mark an optional part, `a|b` is a choice, and ... " +
		"marks an argument that can be repeated. Several commands share the following arguments. The others are described with their command.\n\n")
	shared := sharedValues()
	for _, name := range shared {
		describeValue(&b, name, values[name])
	}
	b.WriteString("\n")

	for i := range groups {
		fmt.Fprintf(&b, "## %s\n\n%s\n\n", capital(groups[i].name), groups[i].text)
		for _, m := range groups[i].members() {
			m.section(&b, shared)
		}
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// sharedValues lists, in order, the placeholders and options that more than one command has. Literal words such as
// `all` are not shared, because they mean little without their command.
func sharedValues() []string {
	uses := map[string]int{}
	for _, v := range verbs() {
		for _, name := range valueNames(v.Forms) {
			uses[name]++
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(uses)), func(name string) bool {
		return uses[name] < 2 || isLiteral(name)
	})
}

// isLiteral reports whether a token is typed as it stands, and is neither a placeholder nor an option.
func isLiteral(name string) bool {
	return name == strings.ToLower(name) && !strings.HasPrefix(name, "--")
}

func describeValue(b *strings.Builder, name, meaning string) {
	fmt.Fprintf(b, "* `%s`: %s\n", name, strings.ReplaceAll(meaning, "\n  ", "\n  * "))
}

// section documents one command: what it does, its forms, the arguments that are not shared, and examples.
func (v *Verb) section(b *strings.Builder, shared []string) {
	fmt.Fprintf(b, "### %s\n\n%s\n\n```text\n", v.Name, sentence(v.Does))

	usages := v.usages(v.Forms)
	wide := 0
	for _, u := range usages {
		wide = max(wide, len(u))
	}
	for i, u := range usages {
		if v.Each == nil {
			fmt.Fprintln(b, u)
		} else {
			fmt.Fprintf(b, "%-*s  %s\n", wide, u, v.Each[i])
		}
	}
	b.WriteString("```\n\n")

	if v.More != "" {
		fmt.Fprintf(b, "%s\n\n", strings.ReplaceAll(v.More, "\n", "\n\n"))
	}
	for _, name := range valueNames(v.Forms) {
		if !slices.Contains(shared, name) {
			describeValue(b, name, v.meaningOf(name))
		}
	}
	if len(v.Aliases) > 0 {
		fmt.Fprintf(b, "* Aliases: %s\n", codes(v.Aliases))
	}
	fmt.Fprintf(b, "* Examples: %s\n\n", codes(v.Examples))
}

// codes formats words as Markdown code spans.
func codes(words []string) string { return "`" + strings.Join(words, "`, `") + "`" }

// Examples are the lines that the manual shows, so that a test can run each.
func Examples() []string {
	var out []string
	all := verbs()
	for i := range all {
		out = append(out, all[i].Examples...)
	}
	return out
}
