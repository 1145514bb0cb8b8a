package main

import (
	"strings"
	"testing"
)

func TestHelpShowsOnlyTheNamesOfBoolFlags(t *testing.T) {
	for command, flag := range map[string]string{"": "--version", "up": "--detach", "snap save": "--help", "completion bash": "--no-descriptions"} {
		var help strings.Builder
		cmd := root()
		cmd.SetOut(&help)
		cmd.SetArgs(strings.Fields(command + " --help"))
		if err := cmd.Execute(); err != nil {
			t.Fatalf("dmalloc %s --help: %v", command, err)
		}

		if got := help.String(); !strings.Contains(got, flag+" ") || strings.Contains(got, "[=true|false]") {
			t.Errorf("dmalloc %s --help prints\n%s\nwant %s, and no values after boolean flags", command, got, flag)
		}
	}
}
