package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dmalloc/repl"
)

// manCommand writes a man page for each subcommand, and one for the shell's commands. It does not use cobra's generator, which drops the
// examples in a description and prints each boolean flag as --name[=false].
func manCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "man DIR",
		Short:  "write the man pages to a directory",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			date, err := pageDate()
			if err != nil {
				return err
			}
			pages := map[string]string{shellPage + ".7": shellManual(date, repl.Markdown())}
			for name, text := range commandManuals(cmd.Root(), date) {
				pages[name+".1"] = text
			}
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return exit{exitFailed, err}
			}
			for name, text := range pages {
				if err := os.WriteFile(filepath.Join(args[0], name), []byte(text), 0o644); err != nil {
					return exit{exitFailed, err}
				}
			}
			return nil
		},
	}
}

// shellPage is the name of the man page for the shell's commands.
const shellPage = "dmalloc-commands"

// pageDate returns today's date, or the date in SOURCE_DATE_EPOCH, which packagers set for reproducible builds.
func pageDate() (string, error) {
	now := time.Now()
	if text := os.Getenv("SOURCE_DATE_EPOCH"); text != "" {
		seconds, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return "", usage("invalid SOURCE_DATE_EPOCH %q: expected the number of seconds since 1970", text)
		}
		now = time.Unix(seconds, 0)
	}
	return now.UTC().Format(time.DateOnly), nil
}

// roff is the text of a man page, in the markup language of that name. It uses these requests:
//
//	.TH       the title              .PP       a paragraph                     .RS .RE   start and end indentation
//	.SH .SS   section, subsection    .TP .IP   a list entry, a bullet point    .nf .fi   start and end preformatted text
//
// \fB and \fR start and end bold text. \& prints nothing, and keeps a dot at the start of a line from beginning a request.
type roff struct{ strings.Builder }

// roffEscaper escapes text so that roff does not interpret it.
var roffEscaper = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`, "\n.", "\n\\&.")

func (r *roff) title(name string, section int, date string) {
	fmt.Fprintf(r, ".TH %s %d %s \"dmalloc %s\" \"dmalloc\"\n",
		strings.ToUpper(roffEscaper.Replace(name)), section, date, roffEscaper.Replace(version()))
}

func (r *roff) section(name string) { fmt.Fprintf(r, ".SH %s\n", name) }

// line writes a line of filled text, which man joins with its neighbors and wraps. Text in backticks becomes bold.
func (r *roff) line(text string) {
	parts := strings.Split(strings.TrimSpace(text), "`")
	for i, part := range parts {
		part = roffEscaper.Replace(part)
		if i == 0 && strings.HasPrefix(part, ".") {
			part = `\&` + part
		}
		inBackticks := i%2 == 1 && i < len(parts)-1 // the last part has no closing backtick
		if inBackticks {
			part = `\fB` + part + `\fR`
		}
		r.WriteString(part)
	}
	r.WriteString("\n")
}

// term starts a list entry. The text written next is its description.
func (r *roff) term(text string) { fmt.Fprintf(r, ".TP\n\\fB%s\\fR\n", roffEscaper.Replace(text)) }

// example writes preformatted lines.
func (r *roff) example(lines []string) {
	r.WriteString(".PP\n.RS 4\n.nf\n")
	for _, line := range lines {
		r.WriteString(`\&` + roffEscaper.Replace(line) + "\n")
	}
	r.WriteString(".fi\n.RE\n")
}

// text writes a description as --help shows it: paragraphs are filled, and indented lines are preformatted.
func (r *roff) text(text string) {
	for i, paragraph := range strings.Split(strings.TrimSpace(text), "\n\n") {
		lines := strings.Split(paragraph, "\n")
		if strings.HasPrefix(lines[0], "  ") {
			for i := range lines {
				lines[i] = strings.TrimPrefix(lines[i], "  ")
			}
			r.example(lines)
			continue
		}
		if i > 0 {
			r.WriteString(".PP\n")
		}
		for _, line := range lines {
			r.line(line)
		}
	}
}

// commandManuals returns the pages of a command and all its subcommands, keyed by page name.
func commandManuals(cmd *cobra.Command, date string) map[string]string {
	pages := map[string]string{pageName(cmd): commandManual(cmd, date)}
	for _, c := range cmd.Commands() {
		if c.Hidden || c.Name() == "help" || c.Name() == "completion" {
			continue // these pages replace help, and the package ships the completion scripts
		}
		maps.Copy(pages, commandManuals(c, date))
	}
	return pages
}

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// commandManual returns the man page of one command.
func commandManual(cmd *cobra.Command, date string) string {
	var r roff
	r.title(pageName(cmd), 1, date)
	r.section("NAME")
	fmt.Fprintf(&r, "%s \\- %s\n", roffEscaper.Replace(pageName(cmd)), roffEscaper.Replace(cmd.Short))

	r.section("SYNOPSIS")
	if cmd.Runnable() {
		r.line("`" + strings.TrimSuffix(cmd.UseLine(), " [flags]") + "` [OPTION...]")
	} else {
		r.line("`" + cmd.CommandPath() + "` COMMAND")
	}

	r.section("DESCRIPTION")
	if cmd.Long != "" {
		r.text(cmd.Long)
	} else {
		r.line(cmd.Short)
	}

	seeAlso := []string{}
	if cmd.HasAvailableSubCommands() {
		r.section("COMMANDS")
		for _, c := range cmd.Commands() {
			if c.IsAvailableCommand() && c.Name() != "help" {
				r.term(c.Name())
				r.line(c.Short)
				if c.Name() != "completion" {
					seeAlso = append(seeAlso, pageName(c)+"(1)")
				}
			}
		}
	}

	cmd.InitDefaultHelpFlag()
	r.section("OPTIONS")
	if cmd.Name() == "up" { // it has so many flags that they are grouped, as in its help
		for _, g := range upFlagGroups {
			fmt.Fprintf(&r, ".SS %s\n", g.title)
			g.flags(cmd).VisitAll(r.option)
		}
	} else {
		cmd.LocalFlags().VisitAll(r.option)
	}

	if cmd.HasParent() {
		seeAlso = append([]string{pageName(cmd.Parent()) + "(1)"}, seeAlso...)
	} else {
		r.exitStatuses()
	}

	r.section("SEE ALSO")
	r.line(strings.Join(append(seeAlso, shellPage+"(7)"), ", "))
	return r.String()
}

// exitStatuses writes the section about the exit status.
func (r *roff) exitStatuses() {
	r.section("EXIT STATUS")
	statuses := []struct{ status, means string }{
		{strconv.Itoa(exitOK), "All commands succeeded."},
		{strconv.Itoa(exitFailed), "A shell command failed. The remaining commands still ran, unless -e was given."},
		{strconv.Itoa(exitUsage), "The command line was invalid."},
		{strconv.Itoa(exitNoCluster), "The cluster could not be started or reached."},
	}
	for _, s := range statuses {
		r.term(s.status)
		r.line(s.means)
	}
}

// option writes the list entry of a flag.
func (r *roff) option(f *pflag.Flag) {
	if f.Hidden {
		return
	}
	value, does := pflag.UnquoteUsage(f) // value is the placeholder for the flag's argument, or "" if it takes none
	name := "--" + f.Name
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	switch value {
	case "":
	case "string", "strings", "stringArray":
		name += " TEXT"
	case "int", "uint":
		name += " N"
	default:
		if !strings.Contains(value, "|") { // a choice such as on|off is typed as it is shown
			value = strings.ToUpper(value)
		}
		name += " " + value
	}
	r.term(name)

	zeroDefault := f.DefValue == "" || f.DefValue == "0" || f.DefValue == "[]"
	if f.Value.Type() != "bool" && !zeroDefault {
		does += " (default " + f.DefValue + ")"
	}
	r.line(does)
}

// shellManual is the page of the shell's commands, made from the Markdown of docs/reference/commands.md.
func shellManual(date, markdown string) string {
	var r roff
	r.title(shellPage, 7, date)
	r.section("NAME")
	fmt.Fprintf(&r, "%s \\- commands of the dmalloc shell\n", roffEscaper.Replace(shellPage))
	r.section("DESCRIPTION")
	r.line("These commands are available in the shell that `dmalloc up` and `dmalloc shell` open. In the shell, `h all` lists them and `h COMMAND` describes one.")
	r.markdown(markdown)
	r.section("SEE ALSO")
	r.line("dmalloc(1), dmalloc-up(1), dmalloc-shell(1)")
	return r.String()
}

// markdown writes headings, paragraphs, lists of up to two levels, and blocks of code.
func (r *roff) markdown(text string) {
	for i, part := range strings.Split(text, "```") {
		if inCode := i%2 == 1; inCode {
			code := strings.Trim(strings.TrimPrefix(part, "text\n"), "\n")
			r.example(strings.Split(code, "\n"))
			continue
		}
		for _, line := range strings.Split(part, "\n") {
			if line == "" {
				continue
			}
			if title, ok := strings.CutPrefix(line, "## "); ok {
				r.section(strings.ToUpper(roffEscaper.Replace(title)))
			} else if title, ok := strings.CutPrefix(line, "### "); ok {
				fmt.Fprintf(r, ".SS %s\n", roffEscaper.Replace(title))
			} else if item, ok := strings.CutPrefix(line, "* "); ok {
				r.WriteString(".IP \\(bu 2\n")
				r.line(item)
			} else if item, ok := strings.CutPrefix(line, "  * "); ok {
				r.WriteString(".IP \"  \\(bu\" 4\n")
				r.line(item)
			} else {
				r.WriteString(".PP\n")
				r.line(line)
			}
		}
	}
}
