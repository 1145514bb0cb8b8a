package cluster

import (
	"strings"
	"testing"
)

func TestTooLittleMemory(t *testing.T) {
	for companies, want := range map[int]string{1: "not enough for 1 company;", 2: "not enough for 2 companies;"} {
		c := Config{Nodes: 3, Memory: 32, Companies: companies}
		if _, err := c.resolveSettings(nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
