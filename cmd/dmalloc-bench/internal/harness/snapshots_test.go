package harness

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/compare"
)

// recordingSnapshotter is a snapshotter that records its calls.
type recordingSnapshotter struct {
	said  strings.Builder
	bytes [1000]byte
}

func (n *recordingSnapshotter) renew(context.Context) error {
	n.said.WriteString("new ")
	n.bytes = [1000]byte{}
	return nil
}

func (n *recordingSnapshotter) change(_ context.Context, p []byte, at uint64) error {
	n.said.WriteString("c")
	copy(n.bytes[at:at+uint64(len(p))], p)
	return nil
}

func (n *recordingSnapshotter) snap(context.Context) (time.Duration, error) {
	n.said.WriteString("s ")
	return time.Duration(n.said.Len()), nil // another one each time
}

func (n *recordingSnapshotter) remove(context.Context) (time.Duration, error) {
	n.said.WriteString("rm ")
	return time.Duration(n.said.Len()), nil
}

// Each task does the setup that it needs, whatever ran before, and only its own step is timed.
func TestSnapshotTaskSetup(t *testing.T) {
	for _, c := range []struct {
		works []string
		want  string
	}{
		{[]string{compare.SnapFirst, compare.SnapNext, compare.SnapFirst}, "new s cs new s "},
		{[]string{compare.SnapNext}, "new s cs "},
		{[]string{compare.SnapRemove, compare.SnapRemove}, "new s " + strings.Repeat("cs ", compare.SnapsKept-1) + "rm cs rm "},
	} {
		n := &recordingSnapshotter{}
		k := &snapshotState{snapshotter: n, size: uint64(len(n.bytes))}
		for _, w := range c.works {
			if took, err := k.do(t.Context(), w); err != nil || took != time.Duration(n.said.Len()) {
				t.Errorf("%s gave %d, %v", w, took, err)
			}
		}
		if n.said.String() != c.want {
			t.Errorf("%v: %s, want %s", c.works, &n.said, c.want)
		}
	}
}

// Both sides of a ratio have the same bytes, and one part in a hundred changes.
func TestSnapshottersGetTheSameChanges(t *testing.T) {
	a, b := &recordingSnapshotter{}, &recordingSnapshotter{}
	for _, n := range []*recordingSnapshotter{a, b} {
		k := &snapshotState{snapshotter: n, size: uint64(len(n.bytes))}
		if _, err := k.do(t.Context(), compare.SnapNext); err != nil {
			t.Fatal(err)
		}
	}
	if changed := len(a.bytes) - bytes.Count(a.bytes[:], []byte{0}); a.bytes != b.bytes || changed == 0 || changed > 10 {
		t.Errorf("%d bytes changed; the same on both sides: %v", changed, a.bytes == b.bytes)
	}
}
