package keytree

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

type row struct {
	key string
	Entry
}

// model is a tree beside a map that must have the same contents.
type model struct {
	*Tree
	want   map[string]Entry
	random *rand.Rand
	serial uint64
}

func newModel(seed uint64) *model {
	return &model{Tree: New([]int{0, 0, 4, 9}[seed%4], 0), want: map[string]Entry{}, random: rand.New(rand.NewPCG(seed, 1))}
}

// key returns key number i. The keys have prefixes of several lengths, and some are prefixes of others.
func (m *model) key(i int) string {
	switch i / 1000 % 4 {
	case 0:
		return fmt.Sprintf("user:%08d", i)
	case 1:
		return fmt.Sprint(i/4000*1000 + i%1000)
	case 2:
		return strings.Repeat("\xff", i%7*100) + fmt.Sprint(i)
	}
	return fmt.Sprintf("%x\x00", uint32(i)*2654435761)[:1+i%5]
}

// step sets or deletes a run of keys that is ascending, descending or scattered.
func (m *model) step(t *testing.T, most int) {
	const keys = 12_000
	first, stride, deleting := m.random.IntN(keys), []int{1, keys - 1, 7919}[m.random.IntN(3)], m.random.IntN(5) < 2
	for n := range 1 + m.random.IntN(most) {
		key := m.key((first + n*stride) % keys)
		want, had := m.want[key]
		var old Entry
		var found bool
		if m.random.IntN(2) == 0 { // the position may be that of another key, and may be used much later
			other := m.key((first + (n+m.random.IntN(2))*stride) % keys)
			if e, _ := m.FindForPut([]byte(other)); e != m.want[other] {
				t.Fatalf("%q has %v", other, e)
			}
		}
		if m.serial++; deleting {
			old, found = m.Delete([]byte(key))
			delete(m.want, key)
		} else {
			e := Entry{At: message.Addr(m.serial), Packed: Pack(1, m.random.Uint64N(2)*m.random.Uint64N(500)), Version: m.serial}
			old, found = m.Put([]byte(key), e)
			m.want[key] = e
		}
		if old != want || found != had {
			t.Fatalf("%q had %v, %v; want %v, %v", key, old, found, want, had)
		}
	}
}

// deleteFirst deletes the beginning of a random range.
func (m *model) deleteFirst(t *testing.T) {
	a, b := m.key(m.random.IntN(12_000)), m.key(m.random.IntN(12_000))
	from, before := min(a, b), max(a, b)
	var got []row
	want := within(m.rows(), from, before)
	n, _ := m.DeleteFirst([]byte(from), []byte(before), message.MaxData/2, func(key []byte, e Entry) {
		got = append(got, row{string(key), e})
		delete(m.want, string(key))
	})
	if n < min(len(want), 500) || !slices.Equal(got, want[:n]) {
		t.Fatalf("deleted %d of the %d keys from %q to %q, or the wrong ones", n, len(want), from, before)
	}
}

func (m *model) rows() (all []row) {
	for _, key := range slices.Sorted(maps.Keys(m.want)) {
		all = append(all, row{key, m.want[key]})
	}
	return all
}

func collect(all *[]row) func([]byte, Entry) bool {
	return func(key []byte, e Entry) bool {
		*all = append(*all, row{string(key), e})
		return true
	}
}

func rowsOf(t *Tree) (all []row) {
	t.All(collect(&all))
	return all
}

func within(all []row, from, before string) []row {
	return slices.DeleteFunc(slices.Clone(all), func(r row) bool { return r.key < from || r.key >= before })
}

func TestTreeMatchesAMap(t *testing.T) {
	slow.Skip(t)
	for seed := range uint64(slow.Rounds(3)) {
		m := newModel(seed)
		frozen, was := m.Snapshot(), m.rows()
		for round := range 30 {
			m.step(t, 6000)
			if round%2 == 1 {
				m.deleteFirst(t)
			}
			want := m.rows()
			if err := m.Check(); err != nil || !slices.Equal(rowsOf(m.Tree), want) || m.Len() != len(want) {
				t.Fatalf("seed %d, round %d: the tree differs from the map: %v", seed, round, err)
			}
			for range 5 {
				var got []row
				from, before := m.key(m.random.IntN(12_000)), m.key(m.random.IntN(12_000))
				if m.Range([]byte(from), []byte(before), collect(&got)); !slices.Equal(got, within(want, from, before)) {
					t.Fatalf("seed %d, round %d: wrong range from %q to %q", seed, round, from, before)
				}
				now := m.random.Uint64N(4)
				if n, due := m.Count([]byte(from), []byte(before)), m.HasOverdue([]byte(from), []byte(before), now); n != uint64(len(got)) ||
					due != slices.ContainsFunc(got, func(r row) bool { return r.Overdue(now) }) {
					t.Fatalf("seed %d, round %d: %d keys from %q to %q, overdue: %v", seed, round, n, from, before, due)
				}
				var outside uint64
				for _, r := range want {
					if r.key < from || r.key >= before {
						outside = earlier(outside, r.Deadline())
					}
				}
				if next := m.NextDeadlineOutside([]byte(from), []byte(before)); from < before && next != outside {
					t.Fatalf("seed %d, round %d: the next deadline outside %q to %q is %d, want %d", seed, round, from, before, next, outside)
				}
				if e, _ := m.Find([]byte(from)); e != m.want[from] {
					t.Fatalf("seed %d, round %d: %q has %v", seed, round, from, e)
				}
			}
			var got []row
			now := m.random.Uint64N(100)
			due := slices.DeleteFunc(slices.Clone(want), func(r row) bool { return !r.Overdue(now) })
			slices.SortStableFunc(due, func(a, b row) int { return cmp.Compare(a.Deadline(), b.Deadline()) })
			if m.Overdue(now, collect(&got)); !slices.Equal(got, due) || len(due) > 0 && m.NextDeadline() != due[0].Deadline() {
				t.Fatalf("seed %d, round %d: wrong overdue keys", seed, round)
			}
			if round%3 == 0 {
				if !slices.Equal(rowsOf(frozen), was) {
					t.Fatalf("seed %d, round %d: KEYTREE2: a snapshot has changed", seed, round)
				}
				frozen, was = m.Snapshot(), want
			}
		}
		for key := range m.want {
			m.Delete([]byte(key))
		}
		if err := m.Check(); err != nil || m.Len() != 0 || m.Bytes() > 64<<10 || m.NextDeadline() != 0 {
			t.Fatalf("seed %d: an emptied tree has %d keys in %d bytes: %v", seed, m.Len(), m.Bytes(), err)
		}
	}
}

func TestDeleteFirstEmptiesATree(t *testing.T) {
	const n = 3 * message.MaxItems
	tree := New(0, 0)
	for i := range n {
		tree.Put(userKey(i), Entry{At: message.Addr(16 * (n - i)), Packed: Pack(10, uint64(i))})
	}
	for tree.Len() > 0 {
		deleted, values := tree.DeleteFirst(userKey(0), userKey(n), message.MaxData, func([]byte, Entry) {})
		if err := tree.Check(); err != nil || deleted != message.MaxItems || len(values) != 1 || values[0].Size != 16*message.MaxItems {
			t.Fatalf("deleted %d keys with %d extents: %v", deleted, len(values), err)
		}
	}
	if !tree.root.isLeaf() || tree.NextDeadline() != 0 {
		t.Errorf("the empty tree takes %d bytes, and has the deadline %d", tree.Bytes(), tree.NextDeadline())
	}
}

func userKey(i int) []byte { return fmt.Appendf(nil, "tabletab\x01user:%011d", i) }

func TestMemoryPerKey(t *testing.T) {
	slow.Skip(t)
	const n = 50_000
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for name, number := range map[string]func(int) int{
		"ascending":                        func(i int) int { return i },
		"descending":                       func(i int) int { return n - i },
		"scattered":                        func(i int) int { return i * 7919 % n },
		"descending after a leaf is split": func(i int) int { return min(i, maxKeys-2) + min(i/(maxKeys-1), 1)*(n-i) },
	} {
		tree, before := New(0, 0), heap()
		for i := range n {
			tree.Put(userKey(number(i)), Entry{Version: 1})
		}
		used := heap() - before
		t.Logf("%s: %.1f bytes per key", name, used/n)
		if reported := float64(tree.Bytes()); used > 88*n || reported < 0.9*used || reported > 1.1*used {
			t.Errorf("%s: %d keys take %.0f bytes, and Bytes reports %.0f", name, n, used, reported)
		}
	}
}

func TestRenumber(t *testing.T) {
	m := newModel(1)
	for i := range 300 {
		m.Put(userKey(i), Entry{Version: 7})
	}
	frozen := m.Snapshot()
	if last := m.Renumber(nil, nil, 1000); last != 1300 {
		t.Errorf("the last version is %d", last)
	}
	for i, r := range rowsOf(m.Tree) {
		if old, _ := frozen.Find(userKey(i)); r.Version != uint64(1001+i) || old.Version != 7 {
			t.Fatalf("key %d has version %d, and %d in the snapshot", i, r.Version, old.Version)
		}
	}
}

func TestRenumberRange(t *testing.T) {
	m := newModel(1)
	for i := range 5000 {
		m.Put(userKey(i), Entry{Version: 7})
	}
	last := m.Renumber(userKey(1234), userKey(4321), 10_000)
	for i, r := range rowsOf(m.Tree) {
		if inside := 1234 <= i && i < 4321; inside && r.Version != uint64(10_001+i-1234) || !inside && r.Version != 7 || last != 10_000+4321-1234 {
			t.Fatalf("key %d has version %d, and the last is %d", i, r.Version, last)
		}
	}
}

func TestRowRoundTrip(t *testing.T) {
	key, e := bytes.Repeat([]byte{'k'}, message.MaxKey), Entry{At: 16, Packed: Pack(message.MaxData, message.LastDeadline), Kind: 3, Version: 1 << 63}
	gotKey, got, rest, ok := parseRow(AppendRow(nil, key, e))
	if !ok || len(rest) > 0 || !bytes.Equal(gotKey, key) || got != e || got.Size() != message.MaxData || got.Deadline() != message.LastDeadline {
		t.Errorf("the largest row reads back as %+v, %v", got, ok)
	}
}
