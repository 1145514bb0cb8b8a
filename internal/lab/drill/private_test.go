package drill

import (
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/slow"
)

// A cluster may lose cached writes when their node is killed. One that loses them in any other way fails.
func TestDrillWithWriteBack(t *testing.T) {
	slow.Skip(t)
	for _, b := range []bug{correct, dropsAbsorbed} {
		w, cfg := newFakeCluster(5, b), testConfig()
		w.writeBack, cfg.WriteBack = true, true
		cfg.Script, _ = ParseScript(strings.Repeat("sleep 0.7\nkill 1\nsleep 0.2\nrevive 1\nsleep 0.7\nkill 2\nsleep 0.2\nrevive 2\n", 15) + "sleep 1\n")
		cfg.Length, cfg.Clients = 0, 5
		res := runOnFake(t, w, cfg)
		t.Log(res.Story())
		if res.OK() != (b == correct) || res.Absorbed == nil || res.Absorbed.Writes < 100 || !strings.Contains(res.Story(), "writes cached") {
			t.Errorf("%q: wrong verdict, or too few cached writes", b)
		}
		if b == correct && len(res.Absorbed.Lost) == 0 {
			t.Error("no cached write was lost, so the test proves nothing")
		}
		if b != correct && slices.ContainsFunc(res.Findings, func(f history.Finding) bool { return f.Check == history.Undecided }) {
			t.Error("some keys were left undecided")
		}
	}
}
