package workload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file has the model's steps for the keys of a table. The model keeps a copy of a few keys that nobody else uses, in m.keys.
// A step draws a random request, predicts its answer from the copy (want), and sends it with m.ask, which reports a finding if
// the answer differs. If the request should have changed a key, m.apply makes the same change in the copy.
//
// The cluster chooses versions, so the model cannot predict them. It learns a key's version from the first answer that shows it,
// and requires that it then stays the same until the next change, and grows with that change.
//
// The table's key has two columns, a text and an integer. m.id is the prefix of this model's keys, and m.tx is the transaction
// through which its requests currently go, or nil.

// ttlUnit is the unit of the model's TTLs. It is so long that rounding to it hides the elapsed time and any clock error.
const ttlUnit = 3 * longTTL

// modelKey is the model's copy of a key.
type modelKey struct {
	exists bool
	value  int64
	ttl    time.Duration
	// version is the current version. It is 0 from a change until an answer shows it. outdated is the last version that was
	// known before that change, or 0.
	version, outdated uint64
}

// check predicts the result of a change under the condition when, which is a version or one of package client's special values.
func (k modelKey) check(when uint64) message.Code {
	if when == client.AnyVersion {
		return message.Done
	}
	mustExist := when != client.NoVersion
	// NoVersion is 0, which is also the version of a key that does not exist.
	versionMatches := when == k.version || when == client.ExistingVersion
	if k.exists == mustExist && versionMatches {
		return message.Done
	}
	return message.Conflict
}

// after returns the key as a change leaves it.
func (k modelKey) after(x client.TxChange) modelKey {
	next := modelKey{exists: x.Kind != client.TxRemove, ttl: x.TTL, outdated: cmp.Or(k.version, k.outdated)}
	switch x.Kind {
	case client.TxExpire, client.TxPersist: // these change only the TTL, and keep the version
		k.ttl = x.TTL
		return k
	case client.TxPut:
		next.value = int64(parseNumber(x.Data).values[0])
	case client.TxIncrement:
		next.value = k.value + int64(x.Delta)
	}

	incrementsExisting := x.Kind == client.TxIncrement && k.exists
	if x.TTL == client.KeepTTL || incrementsExisting {
		next.ttl = k.ttl
	}
	return next
}

// keyNames returns the model's keys in the table's order, which differs from the order of their text.
func (m *model) keyNames() []string {
	return []string{m.id + ".a,-3", m.id + ".a,9", m.id + ".a,10", m.id + ".ab,0", m.id + ".b,-1", m.id + ".b,255"}
}

func (m *model) anyKey() string    { return oneOf(m.rng, m.keyNames()...) }
func (m *model) anyPrefix() string { return m.id + oneOf(m.rng, ".", ".a", ".a,", ".b") }

// existing filters keys in place, and returns those that exist and have the prefix.
func (m *model) existing(prefix string, keys []string) []string {
	return slices.DeleteFunc(keys, func(key string) bool {
		return !m.keys[key].exists || !strings.HasPrefix(key, prefix)
	})
}

// anyCondition returns a random condition for a change of a key, which may or may not hold. AnyVersion is listed twice, which
// makes it twice as likely.
func (m *model) anyCondition(key string) uint64 {
	k := m.keys[key]
	return oneOf(m.rng, client.AnyVersion, client.AnyVersion, client.NoVersion, client.ExistingVersion, k.version, k.outdated)
}

// keyChange returns a random change of a key.
func (m *model) keyChange(key string) client.TxChange {
	ttl := oneOf(m.rng, ttlUnit, 2*ttlUnit)
	put := client.TxChange{Kind: client.TxPut, Data: decimal(m.value()), TTL: oneOf(m.rng, 0, ttl, client.KeepTTL)}
	add := client.TxChange{Kind: client.TxIncrement, Delta: m.rng.Uint64N(9) - 4, TTL: oneOf(m.rng, 0, ttl)} // from -4 to 4
	remove := client.TxChange{Kind: client.TxRemove}
	expire := client.TxChange{Kind: client.TxExpire, TTL: ttl}
	persist := client.TxChange{Kind: client.TxPersist}

	x := oneOf(m.rng, put, put, put, add, add, remove, expire, persist)
	x.Table = m.table
	x.Key = key
	return x
}

// misses reports whether a change needs an existing key, and the model's copy has none. The change must then fail with
// Missing.
func (m *model) misses(x client.TxChange) bool {
	createsKey := x.Kind == client.TxIncrement || (x.Kind == client.TxPut && x.TTL != client.KeepTTL)
	return !m.keys[x.Key].exists && !createsKey
}

// learn checks and records the version that an answer has shown. 0 means that it has shown none.
func (m *model) learn(key string, version uint64) {
	if version == 0 {
		return
	}
	k := m.keys[key]
	isNew := k.version == 0 && version > k.outdated // it is the first version shown since the last change
	m.expect(version == k.version || isNew, "%s has version %d, but should be %+v", key, version, k)
	k.version = version
	m.keys[key] = k
}

// changeKey makes a random change of a key, and then reads the key.
func (m *model) changeKey() {
	x := m.keyChange(m.anyKey())
	when := m.anyCondition(x.Key)
	if x.Kind == client.TxIncrement || m.misses(x) { // an increment takes no condition, and a miss must fail with Missing
		when = client.AnyVersion
	}
	if m.tx == nil || !m.misses(x) { // in a transaction, a missing key might be reported only at the commit
		m.sendChange(x, when)
	}
	m.get(x.Key)
}

// get reads a key, and compares it with the copy.
func (m *model) get(key string) {
	want := reply{text: m.describe(key)}
	if !m.keys[key].exists {
		want.code = message.Missing
	}
	// The empty httpRequest means that the request goes only through Go clients.
	a := m.ask(history.Read, "get", key, want, httpRequest{}, func(ctx context.Context, h *client.Heap) (reply, error) {
		row, err := h.TableGet(ctx, m.table, key)
		return describeRows(row), err
	})
	m.learn(key, a.version)
}

// sendChange sends a change of a key under a condition, and applies it to the copy if it should succeed.
func (m *model) sendChange(x client.TxChange, when uint64) {
	want := reply{code: m.keys[x.Key].check(when)}
	if m.misses(x) {
		want.code = message.Missing
	}

	q := m.keyRequest("change a key", &cell{name: x.Key}, history.Op{}, x, when)
	// The sender requires some requests to succeed even on a full heap. It recognizes them with request.needsNoSpace, which includes
	// a PUT with the header "If-Match". But these keys may grow, so write the header's name in lower case. That hides it from
	// needsNoSpace, and makes no difference to HTTP.
	q.viaHTTP.header[0] = strings.ToLower(q.viaHTTP.header[0])
	a := m.ask(history.Write, q.name, []any{changeJSON(x), when}, want, q.viaHTTP, q.viaGo)
	if want.code == message.Done {
		m.apply(x)
		m.learn(x.Key, a.version)
	}
}

// putBatch sends a batch in which some elements fail, and several have the same key. The reply's text lists the code of each.
func (m *model) putBatch() {
	var puts []tables.Put
	var want reply
	for range 5 {
		x := client.TxChange{
			Kind: client.TxPut,
			Key:  m.anyKey(),
			Data: decimal(m.value()),
			TTL:  oneOf(m.rng, 0, ttlUnit),
		}
		when := m.anyCondition(x.Key)
		puts = append(puts, tables.Put{Key: x.Key, Value: x.Data, When: &when, TTL: x.TTL})
		code := m.keys[x.Key].check(when)
		want.text += code.String() + " "
		if code == message.Done {
			m.apply(x)
		}
	}

	viaGo := func(ctx context.Context, h *client.Heap) (a reply, _ error) {
		_, err := h.TablePutBatch(ctx, m.table, puts)
		for i := range puts {
			code := message.CodeOf(client.ErrorAt(err, i))
			a.text += code.String() + " "
			conditionFailed := code == message.Conflict && ctx.Err() == nil // otherwise Conflict may mean a timeout
			if code != message.Done && !conditionFailed {
				return a, client.ErrorAt(err, i)
			}
		}
		return a, nil
	}
	m.ask(history.Write, "put in a batch", string(message.JSON(puts)), want, httpRequest{}, viaGo)
	m.scan()
	m.awaitWatcher()
}

// describe predicts the text of describeRows.
func (m *model) describe(keys ...string) (text string) {
	for _, key := range keys {
		text += fmt.Sprintf(" %s=%d/%v", key, m.keys[key].value, m.keys[key].ttl)
	}
	return text
}

// describeRows returns a reply with a description of the rows, and the version of the last one.
func describeRows(rows ...client.TableRow) (a reply) {
	for _, x := range rows {
		left := time.Duration(x.LeftMS) * time.Millisecond
		a.text += fmt.Sprintf(" %s=%s/%v", x.Key, x.Value, left.Round(ttlUnit))
		a.version = x.Version
	}
	return a
}

// scan lists a random range of the keys, and counts those with a random prefix.
func (m *model) scan() {
	keys := m.keyNames()
	from := m.rng.IntN(3)
	end := 3 + m.rng.IntN(3)
	prefix := m.anyPrefix()
	q := client.TableQuery{
		Prefix: oneOf(m.rng, "", prefix),
		From:   keys[from],
		End:    keys[end],
		Limit:  1 + m.rng.IntN(4),
	}
	m.list(q, keys[from:end])
	m.count(history.Read, "count", prefix, (*client.Heap).TableCount)
}

// list reads all pages of a range, and checks that it has exactly those of keys that exist. A page may end early.
func (m *model) list(q client.TableQuery, keys []string) {
	keys = m.existing(q.Prefix, keys)
	q.Values = true
	want := reply{text: m.describe(keys...)}
	a := m.ask(history.Read, "list", q, want, httpRequest{}, func(ctx context.Context, h *client.Heap) (reply, error) {
		rows, err := allRows(ctx, h, m.table, q)
		return describeRows(rows...), err
	})
	if len(keys) > 0 {
		m.learn(keys[len(keys)-1], a.version)
	}
}

// allRows reads all pages of a query.
func allRows(ctx context.Context, h *client.Heap, table string, q client.TableQuery) ([]client.TableRow, error) {
	rows, next, err := h.TableScan(ctx, table, q)
	q.From = next
	if next == "" || err != nil {
		return rows, err
	}
	rest, err := allRows(ctx, h, table, q)
	return append(rows, rest...), err
}

// count sends a request, f, that returns the number of keys with a prefix, and checks that number against the copy.
func (m *model) count(
	do history.Action,
	name, prefix string,
	f func(*client.Heap, context.Context, string, string) (uint64, error),
) {
	keys := m.existing(prefix, m.keyNames())
	want := reply{text: fmt.Sprint(len(keys))}
	m.ask(do, name, prefix, want, httpRequest{}, func(ctx context.Context, h *client.Heap) (reply, error) {
		n, err := f(h, ctx, m.table, prefix)
		return reply{text: fmt.Sprint(n)}, err
	})
}

func (m *model) removePrefix() {
	prefix := m.anyPrefix()
	m.count(history.Write, "remove by prefix", prefix, (*client.Heap).TableRemovePrefix)
	for _, key := range m.existing(prefix, m.keyNames()) {
		m.apply(client.TxChange{Kind: client.TxRemove, Key: key})
	}
}

// removeKeys removes all keys by their prefix, while another client keeps writing one of them. Only that key may survive, so
// after a separate removal of it, none may be left.
func (m *model) removeKeys() {
	ctx, cancel := context.WithTimeout(m.serving, m.cfg.Timeout)
	defer cancel()

	put := client.TxChange{Kind: client.TxPut, Table: m.table, Key: m.anyKey(), Data: decimal(1)}
	done := make(chan error, 1)
	m.servers.Go(func() { // the slow client pauses between its messages, so the puts below fall within the removal
		_, err := m.slow.TableRemovePrefix(ctx, m.table, m.id+".")
		done <- err
	})
	// Put the key up to 8 times, for as long as the removal runs.
	for i := 0; i < 8 && len(done) == 0 && wait.Sleep(ctx, longestPause/4); i++ {
		m.sendChange(put, client.AnyVersion)
	}
	if err := <-done; err != nil { // it is unknown which keys are left, so the model ends
		m.over = true
	}

	clear(m.keys)
	remove := client.TxChange{Kind: client.TxRemove, Table: m.table, Key: put.Key}
	m.transact(client.Transaction{Do: []client.TxChange{remove}}, message.Done)
	m.verify()
}

// startWatch creates or removes each key while a slow watcher is still reading the initial state. The watcher must miss no
// change.
func (m *model) startWatch() {
	ctx, cancel := context.WithCancel(m.serving)
	defer cancel()
	await := m.watchKeys(ctx, m.slow, client.WatchOptions{Prefix: m.id + "."})
	defer await()

	for _, key := range m.keyNames() {
		wait.Sleep(ctx, rand.N(5*longestPause))
		kind := client.TxIncrement
		if m.keys[key].exists {
			kind = client.TxRemove
		}
		m.sendChange(client.TxChange{Kind: kind, Table: m.table, Key: key}, client.AnyVersion)
	}
}

// watchKeys watches a prefix or a key. The watcher often disconnects, even within a burst of events, and resumes from its last
// position.
//
// The result, await, returns when the watcher's copy agrees with the table, and reports a finding if ctx ends first. If a
// rollback is in progress, await first waits for its end. The model writes nothing meanwhile, so no later event can repair a
// wrong copy.
func (m *model) watchKeys(ctx context.Context, h *client.Heap, o client.WatchOptions) (await func()) {
	w := &watcher{name: fmt.Sprint("watcher of ", o), contents: map[string]string{}, last: map[string]event{}}
	rng := m.newRNG()
	resumed := o // the options of the next connection, with the last position
	m.servers.Go(func() {
		for ok := true; ok; ok = wait.Sleep(ctx, retryPause/10) {
			for e := range h.WatchTable(ctx, m.table, resumed) {
				// receive updates the watcher's copy, w.contents, and checks the event against the previous one.
				m.receive(w, event{kind: e.Kind, name: e.Row.Key, content: string(e.Row.Value), version: e.Row.Version})
				resumed.Resume = cmp.Or(e.Position, resumed.Resume)
				resumable := e.Position != "" && e.Row.Key != ""
				if resumable && rng.IntN(3) == 0 {
					break // disconnect
				}
			}
		}
	})

	differs := func(x client.TableRow) bool { return w.contents[x.Key] != string(x.Value) }
	return func() {
		for ok := true; ok; ok = wait.Sleep(ctx, 3*retryPause) {
			settled := !m.rolledBack(m.clock.Stamp()) || m.loading.Err() != nil // no rollback is in progress, or the load has ended
			// Only one of o.Prefix and o.Key is set.
			rows, err := allRows(ctx, m.heaps[1], m.table, client.TableQuery{Prefix: o.Prefix + o.Key, Values: true})
			m.mu.Lock()
			agrees := len(rows) == len(w.contents) && !slices.ContainsFunc(rows, differs)
			m.mu.Unlock()
			if settled && err == nil && agrees {
				return
			}
		}
		m.addFinding(history.Lost, "the %s never reached the state of the table", w.name)
	}
}
