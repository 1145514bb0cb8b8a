package repl

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/repl/internal/stub"
)

// openShell returns a shell on f whose state a test can set, and its standard error.
func openShell(t *testing.T, f *stub.Cluster) (*Shell, *bytes.Buffer) {
	t.Helper()
	var out, errs bytes.Buffer
	o, err := Options{Heap: f, Control: f, Grapher: stub.Draw, Begin: beginOn(f), Out: &out, Err: &errs}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	return newShell(o, newConsole(&out, &errs, nil, nil)), &errs
}

func TestNoReceiptAfterUnknownOutcome(t *testing.T) {
	s, said := openShell(t, stub.New())
	s.proved = []client.LeafID{{Company: 1, Number: 7}}
	cmd, err := parse("add _ 1")
	if err != nil {
		t.Fatal(err)
	}
	s.recordChange(&call{command: cmd, ctx: t.Context()}, nil, result{}, context.DeadlineExceeded)
	if s.runLine(t.Context(), "receipt"); !strings.Contains(said.String(), "`add`, has no receipt, because its outcome is unknown") {
		t.Errorf("said %q", said)
	}
}

func TestCommandListsNameCommands(t *testing.T) {
	var all []string
	for _, v := range verbs() {
		for _, f := range v.forms {
			all = append(all, strings.TrimSpace(v.name+" "+ownWord(f)))
		}
	}
	for name := range fileUses {
		if !slices.Contains(all, name) {
			t.Errorf("%q is not a command", name)
		}
	}
}

// A command that changed data without saying so would leave `receipt` proving the change before it.
func TestEveryCommandDecidesItsEffect(t *testing.T) {
	for _, v := range verbs() {
		if n := len(v.effects); n != 1 && n != len(v.forms) {
			t.Errorf("%s has %d forms and %d effects; give its row one effect for each form, or one for all", v.name, len(v.forms), n)
			continue
		}
		byWord := map[string]effect{}
		for i, e := range v.effects {
			word := ownWord(v.forms[i])
			if e < noChange || e > unprovable {
				t.Errorf("`%s %s` has no effect; choose noChange, provable or unprovable", v.name, v.forms[i])
			} else if first, seen := byWord[word]; seen && first != e {
				t.Errorf("the forms of `%s %s` differ in their effects, but only the first one counts", v.name, word)
			}
			byWord[word] = e
		}
	}
}

func TestEffectOfTheTypedForm(t *testing.T) {
	for line, want := range map[string]effect{
		"r _ 1": noChange, "w _ 1 x": provable, "m 1 as x": provable, "map accept _": unprovable,
		"name _ x": unprovable, "name ls": noChange, "name rm x": unprovable,
		"kv get t k": noChange, "kv put t k 1": provable, "kv drop t": unprovable,
		"snap": noChange, "snap some note": noChange, "snap restore last": unprovable,
		"job ls": noChange, "job rm x": unprovable, "reg r 1": noChange, "reg w 1 x": unprovable,
	} {
		if c, err := parse(line); err != nil {
			t.Errorf("%s: %v", line, err)
		} else if got := c.effect(); got != want {
			t.Errorf("%s has effect %d, want %d", line, got, want)
		}
	}
}
