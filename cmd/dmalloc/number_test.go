package main

import (
	"strings"
	"testing"
)

// A number on the command line is the one that the shell would read.
func TestNumberFlags(t *testing.T) {
	for text, want := range map[string]string{"010": "10", "08": "8", "5": "5", "0x10": "16", "1_000": "1000", "-3": "-3",
		"x": "expected an integer", "": "expected an integer", "1.5": "expected an integer", "99999999999999999999": "out of range", "9223372036854775808": "out of range"} {
		up, _, err := root().Find([]string{"up"})
		if err != nil {
			t.Fatal(err)
		}
		err = up.ParseFlags([]string{"--nodes=" + text})
		got := up.Flags().Lookup("nodes").Value.String()
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || err == nil && got != want {
			t.Errorf("--nodes=%s: %s, want %s", text, got, want)
		}
	}
}

func TestNodeListFlag(t *testing.T) {
	const refused = "expected node IDs"
	for args, want := range map[string]string{"--node=2,0": "2,0", "--node=0x10,010": "16,10", "--node=1 --node=2": "2",
		"--node=-1": refused, "--node=1,": refused, "--node=": refused, "--node=99999999": refused} {
		run, _, err := root().Find([]string{"run"})
		if err != nil {
			t.Fatal(err)
		}
		err = run.ParseFlags(strings.Fields(args))
		got := run.Flags().Lookup("node").Value.String()
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || err == nil && got != want {
			t.Errorf("%s: %s, want %s", args, got, want)
		}
	}
}
