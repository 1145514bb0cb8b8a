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

// ttlUnit is so long that rounding to it hides the time that has passed, and any wrong clock.
const ttlUnit = 3 * longTTL

type modelKey struct {
	exists            bool
	value             int64
	ttl               time.Duration
	version, outdated uint64 // the present one and an earlier one; 0 if no answer has shown it
}

func (k modelKey) check(when uint64) message.Code {
	if when == client.AnyVersion || k.exists == (when != client.NoVersion) && (when == k.version || when == client.ExistingVersion) {
		return message.Done
	}
	return message.Conflict
}

func (k modelKey) after(x client.TxChange) modelKey {
	next := modelKey{exists: x.Kind != client.TxRemove, ttl: x.TTL, outdated: cmp.Or(k.version, k.outdated)}
	switch x.Kind {
	case client.TxExpire, client.TxPersist:
		k.ttl = x.TTL
		return k
	case client.TxPut:
		next.value = int64(parsed(x.Data).values[0])
	case client.TxIncrement:
		next.value = k.value + int64(x.Delta)
	}
	if x.TTL == client.KeepTTL || x.Kind == client.TxIncrement && k.exists {
		next.ttl = k.ttl
	}
	return next
}

// keyNames are in the order of the table, which is not that of their text.
func (m *model) keyNames() []string {
	return []string{m.id + ".a,-3", m.id + ".a,9", m.id + ".a,10", m.id + ".ab,0", m.id + ".b,-1", m.id + ".b,255"}
}

func (m *model) anyKey() string    { return oneOf(m.dice, m.keyNames()...) }
func (m *model) anyPrefix() string { return m.id + oneOf(m.dice, ".", ".a", ".a,", ".b") }

func (m *model) existing(prefix string, keys []string) []string {
	return slices.DeleteFunc(keys, func(key string) bool { return !m.keys[key].exists || !strings.HasPrefix(key, prefix) })
}

func (m *model) anyCondition(key string) uint64 {
	return oneOf(m.dice, client.AnyVersion, client.AnyVersion, client.NoVersion, client.ExistingVersion, m.keys[key].version, m.keys[key].outdated)
}

func (m *model) keyChange(key string) client.TxChange {
	ttl := oneOf(m.dice, ttlUnit, 2*ttlUnit)
	put := client.TxChange{Kind: client.TxPut, Data: decimal(m.value()), TTL: oneOf(m.dice, 0, ttl, client.KeepTTL)}
	add := client.TxChange{Kind: client.TxIncrement, Delta: m.dice.Uint64N(9) - 4, TTL: oneOf(m.dice, 0, ttl)}
	x := oneOf(m.dice, []client.TxChange{put, put, put, add, add, {Kind: client.TxRemove}, {Kind: client.TxExpire, TTL: ttl}, {Kind: client.TxPersist}}...)
	x.Table, x.Key = m.table, key
	return x
}

// misses reports whether a change needs a key that does not exist.
func (m *model) misses(x client.TxChange) bool {
	return !m.keys[x.Key].exists && x.Kind != client.TxIncrement && (x.Kind != client.TxPut || x.TTL == client.KeepTTL)
}

// learn checks the version that an answer has shown, if any.
func (m *model) learn(key string, version uint64) {
	if k := m.keys[key]; version != 0 {
		m.expect(version == k.version || k.version == 0 && version > k.outdated, "%s has version %d, but should be %+v", key, version, k)
		k.version = version
		m.keys[key] = k
	}
}

func (m *model) changeKey() {
	x := m.keyChange(m.anyKey())
	when := m.anyCondition(x.Key)
	if x.Kind == client.TxIncrement || m.misses(x) {
		when = client.AnyVersion
	}
	if m.tx == nil || !m.misses(x) { // which might fail only at the commit
		m.sendChange(x, when)
	}
	m.get(x.Key)
}

func (m *model) get(key string) {
	want := reply{text: m.describe(key)}
	if !m.keys[key].exists {
		want.code = message.Missing
	}
	m.learn(key, m.ask(history.Read, "get", key, want, httpRequest{}, func(ctx context.Context, h *client.Heap) (reply, error) {
		row, err := h.TableGet(ctx, m.table, key)
		return describeRows(row), err
	}).version)
}

func (m *model) sendChange(x client.TxChange, when uint64) {
	want := reply{code: m.keys[x.Key].check(when)}
	if m.misses(x) {
		want.code = message.Missing
	}
	q := m.keyRequest("change a key", &cell{name: x.Key}, history.Op{}, x, when)
	q.viaHTTP.header[0] = strings.ToLower(q.viaHTTP.header[0]) // hides it from needsNoSpace, because these keys may grow
	if a := m.ask(history.Write, q.name, []any{changeJSON(x), when}, want, q.viaHTTP, q.viaGo); want.code == message.Done {
		m.apply(x)
		m.learn(x.Key, a.version)
	}
}

// putBatch has elements that fail, and several for one key.
func (m *model) putBatch() {
	var puts []tables.Put
	var want reply
	for range 5 {
		x := client.TxChange{Kind: client.TxPut, Key: m.anyKey(), Data: decimal(m.value()), TTL: oneOf(m.dice, 0, ttlUnit)}
		when := m.anyCondition(x.Key)
		puts = append(puts, tables.Put{Key: x.Key, Value: x.Data, When: &when, TTL: x.TTL})
		code := m.keys[x.Key].check(when)
		if want.text += code.String() + " "; code == message.Done {
			m.apply(x)
		}
	}
	m.ask(history.Write, "put in a batch", string(message.JSON(puts)), want, httpRequest{}, func(ctx context.Context, h *client.Heap) (a reply, _ error) {
		_, err := h.TablePutBatch(ctx, m.table, puts)
		for i := range puts {
			code := message.CodeOf(client.ErrorAt(err, i))
			if a.text += code.String() + " "; code != message.Done && (code != message.Conflict || ctx.Err() != nil) {
				return a, client.ErrorAt(err, i)
			}
		}
		return a, nil
	})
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

// describeRows has the version of the last row.
func describeRows(rows ...client.TableRow) (a reply) {
	for _, x := range rows {
		a.text += fmt.Sprintf(" %s=%s/%v", x.Key, x.Value, (time.Duration(x.LeftMS) * time.Millisecond).Round(ttlUnit))
		a.version = x.Version
	}
	return a
}

func (m *model) scan() {
	keys, from, end, prefix := m.keyNames(), m.dice.IntN(3), 3+m.dice.IntN(3), m.anyPrefix()
	m.list(client.TableQuery{Prefix: oneOf(m.dice, "", prefix), From: keys[from], End: keys[end], Limit: 1 + m.dice.IntN(4)}, keys[from:end])
	m.count(history.Read, "count", prefix, (*client.Heap).TableCount)
}

// list reads all pages of a range that has these keys. A page may end early.
func (m *model) list(q client.TableQuery, keys []string) {
	keys, q.Values = m.existing(q.Prefix, keys), true
	a := m.ask(history.Read, "list", q, reply{text: m.describe(keys...)}, httpRequest{}, func(ctx context.Context, h *client.Heap) (reply, error) {
		rows, err := allRows(ctx, h, m.table, q)
		return describeRows(rows...), err
	})
	if len(keys) > 0 {
		m.learn(keys[len(keys)-1], a.version)
	}
}

func allRows(ctx context.Context, h *client.Heap, table string, q client.TableQuery) ([]client.TableRow, error) {
	rows, next, err := h.TableScan(ctx, table, q)
	if q.From = next; next == "" || err != nil {
		return rows, err
	}
	rest, err := allRows(ctx, h, table, q)
	return append(rows, rest...), err
}

// count sends a request that returns the number of keys with a prefix.
func (m *model) count(do history.Action, name, prefix string, f func(*client.Heap, context.Context, string, string) (uint64, error)) {
	m.ask(do, name, prefix, reply{text: fmt.Sprint(len(m.existing(prefix, m.keyNames())))}, httpRequest{}, func(ctx context.Context, h *client.Heap) (reply, error) {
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

// removeKeys removes all keys while another client keeps writing one. Only that one may remain.
func (m *model) removeKeys() {
	ctx, cancel := context.WithTimeout(m.serving, m.cfg.Timeout)
	defer cancel()
	done, put := make(chan error, 1), client.TxChange{Kind: client.TxPut, Table: m.table, Key: m.anyKey(), Data: decimal(1)}
	m.servers.Go(func() { _, err := m.slow.TableRemovePrefix(ctx, m.table, m.id+"."); done <- err })
	for i := 0; i < 8 && len(done) == 0 && wait.Sleep(ctx, longestPause/4); i++ {
		m.sendChange(put, client.AnyVersion)
	}
	m.over = <-done != nil || m.over
	clear(m.keys)
	m.transact(client.Transaction{Do: []client.TxChange{{Kind: client.TxRemove, Table: m.table, Key: put.Key}}}, message.Done)
	m.verify()
}

// startWatch creates or removes each key while a slow watcher reads its first state.
func (m *model) startWatch() {
	ctx, cancel := context.WithCancel(m.serving)
	defer cancel()
	defer m.watchKeys(ctx, m.slow, client.WatchOptions{Prefix: m.id + "."})()
	for _, key := range m.keyNames() {
		wait.Sleep(ctx, rand.N(5*longestPause))
		kind := map[bool]client.TxKind{false: client.TxIncrement, true: client.TxRemove}[m.keys[key].exists]
		m.sendChange(client.TxChange{Kind: kind, Table: m.table, Key: key}, client.AnyVersion)
	}
}

// watchKeys watches a prefix or a key. await returns when the watcher agrees with the table, after any rollback that has ended the
// scenario. No later write can repair its copy. The watcher often stops at a position, also within a burst, and resumes there.
func (m *model) watchKeys(ctx context.Context, h *client.Heap, o client.WatchOptions) (await func()) {
	w := &watcher{name: fmt.Sprint("watcher of ", o), contents: map[string]string{}, last: map[string]event{}}
	dice, resumed := m.newDice(), o
	m.servers.Go(func() {
		for ok := true; ok; ok = wait.Sleep(ctx, retryPause/10) {
			for e := range h.WatchTable(ctx, m.table, resumed) {
				m.receive(w, event{kind: e.Kind, name: e.Row.Key, content: string(e.Row.Value), version: e.Row.Version})
				if resumed.Resume = cmp.Or(e.Position, resumed.Resume); e.Position != "" && e.Row.Key != "" && dice.IntN(3) == 0 {
					break
				}
			}
		}
	})
	return func() {
		for ok := true; ok; ok = wait.Sleep(ctx, 3*retryPause) {
			settled := !m.rolledBack(m.clock.Stamp()) || m.loading.Err() != nil
			rows, err := allRows(ctx, m.heaps[1], m.table, client.TableQuery{Prefix: o.Prefix + o.Key, Values: true})
			m.mu.Lock()
			agrees := len(rows) == len(w.contents) && !slices.ContainsFunc(rows, func(x client.TableRow) bool { return w.contents[x.Key] != string(x.Value) })
			m.mu.Unlock()
			if settled && err == nil && agrees {
				return
			}
		}
		m.find(history.Lost, "the %s never reached the state of the table", w.name)
	}
}
