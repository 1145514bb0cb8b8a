package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
	"dmalloc/repl/documents"
)

// docCommand groups the commands that work on document files.
func docCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "doc",
		Short: "compare, transform and hash document files without a cluster",
		Long:  "Work with documents that are stored in files. For documents in a cluster, use `doc` in the shell or /v1/documents over HTTP.",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(docToolCommand())
	return cmd
}

// docToolCommand runs one of document.Tools.
func docToolCommand() *cobra.Command {
	var output string
	about := "Each FILE contains a document as JSON, or the -o json output of this command or the shell. Use - for standard input.\n"
	for _, t := range document.Tools() {
		about += fmt.Sprintf("\n  %-27s%s", t.Form(), t.Does)
	}

	cmd := &cobra.Command{
		Use:   "tool TOOL FILE...",
		Short: "run a diff, merge or hash operation on document files",
		Long:  about + "\n\nCHANGES is a JSON array, as printed by diff. ID is the id of the edit (changes_id); if it is optional and omitted, one is generated.",
		Example: "  dmalloc doc tool hash groceries.json\n  dmalloc doc tool diff monday.json friday.json > week.json\n" +
			"  dmalloc doc tool replay monday.json week.json",
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if output != "table" && output != "json" {
				return usage("invalid output format %s: expected table or json", output)
			}

			err := documents.Tool(os.Stdout, args, readDocument, output == "json")
			if _, hasStatus := errors.AsType[exit](err); err == nil || hasStatus {
				return err
			}
			if output == "json" {
				return exit{status: exitFailed} // already printed as JSON
			}
			return exit{exitFailed, err}
		},
	}

	cmd.Flags().StringVarP(&output, "output", "o", "table", "output format: table or json")
	return cmd
}

// readDocument reads a file, or standard input for -.
func readDocument(name string) ([]byte, error) {
	f := os.Stdin
	if name != "-" {
		var err error
		f, err = os.Open(name)
		if err != nil {
			return nil, exit{exitUsage, err}
		}
		defer f.Close()
	}

	b, err := io.ReadAll(io.LimitReader(f, documents.MaxDocumentText+1)) // the extra byte reveals a file that is too long
	if err == nil && len(b) > documents.MaxDocumentText {
		return nil, message.Errorf(message.InvalidArgument, "%s exceeds the limit of %s for a document file",
			name, message.SizeText(documents.MaxDocumentText))
	}
	return b, err
}
