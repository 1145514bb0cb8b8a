package repl

import (
	"testing"

	"dmalloc/client"
)

func TestLacking(t *testing.T) {
	for want, x := range map[string]client.Company{
		"": {ID: 1, Alive: 3},
		"company 2 is under-replicated: it should have 3 live owners and has 2; ":     {ID: 2, Alive: 2, Missing: 1},
		"the directory is under-replicated: it should have 5 live owners and has 4; ": {Alive: 4, Missing: 1},
	} {
		if got := lacking(x); got != want {
			t.Errorf("%+v: %q", x, got)
		}
	}
}
