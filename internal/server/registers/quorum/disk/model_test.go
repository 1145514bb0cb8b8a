package disk

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"dmalloc/message"
)

const testShards = 4

func testShard(r message.RegisterID) int { return int(r.Address % testShards) }

// small limits segments to a few records, and triggers compaction after a few bytes of garbage.
var small = Options{SegmentSize: 700, Shards: testShards, Shard: testShard, MinDead: 100}

// model is the expected contents of a store.
type model struct {
	values map[message.RegisterID]cell
	blobs  map[string]string
}

type cell struct {
	tag   message.Tag
	value string
}

func newModel() model { return model{map[message.RegisterID]cell{}, map[string]string{}} }

func (m model) clone() model { return model{maps.Clone(m.values), maps.Clone(m.blobs)} }

func (m model) put(r message.RegisterID, c cell) {
	if c.tag.Compare(m.values[r].tag) > 0 {
		m.values[r] = c
	}
}

func (m model) forget(keep func(int) bool) {
	maps.DeleteFunc(m.values, func(r message.RegisterID, _ cell) bool { return !keep(testShard(r)) })
}

// diff compares a store with the model through its read methods, and returns the first difference.
func (m model) diff(s *Store) error {
	list := s.List(message.RegisterID{}, 1<<20, nil)
	ids := slices.SortedFunc(maps.Keys(m.values), func(a, b message.RegisterID) int {
		if a.Less(b) {
			return -1
		}
		return 1
	})
	if len(list) != len(ids) || s.Stats().Registers != len(ids) {
		return fmt.Errorf("%d registers, %d listed; want %d", s.Stats().Registers, len(list), len(ids))
	}
	digests := make([]uint64, testShards)
	live := int64(0)
	for i, r := range ids {
		want := m.values[r]
		got, ok, err := s.Get(r, MaxValue)
		if err != nil || !ok || got.Tag != want.tag || string(got.Value) != want.value || got.Size != len(want.value) {
			return fmt.Errorf("%s: %+v, %v, %v; want %+v", r, got, ok, err, want)
		}
		if e := list[i]; e != (Entry{r, want.tag, len(want.value)}) {
			return fmt.Errorf("%s is listed as %+v", r, e)
		}
		digests[testShard(r)] += digest(r, want.tag)
		live += recordSize(len(want.value))
	}
	if got := s.Digests(); !slices.Equal(got, digests) {
		return fmt.Errorf("digests %x; want %x", got, digests)
	}
	if got := s.Stats().LiveBytes; got != live {
		return fmt.Errorf("%d bytes are alive; want %d", got, live)
	}
	for name, blob := range m.blobs {
		if !bytes.Equal(s.Blob(name), []byte(blob)) {
			return fmt.Errorf("%q is kept under %s; want %q", s.Blob(name), name, blob)
		}
	}
	if len(*s.blobs.Load()) != len(m.blobs) {
		return fmt.Errorf("%d blobs are kept; want %d", len(*s.blobs.Load()), len(m.blobs))
	}
	return nil
}

// step is one operation, to be applied to both a store and the model.
type step struct {
	name  string
	store func(s *Store) error
	model func(m model)
}

// randomSteps generates a workload of puts, blob writes and shard deletions. The puts go to few registers, which produces much
// garbage, and include outdated and equal tags.
func randomSteps(rnd *rand.Rand, n int) []step {
	var all []step
	for i := range n {
		switch k := rnd.IntN(40); {
		case k == 0:
			gone := rnd.IntN(testShards)
			keep := func(shard int) bool { return shard != gone }
			all = append(all, step{fmt.Sprintf("%d: forget %d", i, gone),
				func(s *Store) error { _, err := s.DeleteShards(always(keep)); return err },
				func(m model) { m.forget(keep) }})
		case k <= 2:
			name, blob := fmt.Sprint("blob", rnd.IntN(2)), fmt.Sprint("content ", i)
			all = append(all, step{fmt.Sprintf("%d: keep %s", i, name),
				func(s *Store) error { return keepBlob(s, name, blob) },
				func(m model) { m.blobs[name] = blob }})
		default:
			r := message.RegisterID{Space: message.Space(rnd.IntN(2)), Address: uint64(rnd.IntN(6))}
			c := cell{message.Tag{TS: uint64(1 + rnd.IntN(i+5)), Op: uint64(rnd.IntN(2))}, ""}
			c.value = fmt.Sprint(r, c.tag) // equal tags must have equal values
			c.value += string(bytes.Repeat([]byte{'.'}, int(c.tag.TS%5)*30))
			all = append(all, step{fmt.Sprintf("%d: put %s %s", i, r, c.tag),
				func(s *Store) error {
					done := make(chan error, 1)
					s.Put(r, c.tag, []byte(c.value), func(err error) { done <- err })
					return <-done
				},
				func(m model) { m.put(r, c) }})
		}
	}
	return all
}

func keepBlob(s *Store, name, blob string) error {
	done := make(chan error, 1)
	s.PutBlob(name, []byte(blob), func(err error) { done <- err })
	return <-done
}

// waitIdle waits until the writer has written its mark and no compaction is due.
func waitIdle(t testing.TB, s *Store) {
	t.Helper()
	for settled := false; !settled; {
		err := s.runInWriter(func() error {
			settled = s.pickVictim() == nil && s.current.marked && s.current.manifest == s.manifest.Serial
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		runtime.Gosched()
	}
}

// mustOpen opens a store on m, and closes it when the test ends.
func mustOpen(t testing.TB, m *memFS, o Options) *Store {
	t.Helper()
	s, err := open(m, "d", testID, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}
