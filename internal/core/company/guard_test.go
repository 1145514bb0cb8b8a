package company

import (
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/testing/bitflip"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func damageIn(f func()) (err error) {
	defer integrity.Catch(&err)
	f()
	return nil
}

// rich is a company with items in all of its structures.
type rich struct {
	*driver
	t      *testing.T
	blocks []message.Addr     // some are free again
	sent   []*message.Message // the requests that have a client
}

func (d *rich) run(m *message.Message) Applied {
	d.next++
	return d.Apply(d.next, &message.Batch{Node: 1, Elapsed: 1, Now: noon, Format: message.LatestFormat, Messages: []*message.Message{m}})
}

func (d *rich) must(want message.Code, m *message.Message) Result {
	d.t.Helper()
	if m.Client != (message.ClientID{}) {
		d.sent = append(d.sent, m)
	}
	r := d.run(m).Results[0]
	if r.Code != want {
		d.t.Fatalf("%s: %s (%s), want %s", m.Op, r.Code, r.Text, want)
	}
	return r
}

func (d *rich) scrub() {
	var at ScrubPosition
	for !d.Scrub(&at, 2000) {
	}
}

func sentBy(client byte, seq uint64, m *message.Message) *message.Message {
	m.Client, m.Seq, m.Low = message.ClientID{client}, seq, 1
	m.Attempt = message.Attempt{Key: uint64(client), ID: evicted.NewID(uint32(client), 7)}
	return m
}

func newRich(t *testing.T) *rich {
	cfg := Config{ID: 1, Capacity: testCapacity, Cluster: strings.Clone("cluster"), Thresholds: &message.Thresholds{RetryRecords: 6}}
	d := &rich{driver: &driver{Company: New(cfg)}, t: t}

	// Allocations with holes between them. The first clients are evicted.
	for i := range uint64(80) {
		a := d.must(message.Done, sentBy(byte(1+i/10), 1+i%10, malloc(10+i))).Address
		d.must(message.Done, write(a, fmt.Append(nil, "block ", i)))
		d.blocks = append(d.blocks, a)
	}
	for i := 10; i < len(d.blocks); i += 7 {
		d.must(message.Done, free(d.blocks[i]))
	}
	d.must(message.NotAllocated, sentBy(8, 11, free(d.blocks[79]+5000)))
	for i := range 8 {
		m := sentBy(8, uint64(12+i), putOf(i, []byte("a value")))
		m.Flags |= message.Receipt
		d.must(message.Done, m)
	}
	d.must(message.Done, changeOf(dropItem(string(userKey(2))), expiring("soon", 100_000)))

	// Names that are live, ended and pending.
	d.must(message.Done, decideName(d.must(message.Retry, tagOf(d.blocks[0], 20)), message.Done))
	d.must(message.Done, decideName(d.must(message.Retry, tagOf(d.blocks[1], 21)), message.Done))
	d.must(message.Done, free(d.blocks[1]))
	d.must(message.Retry, tagOf(d.blocks[2], 22))

	// Transactions that are reserved, spanning, ended, prepared and decided.
	d.must(message.Done, msg(message.RESERVE, func(m *message.Message) { m.Txn, m.Size, m.Value = txnNumber(1), 100, 2 }))
	home := d.must(message.Done, sentBy(8, 30, msg(message.COMMIT, func(m *message.Message) {
		m.Txn, m.Size, m.Value = txnNumber(2), 5000, 4096
		m.Blocks = []message.Block{{Size: 904, Company: 2, Behind: 16}}
	})))
	d.must(message.Done, txnOp(message.ABORT, txnNumber(3)))
	d.must(message.Done, prepare(4, setItem("locked"), rangeItem("x", "y", 10), message.Item{Kind: message.SetBytes, Address: d.blocks[3], Data: []byte("new")}))
	decided := changeOf(setItem("decided"))
	decided.Txn, decided.Blocks = txnNumber(5), []message.Block{{Company: 2}}
	d.must(message.Done, decided)

	// Runs, leases and a mapping.
	d.must(message.Done, runOf(3, 7, 100, 5))
	d.must(message.Done, msg(message.SETTLE, func(m *message.Message) { m.Final, m.Value = 4, 9 }))
	leased := d.must(message.Done, malloc(2*message.PageSize)).Address
	for node := range message.NodeID(3) {
		d.must(message.Done, leaseOf(node, leased, 0))
	}
	mapped := mappingTest{driver: d.driver, at: d.must(message.Done, malloc(2*message.PageSize)).Address}
	d.must(message.Done, mapped.step(message.MapJoin, borrower))
	d.must(message.Done, mapped.loan(message.MapLend, 0, message.LentToWrite))

	d.must(message.Done, msg(message.TERM, func(m *message.Message) { m.Term, m.Final = 3, 1 }))
	d.blocks = append(d.blocks, home.Address, leased, mapped.at)
	return d
}

// probes returns steps that use all of the state: first those that only read, then those that change it.
func (d *rich) probes() (reads, changes []func() any) {
	ask := func(m *message.Message) { reads = append(reads, func() any { return d.Read(m) }) }
	for _, a := range d.blocks {
		ask(read(a, 10))
		ask(msg(message.DUMP, func(m *message.Message) { m.Address = a }))
	}
	for i := range 8 {
		ask(msg(message.GET, func(m *message.Message) { m.Data = userKey(i) }))
	}
	ask(msg(message.TABLE, func(m *message.Message) { m.Size = message.TableDetails }))
	ask(msg(message.LEASES, nil))
	ask(msg(message.MAPS, nil))
	reads = append(reads,
		func() any {
			return []any{d.Status(), d.Pending(), d.Runs(), d.Names(0, 10), d.EndedNames()}
		},
		func() any { return saved(d.t, d.Snapshot()) },
	)

	apply := func(m *message.Message) { changes = append(changes, func() any { return d.run(m) }) }
	for _, m := range d.sent {
		apply(m) // a retry
	}
	otherAttempt := sentBy(1, 1, malloc(1))
	otherAttempt.Attempt.ID = evicted.NewID(99, 7)
	apply(otherAttempt)
	for size := uint64(1); size < 10_000; size *= 2 {
		apply(malloc(size))
		apply(putOf(int(size), make([]byte, size)))
	}
	apply(changeOf(setItem("locked")))
	apply(changeOf(setItem("x1")))
	for _, a := range d.blocks {
		apply(write(a, []byte("again")))
		apply(free(a))
	}
	for n := range uint64(5) {
		apply(txnOp(message.COMMITPREPARED, txnNumber(1+n)))
	}
	lease := leaseOf(5, d.blocks[len(d.blocks)-2], 0)
	lease.Term = 3
	apply(lease)
	return reads, append(changes, func() any { return saved(d.t, d.Snapshot()) })
}

func (d *rich) regions() iter.Seq[bitflip.Region] {
	return bitflip.Regions(d.Company, ".cfg.Thresholds") // those belong to the caller
}

// countInstances counts the instances of each field that holds numbers or bytes.
func (d *rich) countInstances() map[string]int {
	count := map[string]int{}
	for r := range d.regions() {
		isLock := strings.Contains(r.Path, ".mu.") // a flip can block its users for ever
		if r.Kind == bitflip.Data && !isLock {
			count[r.Path]++
		}
	}
	return count
}

// instance returns instance n of a field.
func (d *rich) instance(path string, n int) bitflip.Region {
	for r := range d.regions() {
		if r.Kind == bitflip.Data && r.Path == path {
			if n == 0 {
				return r
			}
			n--
		}
	}
	panic("no such instance of " + path)
}

// checkFlips flips a bit in each field of the state, each time in a new company. choose selects one of the field's n instances.
// Every probe must then have the result that an intact company gives, or find the damage. If one finds it, so must the scrub.
func checkFlips(t *testing.T, random *rand.Rand, choose func(n int) int) {
	intact := newRich(t)
	instances := intact.countInstances()
	intact.scrub()
	var want []any
	for _, probe := range slices.Concat(intact.probes()) {
		want = append(want, probe())
	}

	for _, path := range slices.Sorted(maps.Keys(instances)) {
		d := newRich(t)
		reads, changes := d.probes()
		region := d.instance(path, choose(instances[path]))
		bit := random.IntN(8 * region.Size)
		region.Flip(bit)

		scrubbed := damageIn(d.scrub)
		for i, probe := range slices.Concat(reads, changes) {
			var got any
			damage := damageIn(func() {
				d.CheckFields() // as an owner does
				got = probe()
			})
			if damage == nil && !reflect.DeepEqual(got, want[i]) {
				t.Errorf("bit %d of %s: probe %d gives %.200s, want %.200s", bit, path, i, fmt.Sprint(got), fmt.Sprint(want[i]))
				break
			}
			if damage != nil && scrubbed == nil {
				t.Errorf("bit %d of %s: probe %d has %v, but the scrub has not", bit, path, i, damage)
				break
			}
			if damage != nil && i >= len(reads) { // INTEGRITY1
				break
			}
		}
	}
}

// The first instance of a field is in use, whereas most later ones are the empty places of a tree's node.
func TestNoFlippedBitGivesAWrongAnswer(t *testing.T) {
	slow.Thorough(t)
	slow.Sequential(t)
	checkFlips(t, rand.New(rand.NewPCG(1, 2)), func(int) int { return 0 })
}
