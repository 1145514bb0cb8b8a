package translog

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/message"
)

// fakeCluster is a Source that serves company 1, by generation.
type fakeCluster struct {
	t    *testing.T
	logs []*log
}

func (c fakeCluster) Checkpoint(message.CompanyID) ([]byte, error) {
	l := c.logs[len(c.logs)-1]
	return signed(c.t, l.edge.Checkpoint(l.origin), 0, 2), nil
}

func (c fakeCluster) Leaf(of Origin, size, index int64) ([]byte, tlog.RecordProof, error) {
	l := c.logs[of.Generation]
	p, err := tlog.ProveRecord(size, index, l)
	return l.leaves[index], p, err
}

func (c fakeCluster) Continues(of Origin, size, old int64) (tlog.TreeProof, error) {
	return tlog.ProveTree(size, old, c.logs[of.Generation])
}

func (l *log) more(n int) *log {
	for i := range n {
		l.add((&Leaf{Origin: l.origin, Entry: 1000 + uint64(i), Op: message.ADD, Value: uint64(i)}).AppendText(nil))
	}
	return l
}

// nextGeneration returns the company's next generation.
func (l *log) nextGeneration() *log {
	n := &log{origin: l.origin}
	n.origin.Generation++
	n.add((&After{n.origin, l.edge.Checkpoint(l.origin)}).AppendText(nil))
	return n
}

// TRANSLOG4, across generations and with the witness's state saved in between.
func TestWitness(t *testing.T) {
	at := time.Unix(1_800_000_000, 0)
	w, err := NewWitness("witness.example/w1", bytes.Repeat([]byte{9}, SeedSize), keysOf(t, 0, 1, 2))
	if err != nil {
		t.Fatal(err)
	}
	first := newLog(1, 5)
	look := func(logs ...*log) (*Signed, error) {
		t.Helper()
		s, err := w.Look(1, fakeCluster{t, logs}, at)
		kept, bad := ParseWitness(w.Text())
		if bad != nil {
			t.Fatalf("%v\n%s", bad, w.Text())
		}
		w = kept
		return s, err
	}
	fork := func(why string, logs ...*log) {
		t.Helper()
		before, _ := w.Last(1)
		_, err := look(logs...)
		var f *Fork
		if !errors.As(err, &f) || !strings.Contains(err.Error(), why) || len(f.Seen) == 0 || len(f.Shown) == 0 {
			t.Errorf("no fork with %q: %v", why, err)
		}
		if now, _ := w.Last(1); *now != *before {
			t.Errorf("signed %v after %v", now, before)
		}
	}
	if s, err := look(first); err != nil || s.Size != 5 {
		t.Fatalf("%+v, %v", s, err)
	}
	if _, err := look(newLog(1, 3)); message.CodeOf(err) != message.Unavailable {
		t.Errorf("an earlier tree: %v", err)
	}
	fork("two different trees of 5", newLog(1, 4).more(1))
	fork("do not start with the 5", newLog(1, 4).more(3))
	if s, err := look(first.more(4)); err != nil || s.Size != 9 {
		t.Fatalf("%+v, %v", s, err)
	}
	fork("a new generation after 5", first, newLog(1, 5).nextGeneration().more(20))
	first.more(2)
	second := first.nextGeneration().more(1)
	third := second.nextGeneration()
	if s, err := look(first, second, third); err != nil || s.Origin.Generation != 2 || s.Size != 1 {
		t.Fatalf("%+v, %v", s, err)
	}
	for _, l := range []*log{first, second, third} { // what others were shown, earlier and later
		if _, err := w.Compare(signed(t, l.edge.Checkpoint(l.origin), 1, 2), fakeCluster{t, []*log{first, second, third}}); err != nil {
			t.Errorf("%s: %v", l.origin, err)
		}
	}
	other := newLog(1, 4).more(1)
	var f *Fork
	if _, err := w.Compare(signed(t, other.edge.Checkpoint(other.origin), 1, 2), fakeCluster{t, []*log{first, second, third}}); !errors.As(err, &f) {
		t.Errorf("what is no part of the history: %v", err)
	}
	fork("without a valid link", first, second, third, (&log{origin: Origin{cluster, 1, 3}}).more(2))

	fork("reverted to", first)

	// A verifier with the witness's key sees when it signed.
	keys := keysOf(t, 0, 2)
	keys.Public = append(keys.Public, w.Public())
	_, cosigned := w.Last(1)
	s, err := keys.Check(cosigned)
	if err != nil || len(s.Seen) != 1 || !s.Seen[0].At.Equal(at) || s.Seen[0].Witness != "witness.example/w1" {
		t.Errorf("%+v, %v", s, err)
	}
}
