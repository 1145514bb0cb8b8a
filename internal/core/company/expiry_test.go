package company

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// noon is a time on the leader's clock, in Unix milliseconds.
const noon = 1_800_000_000_000

func expiring(key string, ttl uint64) message.Item {
	x := setItem(key)
	x.TTL = ttl
	return x
}

func extension(key string, ttl uint64) message.Item {
	return message.Item{Kind: message.ExtendKey, Key: []byte(key), TTL: ttl}
}

func versionCheck(key string, version uint64) message.Item {
	return message.Item{Kind: message.CheckKey, Key: []byte(key), Value: version}
}

func getOf(key string) *message.Message {
	return msg(message.GET, func(m *message.Message) { m.Data = []byte(key) })
}

// applyAt applies an entry with a time stamp.
func (d *driver) applyAt(now uint64, messages ...*message.Message) Applied {
	d.next++
	return d.Apply(d.next, &message.Batch{Format: 6, Now: now, Elapsed: 1, Messages: messages})
}

// mustAt applies a request at a time, and ends the test unless its result has the code want.
func (d *driver) mustAt(t *testing.T, now uint64, m *message.Message, want message.Code) Result {
	t.Helper()
	r := d.applyAt(now, m).Results[0]
	if r.Code != want {
		t.Fatalf("%s: got %s (%s), want %s", m.Op, r.Code, r.Text, want)
	}
	return r
}

// deadlines lists all keys with their deadlines, relative to noon.
func (d *driver) deadlines() (all []string) {
	for _, r := range d.Keys("", "\xff", 1<<20) {
		all = append(all, fmt.Sprintf("%s %d", r.Key, max(r.Deadline, noon)-noon))
	}
	return all
}

// EXPIRY1: a REAP can be logged long after it was proposed, for example by a leader that has since been deposed.
func TestLateReapSparesRenewedKeys(t *testing.T) {
	d := &driver{Company: newTest(1)}
	for _, key := range []string{"cleared", "due", "extended", "recreated", "removed", "rewritten"} {
		d.mustAt(t, noon, changeOf(expiring(key, 100)), message.Done)
	}
	late := d.Reaps(noon+100, 1)
	// The next leader's clock is slower. "recreated" gets its old deadline again, so only its version differs.
	d.mustAt(t, noon+50, changeOf(setItem("cleared"), extension("extended", 500), dropItem("recreated"), expiring("recreated", 50),
		dropItem("removed"), expiring("rewritten", 500)), message.Done)
	a := d.applyAt(0, late...)
	if got, want := d.deadlines(), []string{"cleared 0", "extended 550", "recreated 100", "rewritten 550"}; !slices.Equal(got, want) {
		t.Errorf("the keys are %q, want %q", got, want)
	}
	if len(a.Keys) != 1 || a.Keys[0].Key != "due" || a.Keys[0].Cause != message.CauseExpired || a.Results[0].Value != 1 {
		t.Errorf("the changes are %+v", a.Keys)
	}
}

// EXPIRY2, for each kind of read and for conditions.
func TestOverdueKeyIsNeverSeen(t *testing.T) {
	d := &driver{Company: newTest(1)}
	version := d.mustAt(t, noon, changeOf(setItem("a"), setItem("c"), expiring("b", 100)), message.Done).Length
	read := func(op message.Op, x message.Item) *message.Message {
		return msg(op, func(m *message.Message) { m.Data = items(x) })
	}
	for _, m := range []*message.Message{getOf("b"), read(message.SCAN, rangeItem("a", "z", 2)), read(message.LOOK, versionCheck("b", version)),
		read(message.REFRESH, versionCheck("b", version))} {
		if a := d.ReadAt(m, noon+99); a == nil || a.Status != message.Done {
			t.Errorf("%s before the deadline: %v", m.Op, a)
		}
		if a := d.ReadAt(m, noon+100); a != nil {
			t.Errorf("%s at the deadline does not wait: %v", m.Op, a)
		}
	}
	for _, m := range []*message.Message{getOf("a"), read(message.SCAN, rangeItem("a", "z", 1)), read(message.SCAN, rangeItem("c", "z", 9))} {
		if d.ReadAt(m, noon+100) == nil {
			t.Errorf("%s waits for a key that it does not read", m.Op)
		}
	}
	for _, x := range []message.Item{versionCheck("b", version), versionCheck("b", message.ExistingVersion), extension("b", 100)} {
		for _, m := range []*message.Message{changeOf(x), prepare(1, x)} {
			other := &driver{Company: d.Company, next: d.next}
			other.reload(t)
			other.mustAt(t, noon+100, m, message.Conflict)
			if a := other.ReadAt(getOf("b"), noon); a.Length != 0 {
				t.Errorf("%s of %+v saw the key gone, but it is back under a slower clock", m.Op, x)
			}
		}
	}
	d.mustAt(t, noon+100, changeOf(versionCheck("b", 0), expiring("b", 5)), message.Done)
	d.mustAt(t, 0, changeOf(expiring("b", 5)), message.Retry) // the entry has no time stamp
}

// EXPIRY3. A prepared TTL counts from the PREPARE, also on a replica that has loaded a snapshot since.
func TestPreparedTransactionsAndDeadlines(t *testing.T) {
	d := &driver{Company: newTest(1)}
	version := d.mustAt(t, noon, changeOf(expiring("listed", 100), expiring("checked", 100)), message.Done).Length
	late := d.Reaps(noon+100, 1)
	d.mustAt(t, noon+10, prepare(1, versionCheck("checked", version), expiring("new", 1000)), message.Done)
	d.mustAt(t, noon+10, prepare(2, rangeItem("l", "m", 0)), message.Done)
	d.reload(t)
	d.applyAt(0, late...)
	if got := d.deadlines(); !slices.Equal(got, []string{"checked 100"}) || len(d.Reaps(noon+200, 1)) != 0 {
		t.Errorf("the keys are %q, or the locked key is proposed for removal", got)
	}
	if r := d.mustAt(t, noon+200, changeOf(versionCheck("checked", version)), message.Conflict); r.Txn != txnNumber(1) {
		t.Errorf("the conflict does not name the prepared transaction: %+v", r)
	}
	d.mustAt(t, 0, txnOp(message.COMMITPREPARED, txnNumber(1)), message.Done)
	d.applyAt(0, d.Reaps(noon+200, 1)...)
	if got := d.deadlines(); !slices.Equal(got, []string{"new 1010"}) {
		t.Errorf("after the commit, the keys are %q", got)
	}
}

// Nothing expires in a held company. If the client of a snapshot dies, the refused removals advance the clock that ends its hold.
func TestExpiryWaitsForFreeze(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.mustAt(t, noon, changeOf(expiring("a", 1)), message.Done)
	d.mustAt(t, 0, snap(message.SnapHold, 7, 3), message.Done)
	for _, want := range []message.Code{message.Busy, message.Busy, message.Done} {
		d.mustAt(t, 0, d.Reaps(noon+1, 1)[0], want)
	}
	if d.NextDeadline() != 0 {
		t.Errorf("the keys are %q", d.deadlines())
	}
}

func TestReapsAreBatched(t *testing.T) {
	d := &driver{Company: newTest(1)}
	var all []message.Item
	for i := range 3*message.ReapBatch + 1 {
		all = append(all, expiring(fmt.Sprint("k", i), 1))
	}
	d.mustAt(t, noon, changeOf(all...), message.Done)
	d.mustAt(t, noon+1, changeOf(rangeItem("k", "l", 1)), message.Busy) // after it has removed one batch
	var removed []uint64
	for _, r := range d.applyAt(0, d.Reaps(noon+1, 4)...).Results {
		removed = append(removed, r.Value)
	}
	if !slices.Equal(removed, []uint64{message.ReapBatch, message.ReapBatch, 1}) || d.Status().Used != 0 {
		t.Errorf("removed %v keys, and %d bytes are still in use", removed, d.Status().Used)
	}
	d.mustAt(t, 0, msg(message.REAP, func(m *message.Message) { m.Data = items(dropItem("k")) }), message.InvalidArgument)
}

// A full company sets, renews and expires deadlines.
func TestDeadlinesInFullCompany(t *testing.T) {
	slow.Sequential(t)
	d := &driver{Company: newTest(1)}
	d.mustAt(t, noon, changeOf(setItem("a")), message.Done)
	d.fillUp()
	d.mustAt(t, noon, changeOf(expiring("b", 10)), message.OutOfMemory)
	d.mustAt(t, noon, changeOf(expiring("a", 10)), message.Done)
	d.mustAt(t, noon, changeOf(extension("a", 20)), message.Done)
	d.applyAt(0, d.Reaps(noon+20, 1)...)
	d.mustAt(t, noon+20, changeOf(expiring("b", 10)), message.Done)
}

// A key moves with its version and deadline, and does not leave if it was renewed after the mover read it.
func TestMovedKeysKeepDeadlines(t *testing.T) {
	from, to := &driver{Company: newTest(1), next: 900}, &driver{Company: newTest(2)}
	version := from.mustAt(t, noon, changeOf(expiring("a", 100)), message.Done).Length
	from.mustAt(t, noon, changeOf(extension("a", 200)), message.Done)
	leave, arrive := dropItem("a"), setItem("a")
	leave.Version, leave.Deadline, arrive.Version, arrive.Deadline = version, noon+100, version, noon+200
	from.mustAt(t, noon, changeOf(leave), message.Conflict)
	leave.Deadline = noon + 200
	for _, a := range []Applied{from.applyAt(noon, changeOf(leave)), to.applyAt(noon, changeOf(arrive))} {
		if len(a.Keys) != 1 || a.Keys[0].Cause != message.CauseMoved || a.Keys[0].Version+a.Keys[0].Before != version {
			t.Errorf("the changes are %+v", a.Keys)
		}
	}
	if to.NextDeadline() != noon+200 || to.mustAt(t, noon, changeOf(setItem("a")), message.Done).Length <= version {
		t.Error("the deadline was lost, or the version went back")
	}
}

// expiryModel is a map of keys that predicts a company. Its clock may jump in both directions.
type expiryModel struct {
	*driver
	now      uint64
	keys     map[string]modelKey
	proposed []*message.Message // REAP requests that are not in the log yet
	prepared []message.Item     // of the one prepared transaction, with deadlines in place of TTLs
	txn      uint64
}

type modelKey struct{ version, deadline uint64 }

func (x *expiryModel) lockedByTxn(key []byte) bool {
	return slices.ContainsFunc(x.prepared, func(y message.Item) bool { return string(y.Key) == string(key) })
}

func (x *expiryModel) overdue(key string) bool {
	return x.keys[key].deadline != 0 && x.keys[key].deadline <= x.now
}

// draw returns a random change, and the same with its deadline resolved.
func (x *expiryModel) draw(t *rapid.T) (sent, resolved message.Item) {
	key, ttl := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key"), rapid.Uint64Range(1, 20).Draw(t, "ttl")
	sent = rapid.SampledFrom([]message.Item{expiring(key, ttl), extension(key, ttl), setItem(key), dropItem(key)}).Draw(t, "item")
	if resolved = sent; sent.TTL != 0 {
		resolved.Deadline = x.now + ttl
	}
	return sent, resolved
}

// submit applies a request with one item, checks its result, and reports whether it succeeded.
func (x *expiryModel) submit(t *rapid.T, m *message.Message, item message.Item) bool {
	key := string(item.Key)
	if x.overdue(key) && !x.lockedByTxn(item.Key) {
		delete(x.keys, key)
	}
	want := message.Done
	if x.lockedByTxn(item.Key) || item.Kind == message.ExtendKey && x.keys[key].version == 0 {
		want = message.Conflict
	}
	if r := x.applyAt(x.now, m).Results[0]; r.Code != want {
		t.Fatalf("got %+v, want %s", r, want)
	}
	return want == message.Done
}

func (x *expiryModel) perform(item message.Item) {
	switch key := string(item.Key); item.Kind {
	case message.SetKey:
		x.keys[key] = modelKey{x.tables.newest, item.Deadline}
	case message.ExtendKey:
		x.keys[key] = modelKey{x.keys[key].version, item.Deadline}
	default:
		delete(x.keys, key)
	}
}

func (x *expiryModel) logReap(t *rapid.T) {
	if len(x.proposed) == 0 {
		t.Skip()
	}
	m := rapid.SampledFrom(x.proposed).Draw(t, "reap") // in any order, and any number of times
	x.applyAt(0, m)
	all, _ := message.ParseItems(m.Data)
	for _, item := range all {
		if x.keys[string(item.Key)] == (modelKey{item.Version, item.Deadline}) && !x.lockedByTxn(item.Key) {
			delete(x.keys, string(item.Key))
		}
	}
}

func (x *expiryModel) check(t *rapid.T) {
	got := map[string]modelKey{}
	for _, r := range x.Keys("", "z", 9) {
		got[string(r.Key)] = modelKey{r.Version, r.Deadline}
	}
	if err := x.tables.keys.Check(); err != nil || !maps.Equal(got, x.keys) {
		t.Fatalf("got %v, want %v: %v", got, x.keys, err)
	}
	for key, k := range x.keys {
		a := x.ReadAt(getOf(key), x.now)
		if (a == nil) != x.overdue(key) || a != nil && k.deadline != 0 && a.Token != k.deadline-x.now+1 {
			t.Fatalf("GET of %s (%v) at %d: %v", key, k, x.now, a)
		}
	}
}

func TestExpiryModel(t *testing.T) {
	slow.Sequential(t)
	rapid.Check(t, func(t *rapid.T) {
		x := &expiryModel{driver: &driver{Company: newTest(1)}, now: noon, keys: map[string]modelKey{}}
		t.Repeat(map[string]func(*rapid.T){
			"":        x.check,
			"clock":   func(t *rapid.T) { x.now += rapid.Uint64Range(0, 30).Draw(t, "step") - 10 },
			"propose": func(*rapid.T) { x.proposed = append(x.proposed, x.Reaps(x.now, 1)...) },
			"reap":    x.logReap,
			"reload":  func(t *rapid.T) { x.reload(t) },
			"change": func(t *rapid.T) {
				if sent, resolved := x.draw(t); x.submit(t, changeOf(sent), sent) {
					x.perform(resolved)
				}
			},
			"prepare or commit": func(t *rapid.T) {
				if x.prepared != nil {
					x.applyAt(0, txnOp(message.COMMITPREPARED, txnNumber(x.txn)))
					x.perform(x.prepared[0])
					x.prepared = nil
					return
				}
				x.txn++
				if sent, resolved := x.draw(t); x.submit(t, prepare(x.txn, sent), sent) {
					x.prepared = []message.Item{resolved}
				}
			},
			"restore": func(*rapid.T) {
				x.Renew(x.next)
				for key, k := range x.keys {
					k.version, _ = x.Version([]byte(key))
					x.keys[key] = k
				}
			},
		})
	})
}

// Finding overdue keys walks each range. A request that exceeds the work budget must be refused before that.
func TestBudgetPrecedesTheSearchForOverdueKeys(t *testing.T) {
	d := &driver{Company: newTest(1)}
	keys := []message.Item{expiring("a", 100)}
	for i := range 2000 {
		keys = append(keys, setItem(fmt.Sprint("k", i)))
	}
	d.mustAt(t, noon, changeOf(keys...), message.Done)
	checks := slices.Repeat([]message.Item{rangeItem("a", "z", 2001)}, 4000)
	d.mustAt(t, noon+100, changeOf(checks...), message.InvalidArgument)
	if d.NextDeadline() == 0 {
		t.Error("the refused request has searched its ranges")
	}
}
