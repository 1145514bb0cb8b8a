package main

import (
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ignoresEnvironment is an annotation of a flag that applyEnvironment must not set.
const ignoresEnvironment = "ignores-environment"

// applyEnvironment gives --connect and --certs of any subcommand their defaults, from DMALLOC_CONNECT and DMALLOC_CERTS. The flags do
// not count as changed. DMALLOC_TOKEN has no flag; clientOptions reads it.
func applyEnvironment(cmd *cobra.Command, _ []string) error {
	for _, name := range []string{"connect", "certs"} {
		f, value := cmd.Flags().Lookup(name), strings.TrimSpace(os.Getenv(variableOf(name)))
		if f == nil || f.Changed || value == "" || f.Annotations[ignoresEnvironment] != nil {
			continue
		}
		if err := f.Value.Set(value); err != nil {
			return usage("%s: %v", variableOf(name), err)
		}
	}
	return nil
}

func ignoreEnvironment(fl *pflag.FlagSet, name string) {
	fl.Lookup(name).Annotations = map[string][]string{ignoresEnvironment: {}}
}
