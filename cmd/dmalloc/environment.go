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
		f := cmd.Flags().Lookup(name)
		value := strings.TrimSpace(os.Getenv(variableOf(name)))
		takesDefault := f != nil && !f.Changed && f.Annotations[ignoresEnvironment] == nil
		if !takesDefault || value == "" {
			continue
		}
		if err := f.Value.Set(value); err != nil {
			return usage("%s: %v", variableOf(name), err)
		}
	}
	return nil
}

// ignoreEnvironment keeps applyEnvironment from setting a flag.
func ignoreEnvironment(fl *pflag.FlagSet, name string) {
	fl.Lookup(name).Annotations = map[string][]string{ignoresEnvironment: {}}
}
