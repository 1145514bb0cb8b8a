package repl

import (
	"bytes"
	"strings"
	"testing"

	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// runDeclining runs a line for a person who answers every question with no. It returns the output, and whether there was a question.
func runDeclining(t *testing.T, f *stub.Cluster, line string) (output string, asked bool) {
	t.Helper()
	var out bytes.Buffer
	o, err := Options{Heap: f, Control: f, Out: &out, Err: &out}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	s := newShell(o, newConsole(&out, &out, nil, nil))
	s.Ask = func(string) (string, error) {
		asked = true
		return "no", nil
	}
	s.runLine(t.Context(), line)
	return out.String(), asked
}

func TestARefusalIsShownWhereItMatters(t *testing.T) {
	const refusal = "it may have the only copy"
	f := stub.New()
	f.NodeStates[1] = "dead"
	f.Refusals = map[message.NodeID]string{1: refusal}
	for _, line := range []string{"status", "nodes", "revive 1 --wipe"} {
		if got, _ := runDeclining(t, f, line); !strings.Contains(got, "cannot start: "+refusal) || strings.Contains(got, "; revive 1") {
			t.Errorf("`%s` must show the refusal, and not advise a plain `revive`:\n%s", line, got)
		}
	}
}

func TestHelpPutsACommandBeforeTheErrorCodeOfItsName(t *testing.T) {
	got, _ := runDeclining(t, stub.New(), "h corrupt")
	if !strings.HasPrefix(got, "corrupt ID") || !strings.Contains(got, "error code corrupt\n") || !strings.Contains(got, "What to do:") {
		t.Errorf("want the command, and then the error code:\n%s", got)
	}
}

func TestCorruptRefusesAnUnknownNodeWithoutAsking(t *testing.T) {
	if got, asked := runDeclining(t, stub.New(), "corrupt 9"); asked || !strings.Contains(got, "node 9 does not exist") {
		t.Errorf("asked: %v, want a refusal without a question:\n%s", asked, got)
	}
}
