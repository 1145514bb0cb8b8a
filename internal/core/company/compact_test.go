package company

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// compacted is a company, a replica that loads snapshots now and then, and the values that they should have.
type compacted struct {
	*testing.T
	leader, replica *driver
	dice            *rand.Rand
	values          map[string][]byte
	steps           []*message.Message
}

func newCompacted(t *testing.T, seed uint64) *compacted {
	cfg := Config{ID: 1, Capacity: 64 << 20}
	return &compacted{T: t, leader: &driver{Company: New(cfg)}, replica: &driver{Company: New(cfg)}, dice: rand.New(rand.NewPCG(seed, 0)), values: map[string][]byte{}}
}

func (x *compacted) do(m *message.Message) Result {
	x.replica.doIn(message.LatestFormat, m)
	return x.leader.doIn(message.LatestFormat, m)
}

func (x *compacted) item(key string, size int) message.Item {
	return message.Item{Kind: message.SetKey, Key: []byte(key), Value: 1, Data: bytes.Repeat(fmt.Appendf(nil, "%016x", x.dice.Uint64()), size/16+1)[:size]}
}

func (x *compacted) put(key string, size int) {
	if item := x.item(key, size); x.do(changeOf(item)).Code == message.Done {
		x.values[key] = item.Data
	}
}

func (x *compacted) remove(key string) {
	if x.do(changeOf(dropValue(key))).Code == message.Done {
		delete(x.values, key)
	}
}

// step applies a COMPACT, checks COMPACT1 and COMPACT2, and returns the bytes that it released.
func (x *compacted) step(m *message.Message) uint64 {
	d := x.leader
	held, inUse, largest, rows := d.pageBytes(), d.inUse(), d.Status().LargestFree, d.Keys("", "z", 1<<20)
	x.replica.doIn(message.LatestFormat, m)
	d.next++
	a := d.Apply(d.next, &message.Batch{Format: message.LatestFormat, Messages: []*message.Message{m}})
	same := func(a, b message.Row) bool { return a.Version == b.Version && a.Kind == b.Kind && a.Size == b.Size }
	if a.Results[0].Code != message.Done || len(a.Keys)+len(a.Log)+len(a.Leaves) > 0 || !slices.EqualFunc(rows, d.Keys("", "z", 1<<20), same) {
		x.Fatalf("COMPACT1: %+v", a)
	}
	if d.pageBytes() > held || d.inUse() > inUse || d.Status().LargestFree < largest {
		x.Fatalf("COMPACT2: %d bytes were held and %d in use, and now %d and %d", held, inUse, d.pageBytes(), d.inUse())
	}
	return held - d.pageBytes()
}

// pass runs a pass if one is due, and calls between after each step.
func (x *compacted) pass(between func()) {
	if !x.leader.NeedsCompaction() {
		return
	}
	for m := range Compaction(func(f func(*Company)) { f(x.leader.Company) }) {
		if x.steps = append(x.steps, m); x.step(m) == 0 {
			x.Fatal("the leader proposed a step that gains nothing")
		}
		between()
	}
}

// settle checks that one undisturbed pass is enough.
func (x *compacted) settle(allocated uint64) {
	x.pass(func() {})
	fresh := &driver{Company: New(Config{ID: 1, Capacity: 64 << 20})}
	for _, key := range slices.Sorted(maps.Keys(x.values)) {
		if !bytes.Equal(x.leader.value(key), x.values[key]) {
			x.Fatalf("the value of %s has changed", key)
		}
		fresh.doIn(message.LatestFormat, changeOf(setValue(key, len(x.values[key]))))
	}
	used, want := x.leader.Status().Used-allocated, fresh.Status().Used
	if x.leader.NeedsCompaction() || used > want+max(want/4, arenaSize) {
		x.Fatalf("%d bytes are used, and %d by a fresh import; another pass is due: %t", used, want, x.leader.NeedsCompaction())
	}
	if got, want := x.leader.tables.keys.Bytes(), fresh.tables.keys.Bytes(); got > want*3/2+8<<10 {
		x.Errorf("the index takes %d bytes, and %d after a fresh import", got, want)
	}
	if err := x.leader.Verify(); err != nil || !bytes.Equal(saved(x, x.leader.Snapshot()), saved(x, x.replica.Snapshot())) {
		x.Fatal("the replicas differ, or:", err)
	}
}

const compactionSeeds = 32

func TestCompaction(t *testing.T) {
	slow.Skip(t)
	mixes := [][]int{{1, 16, 40}, {1000}, {2050}, {4080, 4096, 4097}, {33_000}, {1_000_000}, {16, 4096}, {0, 10, 300, 2100, 5000, 70_000}}
	var trims, moves int
	for seed := range compactionSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			x, sizes := newCompacted(t, uint64(seed)), mixes[seed%len(mixes)]
			size := func() int { return sizes[x.dice.IntN(len(sizes))] }
			var keys []string
			var allocated uint64
			for len(keys) < 4 || x.leader.Stored() < 768<<10 {
				keys = append(keys, fmt.Sprint("k", x.dice.Uint32()))
				if x.put(keys[len(keys)-1], size()); x.dice.IntN(50) == 0 { // allocations keep arenas apart
					allocated += x.do(malloc(100)).Size
				}
			}
			if x.dice.IntN(2) == 0 { // as after a restore into a smaller cluster
				x.leader.cfg.Capacity, x.replica.cfg.Capacity = arenaSize, arenaSize
				x.leader.sealFields()
				x.replica.sealFields()
			}
			for round := range uint64(2) {
				for i, key := range keys {
					switch pattern := (seed/len(mixes) + int(round)) % 4; {
					case pattern == 0 && i%2 == 0, pattern == 1 && x.dice.IntN(20) > 0, pattern == 2 && i/7%3 > 0:
						x.remove(key)
					case pattern == 3 && x.values[key] != nil:
						x.put(key, len(x.values[key])*(1+x.dice.IntN(55))/100)
					}
				}
				// In a full company, the transaction overwrites its value in place, wherever that is by then.
				locked := keys[max(0, slices.IndexFunc(keys, func(key string) bool { return x.values[key] != nil }))]
				item := x.item(locked, len(x.values[locked]))
				prepare := prepareOf(round+1, item)
				prepared := x.do(prepare).Code == message.Done
				x.pass(func() {
					x.put(keys[x.dice.IntN(len(keys))], size())
					x.remove(keys[x.dice.IntN(len(keys))])
					if x.dice.IntN(2) == 0 {
						x.replica.reload(t)
						x.step(x.steps[x.dice.IntN(len(x.steps))]) // COMPACT3
					}
				})
				if prepared {
					x.do(txnOp(message.COMMITPREPARED, prepare.Txn))
					x.values[locked] = item.Data
				}
				x.settle(allocated)
			}
			for _, m := range x.steps {
				moves, trims = moves+min(len(m.Data), 1), trims+1-min(len(m.Data), 1)
			}
		})
	}
	t.Logf("%d steps trimmed arenas, and %d moved values", trims, moves)
}

// Space that a transaction has reserved cannot move. The leader must not keep proposing steps meanwhile, nor during a hold.
func TestCompactionWaits(t *testing.T) {
	x := newCompacted(t, 1)
	for i := range uint64(40) {
		x.put(fmt.Sprint("gone", i), 4000)
		x.put(fmt.Sprint("kept", i), 80)
		x.do(prepareOf(i+1, setValue(fmt.Sprint("prepared", i), 16)))
	}
	for i := range 40 {
		x.remove(fmt.Sprint("gone", i))
	}
	for range 3 {
		x.pass(func() {})
	}
	if len(x.steps) != 1 || !x.leader.NeedsCompaction() {
		t.Fatalf("%d steps, want only one for the end of the last arena", len(x.steps))
	}
	for i := range uint64(40) {
		x.do(txnOp(message.ABORT, prepareOf(i+1).Txn))
	}
	if x.do(snap(message.SnapHold, 7, 0)); x.leader.NeedsCompaction() {
		t.Error("a pass is due during a hold")
	}
	x.do(snap(message.SnapRelease, 7, 0))
	x.settle(0)
}
