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
			write := map[string]func(*cobra.Command, string) error{"man": writeManPages, "markdown": writeMarkdownPages}[args[0]]
			if write == nil {
				return usage("unknown kind of documentation %q: expected man, markdown, commands or errors", args[0])
			}
			if len(args) != 2 {
				return usage("`dmalloc docs %s` requires an output directory", args[0])
			}
			if err := os.MkdirAll(args[1], 0o755); err != nil {
				return exit{exitFailed, err}
			}
			if err := write(cmd.Root(), args[1]); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
	return cmd
}

// writeMarkdownPages writes a page for each command. Unlike doc.GenMarkdownTree, it leaves read-only files alone.
func writeMarkdownPages(root *cobra.Command, dir string) error {
	return eachPage(root, func(cmd *cobra.Command) error {
		name := strings.ReplaceAll(cmd.CommandPath(), " ", "_") + ".md" // as in the links between the pages
		return repl.ReplaceFile(filepath.Join(dir, name), func(w io.Writer) error { return doc.GenMarkdown(cmd, w) })
	})
}

// eachPage calls write for cmd, and for each command below it that users see.
func eachPage(cmd *cobra.Command, write func(*cobra.Command) error) error {
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() {
			continue
		}
		if err := eachPage(sub, write); err != nil {
			return err
		}
	}
	return write(cmd)
}
