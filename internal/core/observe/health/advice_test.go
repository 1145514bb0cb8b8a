package health

import (
	"strings"
	"testing"

	"dmalloc/message"
)

func TestANodeThatRefusesItsFilesIsNotToBeRevived(t *testing.T) {
	const refusal = "its log is corrupt"
	for advice, dead := range map[string][]int{
		"; run `nodes` to see why node 1 cannot start": {1},
		"; revive 2":       {1, 2},
		"; revive 0 and 2": {0, 1, 2},
	} {
		v := without(healthyView(3), "dead", dead...)
		v.Refusals = map[message.NodeID]string{1: refusal}
		r := Evaluate(v)
		if !strings.HasSuffix(r.Verdict, advice) || r.Nodes[1].Refusal != refusal {
			t.Errorf("without the nodes %v, the verdict is %q and node 1 is %+v; want %q and the refusal", dead, r.Verdict, r.Nodes[1], advice)
		}
	}

	v := without(healthyView(3), "dead", 0, 1, 2)
	v.Refusals = map[message.NodeID]string{1: refusal, 2: refusal}
	const want = "; revive 0, and run `nodes` to see why node 1 cannot start"
	if r := Evaluate(v); !strings.HasSuffix(r.Verdict, want) {
		t.Errorf("the verdict is %q, want %q", r.Verdict, want)
	}
}
