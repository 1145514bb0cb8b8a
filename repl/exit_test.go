package repl

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/repl/internal/stub"
)

// sharedCluster is a stub that other programs may have changed.
type sharedCluster struct {
	*stub.Cluster
	temporary, changed bool
}

func (c *sharedCluster) Temporary() bool { return c.temporary }

func (c *sharedCluster) Nodes(context.Context) ([]client.Node, error) {
	return []client.Node{{ID: 0}, {ID: 1, ChangedByOthers: c.changed}}, nil
}

func TestExitAsksBeforeDeletingTheDataOfOthers(t *testing.T) {
	for name, c := range map[string]struct {
		persistent, unchanged, nodeRestarts, yes bool
		answer                                   string
		err                                      error
		asks, exits                              bool
	}{
		"only the shell's own data": {unchanged: true, exits: true},
		"a data directory":          {persistent: true, exits: true},
		"--yes":                     {yes: true, exits: true},
		"yes":                       {answer: "yes", asks: true, exits: true},
		"a second Ctrl-D":           {err: io.EOF, asks: true, exits: true},
		"Enter":                     {asks: true},
		"Ctrl-C":                    {err: errInterrupted, asks: true},
		"the node has forgotten":    {nodeRestarts: true, asks: true},
	} {
		for how, exit := range map[string]func(*Shell){
			"Ctrl-D": func(s *Shell) { s.exitAtEOF(t.Context()) },
			"exit":   func(s *Shell) { s.runLine(t.Context(), "exit") },
		} {
			f := &sharedCluster{Cluster: stub.New(), temporary: !c.persistent, changed: !c.unchanged}
			var out bytes.Buffer
			o, err := Options{Heap: f, Control: f, Yes: c.yes}.WithDefaults()
			if err != nil {
				t.Fatal(err)
			}
			s := newShell(o, newConsole(&out, &out, nil, nil))
			s.Ask = func(string) (string, error) { return c.answer, c.err }
			s.otherWriters = newOtherWriters(o)
			if c.nodeRestarts {
				s.otherWriters.poll(t.Context())
				f.changed = false
			}

			exit(s)
			if asked := strings.Contains(out.String(), "Exiting deletes it"); asked != c.asks || s.exiting != c.exits {
				t.Errorf("%s, %s: asked: %t, exits: %t\n%s", how, name, asked, s.exiting, &out)
			}
		}
	}
}
