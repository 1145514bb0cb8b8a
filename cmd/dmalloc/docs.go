package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"dmalloc/message"
	"dmalloc/repl"
)

// docsCommand generates reference pages from the tables that the program itself uses, so that they cannot become outdated.
func docsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "docs man|markdown DIR, or docs commands|errors",
		Short: "generate man pages or Markdown reference pages",
		Args:  cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "commands" {
				fmt.Print(repl.Markdown())
				return nil
			}
			if args[0] == "errors" {
				fmt.Print(message.ErrorsMarkdown())
				return nil
			}
			if args[0] != "markdown" { // `docs man` does not get here, because it is a subcommand (manCommand)
				return usage("unknown kind of documentation %q: expected man, markdown, commands or errors", args[0])
			}
			if len(args) != 2 {
				return usage("`dmalloc docs markdown` requires an output directory")
			}
			if err := os.MkdirAll(args[1], 0o755); err != nil {
				return exit{exitFailed, err}
			}
			return writeMarkdownPages(cmd.Root(), args[1])
		},
	}
	return cmd
}

// writeMarkdownPages writes a page for cmd, and one for each command below it. Unlike doc.GenMarkdownTree, it leaves read-only files
// alone.
func writeMarkdownPages(cmd *cobra.Command, dir string) error {
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() {
			continue
		}
		if err := writeMarkdownPages(sub, dir); err != nil {
			return err
		}
	}

	name := strings.ReplaceAll(cmd.CommandPath(), " ", "_") + ".md" // as in the links between the pages
	return repl.ReplaceFile(filepath.Join(dir, name), func(w io.Writer) error { return doc.GenMarkdown(cmd, w) })
}
