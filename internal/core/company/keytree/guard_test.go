package keytree

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"dmalloc/internal/core/integrity"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/testing/bitflip"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func caught(f func()) (err error) {
	defer integrity.Catch(&err)
	f()
	return nil
}

// scrubAll scrubs a tree in the smallest steps, and returns their number.
func scrubAll(t *Tree) (steps int) {
	var from []byte
	for done := false; !done; steps++ {
		from, done = t.Scrub(from, 1)
	}
	return steps
}

// smallKeys has keys with short and long prefixes and suffixes. A subject begins with two of every three.
var smallKeys = func() (keys [][]byte) {
	for i := range 45 {
		keys = append(keys, fmt.Appendf(nil, "%s%d%s", []string{"a", "table:user:"}[i%2], i, strings.Repeat("\x00", i%5*3)))
	}
	return keys
}()

// subject is a small tree of several levels, with the record of its last Write.
type subject struct {
	tree    *Tree
	written Written
}

func newSubject(seed uint64, chunks image.Sink) *subject {
	s := &subject{tree: New([]int{4, 9}[seed%2], 64)}
	for i, key := range smallKeys {
		if i%3 != 0 {
			s.tree.Put(key, Entry{At: message.Addr(16 * i), Packed: Pack(1, uint64(i%7)), Version: uint64(i)})
		}
	}
	if _, err := s.tree.Snapshot().Write(chunks, &s.written); err != nil {
		panic(err)
	}
	s.tree.Put(smallKeys[1], Entry{Version: 99})
	s.tree.FindForPut(smallKeys[1])
	return s
}

// operation returns a hash of its result.
type operation struct {
	name    string
	changes bool
	do      func(*subject) uint64
}

func hashRow(sum uint64, key []byte, e Entry) uint64 {
	return 31*sum + xxhash.Sum64(AppendRow(nil, key, e))
}

func hashRows(walk func(f func([]byte, Entry) bool)) (sum uint64) {
	walk(func(key []byte, e Entry) bool {
		sum = hashRow(sum, key, e)
		return true
	})
	return sum
}

func hashFound(e Entry, found bool) uint64 {
	if !found {
		return 0
	}
	return hashRow(0, nil, e)
}

// operations returns reads of everything, then random changes, and then the reads again.
func operations(seed uint64, chunks image.Sink) []operation {
	random := rand.New(rand.NewPCG(seed, 2))
	anyKey := func() []byte { return smallKeys[random.IntN(len(smallKeys))] }
	anyRange := func() (from, before []byte) {
		a, b := string(anyKey()), string(anyKey())
		return []byte(min(a, b)), after([]byte(max(a, b)))
	}

	var reads, changes []operation
	read := func(name string, do func(t *Tree) uint64) {
		reads = append(reads, operation{name, false, func(s *subject) uint64 { return do(s.tree) }})
	}
	change := func(name string, do func(t *Tree) uint64) {
		changes = append(changes, operation{name, true, func(s *subject) uint64 { return do(s.tree) }})
	}

	for _, key := range smallKeys {
		read("Find", func(t *Tree) uint64 { return hashFound(t.Find(key)) })
	}
	for range 4 {
		from, before := anyRange()
		read("Range", func(t *Tree) uint64 { return hashRows(func(f func([]byte, Entry) bool) { t.Range(from, before, f) }) })
		read("Count", func(t *Tree) uint64 { return t.Count(from, before) })
		read("NextDeadlineOutside", func(t *Tree) uint64 { return t.NextDeadlineOutside(from, before) })
		read("HasOverdue", func(t *Tree) uint64 { return hashFound(Entry{}, t.HasOverdue(from, before, 1)) })
	}
	read("Len", func(t *Tree) uint64 { return uint64(t.Len()) })
	read("NextDeadline", (*Tree).NextDeadline)
	read("Overdue", func(t *Tree) uint64 { return hashRows(func(f func([]byte, Entry) bool) { t.Overdue(3, f) }) })
	read("All", func(t *Tree) uint64 { return hashRows(t.All) })

	change("Put after FindForPut", func(t *Tree) uint64 { return hashFound(t.Put(smallKeys[1], Entry{Version: 100})) })
	for range 1 + random.IntN(12) {
		key, e := anyKey(), Entry{Packed: Pack(0, random.Uint64N(7)), Version: random.Uint64()}
		from, before := anyRange()
		switch random.IntN(8) {
		case 0:
			change("Renumber", func(t *Tree) uint64 { return t.Renumber(from, before, 1000) })
		case 1:
			change("DeleteFirst", func(t *Tree) (sum uint64) {
				t.DeleteFirst(from, before, 200, func(key []byte, e Entry) { sum = hashRow(sum, key, e) })
				return sum
			})
		case 2, 3, 4:
			change("Delete", func(t *Tree) uint64 { return hashFound(t.Delete(key)) })
		default:
			change("Put", func(t *Tree) uint64 { return hashFound(t.Put(key, e)) })
		}
	}

	write := operation{"Write", true, func(s *subject) uint64 {
		name, err := s.tree.Snapshot().Write(chunks, &s.written)
		if err != nil {
			panic(err)
		}
		return xxhash.Sum64(name[:])
	}}
	return slices.Concat(reads, changes, reads, []operation{write})
}

// KEYTREE7. After a flip in any field or array, each operation gives the answer of an intact tree or fails, and Scrub finds the flip.
func TestFlippedBitGivesNoWrongAnswer(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // the collector must not meet a damaged pointer
	chunks := image.NewMemStore()
	for seed := range uint64(slow.Rounds(800)) {
		if seed%100 == 0 {
			runtime.GC()
		}
		intact, damaged := newSubject(seed, chunks), newSubject(seed, chunks)
		isUsed := func(r bitflip.Region) bool {
			isTrees := strings.HasPrefix(r.Path, ".tree.") && (r.Path != ".tree.version.origin" || r.Kind == bitflip.Pointer)
			// The check of a chunk follows its slices, so a flip in one of those may crash. A bool has seven bits without a meaning.
			isWritten := strings.HasPrefix(r.Path, ".written.") && r.Kind == bitflip.Data && !strings.HasSuffix(r.Path, ".complete")
			return r.Kind != bitflip.Unused && (isTrees || isWritten && seed%8 == 0)
		}
		region, bit, _ := bitflip.Pick(rand.New(rand.NewPCG(seed, 3)), bitflip.Regions(damaged), isUsed)
		region.Flip(bit)
		flip := fmt.Sprintf("seed %d, bit %d of %s (%s)", seed, bit, region.Path, region.Kind)

		if strings.HasPrefix(region.Path, ".tree.") && caught(func() { scrubAll(damaged.tree) }) == nil {
			t.Fatalf("%s: Scrub has found nothing", flip)
		}
		for _, op := range operations(seed, chunks) {
			var got uint64
			want := op.do(intact)
			err := caught(func() { got = op.do(damaged) })
			if err == nil && got != want {
				t.Fatalf("%s: %s has given a wrong answer", flip, op.name)
			}
			if err != nil && op.changes { // INTEGRITY1
				break
			}
		}
		if err := caught(func() { scrubAll(intact.tree) }); err != nil {
			t.Fatalf("seed %d: a false alarm: %v", seed, err)
		}
	}
}

func TestScrubTakesAStepForEachLeaf(t *testing.T) {
	tree := New(0, 0)
	if steps := scrubAll(tree); steps != 1 {
		t.Errorf("an empty tree took %d steps", steps)
	}
	const leaves, keysPerLeaf = 100, maxKeys * 3 / 4
	for i := range leaves * keysPerLeaf {
		tree.Put(userKey(i), Entry{})
	}
	if steps := scrubAll(tree); steps != leaves {
		t.Errorf("%d leaves took %d steps", leaves, steps)
	}
}

// The longest keys use the highest bit of a bound's offset, which is next to its checks.
func TestLongestKeys(t *testing.T) {
	const n = 500
	tree, random := New(0, 0), rand.New(rand.NewPCG(1, 1))
	key := func(i int) []byte { return fmt.Appendf(nil, "%c%*d", i%128, message.MaxKey-1, i) }
	for _, i := range random.Perm(n) {
		tree.Put(key(i), Entry{})
	}
	for _, i := range random.Perm(n) {
		if _, found := tree.Delete(key(i)); !found {
			t.Fatalf("key %d is missing", i)
		}
	}
}

func TestFlipSparesSnapshots(t *testing.T) {
	for bit := range 8 * len(userKey(0)) {
		tree := New(4, 0)
		for i := range 20 {
			tree.Put(userKey(i), Entry{})
		}
		frozen := tree.Snapshot()
		if tree.Flip(userKey(20), bit) || !tree.Flip(userKey(7), bit) {
			t.Fatal("Flip must succeed if and only if the key exists")
		}
		if caught(func() { tree.Find(userKey(7)) }) == nil {
			t.Errorf("bit %d: Find has noticed nothing", bit)
		}
		if err := caught(func() { scrubAll(frozen) }); err != nil {
			t.Errorf("bit %d: in an earlier snapshot: %v", bit, err)
		}
	}
}

func TestDropLogNoticesEveryFlip(t *testing.T) {
	var d DropLog
	d.NoteLoaded(5)
	d.Note([]byte("key"), 7)
	last := func() { d.Last(&message.Item{Key: []byte("key")}, 9) }
	for region := range bitflip.Regions(&d) {
		for bit := range 8 * region.Size {
			region.Flip(bit)
			if caught(last) == nil {
				t.Fatalf("bit %d of %s has gone unnoticed", bit, region.Path)
			}
			region.Flip(bit)
		}
	}
	if err := caught(last); err != nil {
		t.Error(err)
	}
}

func TestNodesFillTheirSizeClasses(t *testing.T) {
	const mallocHeader = 8 // of a large object with pointers
	if leaf, inner := unsafe.Sizeof(leafBlock{})+mallocHeader, unsafe.Sizeof(node{}); leaf != leafBlockBytes || inner != innerNodeBytes {
		t.Errorf("a leaf takes %d bytes, and an inner node %d", leaf, inner)
	}
}
