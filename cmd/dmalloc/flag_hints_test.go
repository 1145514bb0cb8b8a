package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestDurationFlagsSuggestAUnit(t *testing.T) {
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" {
				return
			}
			if err := f.Value.Set("5"); err == nil || !strings.Contains(err.Error(), "such as 5s") {
				t.Errorf("%s --%s 5: %v", cmd.CommandPath(), f.Name, err)
			}
			if err := f.Value.Set("7s"); err != nil || f.Value.String() != "7s" {
				t.Errorf("%s --%s 7s: %s, %v", cmd.CommandPath(), f.Name, f.Value, err)
			}
		})
		for _, c := range cmd.Commands() {
			visit(c)
		}
	}
	visit(root())
}

func TestNumberAsTopologyFileSuggestsNodesFlag(t *testing.T) {
	t.Chdir(t.TempDir())
	for file, want := range map[string]bool{"5": true, "five.dot": false} {
		err := new(upFlags).readTopology(nil, file)
		if err == nil || strings.Contains(err.Error(), "`-n 5`") != want {
			t.Errorf("up %s: %v", file, err)
		}
	}
}

func TestDrillHelpNamesValues(t *testing.T) {
	help := drillCommand().Flags().FlagUsages()
	if !strings.Contains(help, "--clients K ") || !strings.Contains(help, "--leases on|off ") || strings.Contains(help, "K: ") {
		t.Error(help)
	}
}
