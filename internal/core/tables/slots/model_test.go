package slots_test

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

var seeds = flag.Uint64("seeds", 6, "the number of seeds of the model tests")

// modelKey is what a single, unsharded store would have for a key.
type modelKey struct {
	value    string // empty if the key is absent
	deadline uint64
	version  uint64 // of the value; 0 until somebody has seen it
	floor    uint64 // the greatest version that was reported for the key, or for its absence
}

// model compares what clients see with a map, which it changes at the commit point of each transaction.
type model struct {
	*world
	keys  [][]byte
	state map[string]*modelKey
	// counts has how often the things happened that the test is about.
	counts map[string]int
}

func newModel(t *testing.T, seed uint64, counts map[string]int) *model {
	m := &model{world: newWorld(t, seed, seed%2 == 1), state: map[string]*modelKey{}, counts: counts}
	for i := range 36 {
		key := storedKey(byte(1+i%3), fmt.Sprint("key", i/3))
		m.keys, m.state[string(key)] = append(m.keys, key), new(modelKey)
	}
	m.applied = m.observe
	// One company is in a later generation, so that its versions are far ahead of the others'.
	m.recover(2, m.save(2))
	return m
}

// observe checks the changes that an entry tells watchers.
func (m *model) observe(_ message.CompanyID, _ *message.Message, applied *company.Applied) {
	for _, change := range applied.Keys {
		k := m.state[change.Key]
		switch {
		case k == nil:
		case change.Cause == message.CauseExpired:
			if k.deadline == 0 || k.deadline > m.now {
				m.t.Fatalf("%q expired at %d, but its deadline is %d", change.Key, m.now, k.deadline)
			}
			*k = modelKey{floor: max(k.floor, change.Before)}
			m.counts["expired"]++
		case change.Cause == message.CauseMoved && change.Version != 0:
			m.see([]byte(change.Key), string(change.Value), change.Version, change.Deadline)
			m.counts["moved"]++
		}
	}
}

// see checks a key that exists (SLOTS3).
func (m *model) see(key []byte, value string, version, deadline uint64) {
	m.t.Helper()
	k := m.state[string(key)]
	if value != k.value || deadline != k.deadline || k.version != 0 && version != k.version || k.version == 0 && version <= k.floor {
		m.t.Fatalf("%q has the value %q, version %d and deadline %d; want %+v", key, value, version, deadline, *k)
	}
	k.version, k.floor = version, max(k.floor, version)
}

func (m *model) checkReply(key []byte, a *message.Message) {
	m.t.Helper()
	if a.Length != 0 {
		m.see(key, string(a.Data), a.Length, a.Token)
		return
	}
	k := m.state[string(key)]
	if k.value != "" {
		m.t.Fatalf("%q is absent, want %+v", key, *k)
	}
	k.floor = max(k.floor, a.Value, a.Index)
}

// client is a user of the table with its own, often stale, copy of the directory.
type client struct {
	*model
	actor *actor
	view  message.Table
}

// part is an item of a transaction with its company.
type part struct {
	company message.CompanyID
	message.Item
}

func (c *client) first(key []byte) message.CompanyID { return c.view.SlotOwner(c.layout().Slot(key)) }

// read follows redirects while others go on.
func (c *client) read(key []byte) (check part, err error) {
	for at := c.first(key); ; {
		if err := c.actor.pause(); err != nil {
			return check, err
		}
		a := c.getAt(at, key)
		if !slots.IsRedirect(a) {
			c.must(a.Err())
			c.checkReply(key, a)
			return part{c.first(key), message.Item{Kind: message.CheckKey, Key: key, Value: a.Length}}, nil
		}
		at = message.CompanyID(a.Value)
		c.counts["redirected reads"]++
	}
}

// scan reads the whole table in the companies that the client knows.
func (c *client) scan() (checks []part, seen []string, err error) {
	for at := message.CompanyID(1); int(at) < c.view.Reach(); at++ {
		x := message.Item{Kind: message.CheckKeys, Key: storedKey(1, ""), Last: storedKey(4, ""), Size: 100, Data: make([]byte, sha256.Size)}
		if c.view.Span != 0 {
			x.Route = uint8(c.view.Reach())
		}
		a, err := c.actor.Send(at, request(message.SCAN, x))
		if err != nil {
			return nil, nil, err
		}
		if a.Status == message.Elsewhere {
			c.counts["refused scans"]++
			c.view = c.table
			return nil, nil, a.Err()
		}
		rows, err := message.ParseRows(a.Data)
		c.must(errors.Join(a.Err(), err))
		sum := sha256.New()
		for _, r := range rows {
			sum.Write(message.AppendRow(nil, r.Key, r.Version))
			seen = append(seen, string(r.Key))
		}
		x.Data = sum.Sum(nil)
		checks = append(checks, part{at, x})
	}
	return checks, seen, nil
}

// transact runs one random transaction.
func (c *client) transact() {
	var parts []part
	var listed []string
	scans := c.rand.IntN(8) == 0
	if scans {
		var err error
		if parts, listed, err = c.scan(); err != nil {
			return
		}
	}
	for _, i := range c.rand.Perm(len(c.keys))[:1+c.rand.IntN(3)] {
		key := c.keys[i]
		if c.rand.IntN(2) == 0 {
			check, err := c.read(key)
			if err != nil {
				return
			}
			parts = append(parts, check)
		}
		x := message.Item{Kind: message.SetKey, Key: key, Value: 1, Data: fmt.Append(nil, c.rand.Uint32())}
		switch c.rand.IntN(6) {
		case 0:
			x = message.Item{Kind: message.DropKey, Key: key}
		case 1:
			x.Deadline = c.now + 1 + c.rand.Uint64N(300)
		case 2:
			continue
		}
		parts = append(parts, part{c.first(key), x})
	}
	for len(parts) > 0 {
		again := c.commit(parts, func() {
			c.committed(parts)
			c.counts["commits"]++
		}, func() {
			if slices.Sort(listed); scans && !slices.Equal(listed, c.present()) {
				c.t.Fatalf("SLOTS4: a transaction commits that has listed %q, but the table has %q", listed, c.present())
			}
		})
		if !again {
			return
		}
	}
}

func (m *model) present() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.state)), func(key string) bool { return m.state[key].value == "" })
}

// committed applies a transaction to the model, after checking that what it has read is still so.
func (c *client) committed(parts []part) {
	for _, p := range parts {
		switch k := c.state[string(p.Key)]; p.Kind {
		case message.CheckKey:
			if p.Value != k.version || p.Value == 0 && k.value != "" {
				c.t.Fatalf("a transaction commits that has read version %d of %q, which is %+v", p.Value, p.Key, *k)
			}
		case message.SetKey, message.DropKey:
			*k = modelKey{value: string(p.Data), deadline: p.Deadline, floor: k.floor}
		}
	}
}

// commit runs a two-phase commit. After a redirect it reassigns parts, and reports that it must be called again.
func (c *client) commit(parts []part, apply, validate func()) (again bool) {
	indexes := map[message.CompanyID][]int{}
	for i, p := range parts {
		indexes[p.company] = append(indexes[p.company], i)
	}
	order := slices.Sorted(maps.Keys(indexes))
	home, others, txn := order[0], order[1:], c.newTxn()
	for _, at := range append(slices.Clone(others), home) {
		m := message.New(message.PREPARE)
		if m.Txn, m.Value = txn, uint64(home); at == home {
			m = message.New(message.CHANGE)
			for _, other := range others {
				m.Txn, m.Index, m.Blocks = txn, c.gen[home]<<message.IndexBits+1, append(m.Blocks, message.Block{Company: other})
			}
		}
		for _, i := range indexes[at] {
			x := parts[i].Item
			if x.Kind != message.CheckKeys {
				x.Route = c.route(at, x.Key)
			}
			m.Data = message.AppendItem(m.Data, &x)
		}
		a, err := c.actor.Send(at, m)
		if err != nil {
			return false
		}
		if again = slots.IsRedirect(a); again {
			c.counts["redirected commits"]++
			for i, owner := range slots.Targets(a, len(indexes[at])) {
				if owner != 0 {
					parts[indexes[at][i]].company = owner
				}
			}
		} else if a.Status != message.Conflict && a.Status != message.Aborted {
			c.must(a.Err())
		}
		if a.Status != message.Done {
			break
		}
		if at == home {
			validate()
			apply()
		}
	}
	for _, other := range others {
		c.actor.Resolve(txn, home, other)
	}
	return again
}

func (m *model) runClient(a *actor) {
	c := &client{model: m, actor: a, view: m.table}
	for a.pause() == nil {
		if m.rand.IntN(40) == 0 {
			c.view = m.table
		}
		c.transact()
	}
}

// runMover begins a move if there is none, and carries it out. A second mover that ends later finds that it is stale.
func (m *model) runMover(a *actor) {
	for a.pause() == nil {
		if m.table.Move == nil {
			m.beginAny()
		}
		mv := a.mover(1 + m.rand.Uint64N(4))
		err := mv.Move()
		switch {
		case err == nil && m.table.Move.Equal(mv.Table.Move):
			m.counts[fmt.Sprint("finished, cancelled: ", m.table.Move.Cancelled)]++
			m.end()
		case message.CodeOf(err) == message.Stale:
			m.counts["stale movers"]++
		case !errors.Is(err, errDead):
			m.must(err)
		}
	}
}

func (m *model) runRepairs(a *actor) {
	for a.pause() == nil {
		if err := a.mover(0).Repair(); !errors.Is(err, errDead) {
			m.must(err)
		}
		for range 50 {
			_ = a.pause() // the loop ends above
		}
	}
}

// run interleaves clients and movers, kills them at random, and lets time pass.
func (m *model) run(steps int) {
	roles := []func(*actor){m.runClient, m.runClient, m.runClient, m.runMover, m.runMover, m.runRepairs}
	next, kill := make([]func() bool, len(roles)), make([]func(), len(roles))
	for i, role := range roles {
		next[i], kill[i] = m.spawn(role)
	}
	defer func() {
		for _, stop := range kill {
			stop()
		}
	}()
	for range steps {
		i, c := m.rand.IntN(len(roles)), message.CompanyID(1+m.rand.IntN(companies-1))
		switch n := m.rand.IntN(1000); {
		case n < 6:
			kill[i]()
			next[i], kill[i] = m.spawn(roles[i])
		case n < 30:
			m.resolveAll(c)
		case n < 50:
			m.now += 10
			reaps := m.all[c].Reaps(m.now, 1)
			for _, reap := range reaps {
				m.do(c, reap)
			}
		case n < 52 && m.table.Move != nil && !m.table.Move.Cancelled:
			m.cancel()
		case n < 56:
			m.load(c, m.save(c))
		case n < 58:
			m.verify(m.keys)
		default:
			for range 1 + m.rand.IntN(6) {
				next[i]()
			}
		}
	}
}

// Clients with stale maps use a table while movers die, overlap and are cancelled. They must see a single store.
func TestModel(t *testing.T) {
	slow.Sequential(t)
	counts := map[string]int{}
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newModel(t, seed, counts)
			m.run(1500)
			m.finish()
			m.verify(m.keys)
			m.checkMap()
			for _, key := range m.keys {
				_, a := m.find(1, key)
				m.checkReply(key, a)
			}
		})
	}
	t.Log(counts)
	for _, event := range []string{"commits", "expired", "moved", "redirected reads", "redirected commits", "refused scans", "stale movers",
		"finished, cancelled: false", "finished, cancelled: true"} {
		if counts[event] == 0 {
			t.Errorf("the test never covered the case %q", event)
		}
	}
}

// A recovery rolls one company back to an arbitrary step of earlier moves. A repair must leave one owner for each key, keep every
// key that another company has, and let the moves go on.
func TestRepairAfterRecovery(t *testing.T) {
	slow.Sequential(t)
	for seed := range 2 * *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newModel(t, seed, map[string]int{})
			m.run(m.rand.IntN(200))
			c := message.CompanyID(1 + m.rand.IntN(companies-1))
			saved := m.save(c)
			m.run(m.rand.IntN(300))
			for other := range heapCompanies {
				m.resolveAll(other)
			}
			kept := map[string]*message.Message{}
			for _, key := range m.keys {
				if owner, a := m.find(1, key); owner != c && a.Token == 0 {
					kept[string(key)] = a
				}
			}
			m.applied = nil
			m.recover(c, saved)
			m.resolveAll(c)
			if seed%3 == 0 { // a mover may come before the repair
				m.finish()
			}
			m.must(m.alone().mover(0).Repair())
			m.verify(m.keys)
			for key, before := range kept {
				if _, a := m.find(c, []byte(key)); a.Length != before.Length || string(a.Data) != string(before.Data) {
					t.Fatalf("%q had the value %q, but has %q after the recovery of another company", key, before.Data, a.Data)
				}
			}
			m.finish()
			m.beginAny()
			m.finish()
			m.verify(m.keys)
			m.checkMap()
		})
	}
}
