package main

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cpuguy83/go-md2man/v2/md2man"
	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"dmalloc/repl"
)

// writeManPages writes a man page for each subcommand, and one for the shell's commands. Their date is today's, or that in
// SOURCE_DATE_EPOCH.
func writeManPages(root *cobra.Command, dir string) error {
	header := doc.GenManHeader{Source: "dmalloc " + version(), Manual: "dmalloc"}
	var date time.Time
	err := eachPage(root, func(cmd *cobra.Command) error {
		cmd.DisableAutoGenTag = true
		cmd.Long = asMarkdown(cmp.Or(cmd.Long, cmd.Short)) + subcommandList(cmd)
		if cmd == root {
			cmd.Long += "\n\n" + asMarkdown(exitStatuses)
		}
		cmd.LocalFlags().VisitAll(showPlaceholder)
		return repl.ReplaceFile(filepath.Join(dir, pageName(cmd)+".1"), func(w io.Writer) error {
			h := header // GenMan fills it in
			err := doc.GenMan(cmd, &h, w)
			if err == nil {
				date = *h.Date
			}
			return err
		})
	})
	if err != nil {
		return err
	}

	page := fmt.Sprintf(shellManual, strings.ToUpper(shellPage), date.Format("Jan 2006"), header.Source, shellPage, repl.Markdown())
	return repl.ReplaceFile(filepath.Join(dir, shellPage+".7"), func(w io.Writer) error {
		_, err := w.Write(md2man.Render([]byte(page)))
		return err
	})
}

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// subcommandList returns the section that lists the commands below cmd, if there are any.
func subcommandList(cmd *cobra.Command) string {
	if !cmd.HasAvailableSubCommands() {
		return ""
	}
	list := "\n\n# COMMANDS"
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			list += "\n\n**" + c.Name() + "**\n: " + markdownEscaper.Replace(c.Short)
		}
	}
	return list
}

// showPlaceholder makes a page show the kind of a flag's value after its name. GenMan shows DefValue there, which is often a zero
// that stands for the default in the flag's description.
func showPlaceholder(f *pflag.Flag) {
	placeholder, does := pflag.UnquoteUsage(f)
	if placeholder != "" {
		if !slices.Contains([]string{"", "0", "[]"}, f.DefValue) {
			does += " (default " + f.DefValue + ")"
		}
		f.DefValue = placeholder
	}
	f.Usage = markdownEscaper.Replace(does)
}

var exitStatuses = fmt.Sprintf(`The commands of the shell are in %s(7).

# EXIT STATUS

  %d  All commands succeeded.
  %d  A shell command failed. The remaining commands still ran, unless -e was given.
  %d  The command line was invalid.
  %d  The cluster could not be started or reached.`, shellPage, exitOK, exitFailed, exitUsage, exitNoCluster)

// shellPage is the name of the man page for the shell's commands.
const shellPage = "dmalloc-commands"

// shellManual is the frame of that page.
const shellManual = `%% "%s" "7" "%s" "%s" "dmalloc"
# NAME
%s \- commands of the dmalloc shell

# DESCRIPTION
These commands are available in the shell that **dmalloc up** and **dmalloc shell** open. In the shell, **h all** lists them and
**h COMMAND** describes one.

%s

# SEE ALSO
**dmalloc(1)**, **dmalloc-up(1)**, **dmalloc-shell(1)**
`

// markdownEscaper keeps text from being read as HTML or emphasis.
var markdownEscaper = strings.NewReplacer("<", `\<`, "*", `\*`)

// asMarkdown converts a description as --help shows it, in which an indented paragraph is preformatted.
func asMarkdown(description string) string {
	paragraphs := strings.Split(description, "\n\n")
	for i, p := range paragraphs {
		if strings.HasPrefix(p, "  ") {
			paragraphs[i] = "```\n" + p + "\n```"
		} else {
			paragraphs[i] = markdownEscaper.Replace(p)
		}
	}
	return strings.Join(paragraphs, "\n\n")
}
