package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// plainBool hides the method IsBoolFlag of a flag's value. pflag's help prints "[=true|false]" after every flag that has this
// method, which makes the column of flags much wider.
type plainBool struct{ pflag.Value }

// shortenBoolFlags makes the help of a command show only the names of its boolean flags. Call it just before the help is
// printed, because cobra adds --help to a command only when it runs that command.
func shortenBoolFlags(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			f.Value = plainBool{f.Value}
		}
	})
}

// withShortBoolFlags returns a usage function that calls shortenBoolFlags, and then usage.
func withShortBoolFlags(usage func(*cobra.Command) error) func(*cobra.Command) error {
	return func(cmd *cobra.Command) error {
		shortenBoolFlags(cmd)
		return usage(cmd)
	}
}
