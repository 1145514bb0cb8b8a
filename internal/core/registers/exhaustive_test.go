//go:build long

package registers

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"dmalloc/message"
)

// explorer searches every interleaving of two writers and two readers, with one operation each, over three replicas. It uses the
// real Operation and Replica.
//
// A step delivers one pending request to a replica, which syncs its disk and replies. The operation receives the reply
// immediately. Every step is tried from every state, so a request can be arbitrarily late. Lost requests are covered too, because
// the states in which they are still pending are checked like all others. The search omits cases that add no new behavior:
//
//   - Late replies. A late reply to a GET is equivalent to a late GET, because a GET does not change the replica. A late
//     acknowledgment only makes its operation end later, which makes more histories legal, and delays no other operation,
//     because each client has only one.
//   - A GET that arrives after its phase has ended, which has no effect.
//   - Duplicate requests. A value is stored only if its tag is higher, which it is not the second time.
//   - Operations that begin before their first request arrives. A later start only adds constraints.
//   - States that differ only in the names of the replicas.
//
// Crashes, several operations per client and membership changes are left to the simulation.
//
// An interleaving is correct if the order of tags is a linearization: an operation that begins after another has ended does not
// have a lower tag, a write has a strictly higher one, and no two writes share a tag.
type explorer struct {
	planted variants
	seen    map[string]struct{}
	path    []string
}

const (
	numOps      = 4 // 0 and 1 write, 2 and 3 read
	numReplicas = 3 // replicas
)

// searchState is a state of the search. States share their parts, so a part must be replaced rather than modified.
type searchState struct {
	replicas [numReplicas]*Memory
	ops      [numOps]*Operation
	pending  [numOps][]Request
	begun    [numOps]bool
	floor    [numOps]message.Tag // value of ended when the operation began
	ended    message.Tag         // highest tag of a completed operation
}

func (w *explorer) begin() searchState {
	var s searchState
	config := message.Registers{Epoch: 1, Members: membersOf("ABC")}
	for i := range s.replicas {
		s.replicas[i] = NewMemory(config.Members[i], config)
		s.replicas[i].planted = w.planted
	}
	for i := range s.ops {
		c := Call{ID: OpID{Client: clientID(i + 1), Seq: 1}, Epoch: 1, Groups: groupsOf(config)}
		if s.ops[i] = NewRead(c); i < 2 {
			s.ops[i] = NewWrite(c, c.ID.Client, 1, encodeValue(uint64(i+1), 0))
		}
		s.ops[i].planted = w.planted
		s.pending[i] = s.ops[i].Start()
	}
	return s
}

// step delivers the k-th pending request of an operation.
func (s searchState) step(i, k int) searchState {
	q := s.pending[i][k]
	if !s.begun[i] {
		s.begun[i], s.floor[i] = true, s.ended
	}
	at := int(q.To.Node)
	m := *s.replicas[at]
	m.disk = maps.Clone(m.disk)
	s.replicas[at] = &m
	replies := append(m.Step(q), m.Sync()...)

	o := *s.ops[i]
	o.replies = slices.Clone(o.replies)
	s.ops[i] = &o
	s.pending[i] = slices.Delete(slices.Clone(s.pending[i]), k, k+1)
	was := o.done
	for _, r := range replies {
		before := o.call.ID
		out := o.Step(r)
		if o.call.ID != before || o.done && o.kind != Put {
			s.pending[i] = out // the remaining GETs would have no effect
		}
	}
	if o.done && !was {
		if o.tag.Compare(s.ended) > 0 {
			s.ended = o.tag
		}
	}
	return s
}

// check returns an error if operation i violates linearizability.
func (s *searchState) check(i int) error {
	o := s.ops[i]
	if c := o.tag.Compare(s.floor[i]); o.done && (c < 0 || i < 2 && c == 0) {
		return fmt.Errorf("operation %d ended with %s, after another had ended with %s", i, o.tag, s.floor[i])
	}
	if s.ops[0].chosen && s.ops[1].chosen && s.ops[0].tag == s.ops[1].tag {
		return fmt.Errorf("two writes have the tag %s", o.tag)
	}
	if v := decodeValue(o.value); o.done && i >= 2 && !o.tag.IsZero() && s.ops[v-1].tag != o.tag {
		return fmt.Errorf("read %d returns %d under %s, which is the tag of another write", i, v, o.tag)
	}
	return nil
}

func tagByte(t message.Tag) byte { return byte(t.TS)<<3 | t.Writer[1] }

// key returns a fingerprint that is equal for equivalent states.
func (s *searchState) key() string {
	var b [64]byte
	n := 0
	add := func(x byte) { b[n] = x; n++ }
	for i, o := range s.ops {
		state := byte(o.kind) << 2
		if o.done {
			state |= 1
		}
		if s.begun[i] {
			state |= 2
		}
		add(state)
		add(tagByte(o.tag))
		add(tagByte(s.floor[i]))
	}
	add(tagByte(s.ended))
	var columns [numReplicas][1 + 2*numOps]byte
	for r, m := range s.replicas {
		columns[r][0] = tagByte(m.disk[message.RegisterID{}].Tag)
	}
	for i, o := range s.ops {
		for _, q := range s.pending[i] {
			columns[q.To.Node][1+2*i] |= 1
		}
		for _, g := range o.replies {
			if !o.done {
				columns[g.From.Node][1+2*i] |= 2
				columns[g.From.Node][2+2*i] = tagByte(g.Tag)
			}
		}
	}
	slices.SortFunc(columns[:], func(x, y [1 + 2*numOps]byte) int { return slices.Compare(x[:], y[:]) })
	for _, c := range columns {
		n += copy(b[n:], c[:])
	}
	return string(b[:n])
}

func (w *explorer) explore(s searchState) error {
	k := s.key()
	if _, have := w.seen[k]; have {
		return nil
	}
	w.seen[k] = struct{}{}
	for i := range s.ops {
		for j, q := range s.pending[i] {
			w.path = append(w.path, fmt.Sprintf("operation %d: %v", i, q))
			next := s.step(i, j)
			if err := next.check(i); err != nil {
				return err
			}
			if err := w.explore(next); err != nil {
				return err
			}
			w.path = w.path[:len(w.path)-1]
		}
	}
	return nil
}

func TestEveryInterleaving(t *testing.T) {
	w := &explorer{seen: map[string]struct{}{}}
	if err := w.explore(w.begin()); err != nil {
		t.Errorf("%v\n%q", err, w.path)
	}
	t.Logf("%d states", len(w.seen))
}

// The search detects planted variants.
func TestEveryInterleavingFindsVariants(t *testing.T) {
	for _, v := range []variant{noWriteBack, writeBackToOne, writeToOne, noWriter, newTagOnRead, overwrite} {
		w := &explorer{planted: 1 << v, seen: map[string]struct{}{}}
		if err := w.explore(w.begin()); err == nil {
			t.Errorf("%s was not detected in %d states", v, len(w.seen))
		} else {
			t.Logf("%s, after %d states: %v", v, len(w.seen), err)
		}
	}
}
