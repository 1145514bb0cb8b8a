package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestEverySubcommandReadsTheEnvironment(t *testing.T) {
	t.Setenv("DMALLOC_CONNECT", "from-environment")
	t.Setenv("DMALLOC_CERTS", "from-environment")
	exceptions := []string{"bench --connect", "node --certs"} // see their calls of ignoreEnvironment
	// parse returns a flag's value at the moment when the subcommand would run.
	parse := func(words []string, flag string, args ...string) (value string) {
		top := root()
		cmd, _, _ := top.Find(words)
		cmd.Args, cmd.RunE = cobra.ArbitraryArgs, func(cmd *cobra.Command, _ []string) error {
			value = cmd.Flags().Lookup(flag).Value.String()
			return nil
		}
		top.SetArgs(slices.Concat(words, args))
		if err := top.Execute(); err != nil {
			t.Errorf("%s: %v", words, err)
		}
		return value
	}
	checked := 0
	for all := root().Commands(); len(all) > 0; all = slices.Concat(all[1:], all[0].Commands()) {
		words, flags := strings.Fields(all[0].CommandPath())[1:], all[0].Flags()
		if flags.Lookup("connect") != nil && flags.Lookup("certs") == nil {
			t.Errorf("%s connects to a cluster, but takes no certificates", words)
		}
		for _, flag := range []string{"connect", "certs"} {
			if flags.Lookup(flag) == nil {
				continue
			}
			checked++
			name := strings.Join(words, " ") + " --" + flag
			if got := parse(words, flag); (got == "from-environment") == slices.Contains(exceptions, name) {
				t.Errorf("the default of `%s` is %q", name, got)
			}
			if got := parse(words, flag, "--"+flag+"="); got != "" {
				t.Errorf("`%s=` does not override the environment: %q", name, got)
			}
		}
	}
	if checked < 20 {
		t.Errorf("found only %d flags", checked)
	}
}
