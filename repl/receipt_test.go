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
	s.Receipts = []client.LeafID{{Company: 1, Number: 7}}
	cmd, err := parse("add _ 1")
	if err != nil {
		t.Fatal(err)
	}
	s.recordChange(&Call{Command: cmd, Ctx: t.Context()}, nil, Result{}, context.DeadlineExceeded)
	if s.runLine(t.Context(), "receipt"); !strings.Contains(said.String(), "`add`, has no receipt, because its outcome is unknown") {
		t.Errorf("said %q", said)
	}
}

func TestCommandListsNameCommands(t *testing.T) {
	var all []string
	for _, v := range verbs() {
		for _, f := range v.Forms {
			all = append(all, strings.TrimSpace(v.Name+" "+SubcommandOf(f)))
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
		if n := len(v.Effects); n != 1 && n != len(v.Forms) {
			t.Errorf("%s has %d forms and %d effects; give its row one effect for each form, or one for all", v.Name, len(v.Forms), n)
			continue
		}
		byWord := map[string]Effect{}
		for i, e := range v.Effects {
			word := SubcommandOf(v.Forms[i])
			if e < NoChange || e > Unprovable {
				t.Errorf("`%s %s` has no effect; choose NoChange, Provable or Unprovable", v.Name, v.Forms[i])
			} else if first, seen := byWord[word]; seen && first != e {
				t.Errorf("the forms of `%s %s` differ in their effects, but only the first one counts", v.Name, word)
			}
			byWord[word] = e
		}
	}
}

func TestEffectOfTheTypedForm(t *testing.T) {
	for line, want := range map[string]Effect{
		"r _ 1": NoChange, "w _ 1 x": Provable, "m 1 as x": Provable, "map accept _": Unprovable,
		"name _ x": Unprovable, "name ls": NoChange, "name rm x": Unprovable,
		"kv get t k": NoChange, "kv put t k 1": Provable, "kv drop t": Unprovable,
		"snap": NoChange, "snap some note": NoChange, "snap restore last": Unprovable,
		"job ls": NoChange, "job rm x": Unprovable, "reg r 1": NoChange, "reg w 1 x": Unprovable,
	} {
		if c, err := parse(line); err != nil {
			t.Errorf("%s: %v", line, err)
		} else if got := c.effect(); got != want {
			t.Errorf("%s has effect %d, want %d", line, got, want)
		}
	}
}
