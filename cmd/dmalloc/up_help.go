package main

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	tty "dmalloc/internal/core/terminal"
)

// flagGroup is a section of a command's help.
type flagGroup struct{ title, names string }

// upFlagGroups has every flag of `up` exactly once. The first group is what a newcomer needs, and must fit the first screen.
var upFlagGroups = []flagGroup{
	{"Common flags", "nodes learn data graph command help"},
	{"Shell and scripts", "file output stop-on-error yes timeout color quiet"},
	{"Size and replication", "memory replicas companies acks replace-after registers register-replicas"},
	{"Persistent clusters", "detach restore upgrade"},
	{"Hosts and ports", "hostfile agent remote-binary listen port http public-url"},
	{"Security", "certs token-file insecure allow-origin pager-hosts"},
	{"Tuning", "cache write-back runs spill"},
	{"Testing and debugging", "drills debug"},
}

// flags returns the group's flags, in its order.
func (g flagGroup) flags(cmd *cobra.Command) *pflag.FlagSet {
	set := pflag.NewFlagSet(g.title, pflag.ContinueOnError)
	set.SortFlags = false
	for name := range strings.FieldsSeq(g.names) {
		set.AddFlag(cmd.Flags().Lookup(name))
	}
	return set
}

// upHelp prints the common flags, then the description, and then the other groups.
func upHelp(cmd *cobra.Command, _ []string) {
	const pipedHelpWidth = 80 // the reader is probably a pager
	shortenBoolFlags(cmd)
	out := cmd.OutOrStdout()
	width := cmp.Or(columns(os.Stdout), pipedHelpWidth)
	fmt.Fprintf(out, "Usage:\n  %s\n  %s\n", cmd.UseLine(), cmd.Short)
	for i, g := range upFlagGroups {
		fmt.Fprintf(out, "\n%s:\n%s", g.title, g.flags(cmd).FlagUsagesWrapped(width))
		if i == 0 {
			fmt.Fprintf(out, "\n%s\n", tty.Fold(cmd.Long, width))
		}
	}
}
