package main

import (
	"strings"
	"testing"
)

func TestUnknownFlagSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"node --peer a":   "unknown flag: --peer; did you mean --peers",
		"node --peer=a":   "unknown flag: --peer; did you mean --peers",
		"up --replica 3":  "unknown flag: --replica; did you mean --replicas",
		"node --nonsense": "unknown flag: --nonsense",
		"node -Z":         "unknown shorthand flag: 'Z' in -Z",
	} {
		cmd := root()
		cmd.SetArgs(strings.Fields(line))
		if err := cmd.Execute(); err == nil || err.Error() != want {
			t.Errorf("%s: got %v, want %s", line, err, want)
		}
	}
}
