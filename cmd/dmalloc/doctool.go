package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"dmalloc/internal/core/document"
	"dmalloc/message"
	"dmalloc/repl"
)

// docCommand is for documents in files.
func docCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "doc",
		Short: "compare, change and hash documents in files, without a cluster",
		Long:  "A cluster's documents are for `doc` in the shell, and for /v1/documents over HTTP. This is about those in files.",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(docToolCommand())
	return cmd
}

func docToolCommand() *cobra.Command {
	var output string
	about := "A file has a document as JSON, or what this command or the shell has printed of one with -o json. - is standard input.\n"
	for _, t := range document.Tools() {
		about += fmt.Sprintf("\n  %-27s%s", t.Form(), t.Does)
	}
	cmd := &cobra.Command{
		Use:   "tool TOOL FILE...",
		Short: "work on documents in files, as copies and clusters do",
		Long:  about + "\n\nChanges are a list, as diff prints it. An id is the one under which changes are sent; where it may be missing it is drawn.",
		Example: "  dmalloc doc tool hash groceries.json\n  dmalloc doc tool diff monday.json friday.json > week.json\n" +
			"  dmalloc doc tool replay monday.json week.json",
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if output != "table" && output != "json" {
				return usage("-o %s: use table or json", output)
			}
			err := repl.DocumentTool(os.Stdout, args, readDocument, output == "json")
			var e exit
			if err != nil && !errors.As(err, &e) {
				if output == "json" {
					err = nil // it is said
				}
				return exit{exitFailed, err}
			}
			return err
		},
	}
	cmd.Flags().StringVarP(&output, "output", "o", "table", "how the answer is printed: table or json")
	return cmd
}

// readDocument reads a file, or standard input for -.
func readDocument(name string) ([]byte, error) {
	f := os.Stdin
	if name != "-" {
		var err error
		if f, err = os.Open(name); err != nil {
			return nil, exit{exitUsage, err}
		}
		defer f.Close()
	}
	b, err := io.ReadAll(io.LimitReader(f, repl.MostDocumentText+1))
	if err == nil && len(b) > repl.MostDocumentText {
		return nil, message.Errorf(message.InvalidArgument, "%s is larger than %s, the most that a file with a document may have", name, message.SizeText(repl.MostDocumentText))
	}
	return b, err
}
