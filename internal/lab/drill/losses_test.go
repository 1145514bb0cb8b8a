package drill

import (
	"slices"
	"testing"

	"dmalloc/internal/lab/history"
)

func TestLossWindows(t *testing.T) {
	seen := []lossSample{{1, 2, LossReport{7, 0}}, {3, 4, LossReport{7, 0}}, {5, 6, LossReport{7, 8}}, {7, 8, LossReport{9, 0}}, {9, 10, LossReport{9, 0}}}
	want := []history.Window{{Node: 1, From: 0, To: 2, Died: true}, {Node: 1, From: 3, To: 6}, {Node: 1, From: 5, To: 8, Died: true, Sure: true}, {Node: 1, From: 9, To: 20, Died: true}}
	if got := lossWindows(1, seen, 20); !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	if got, want := lossWindows(1, nil, 20), []history.Window{{Node: 1, From: 0, To: 20, Died: true}}; !slices.Equal(got, want) {
		t.Errorf("without samples: %+v, want %+v", got, want)
	}
}

// Only a command that ends a node's process excuses the loss of its cached writes.
func TestFaultsThatStopANode(t *testing.T) {
	for text, want := range map[string]bool{"kill 1": true, "kill 2": false, "pause 1": false} {
		c, err := ParseCommand(text)
		if err != nil {
			t.Fatal(err)
		}
		if f := faultsOf([]Done{{Command: c}})[0]; f.Stops(1) != want || f.Text != text {
			t.Errorf("%s: shown as %q, and stops node 1: %v", text, f.Text, f.Stops(1))
		}
	}
}
