package transfer

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/tables/tablefile"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// bulkItems is the number of keys in one log entry. Other writers of the company wait while it is applied. Each key
	// may need a check too, and formats before 8 accept 4096 items.
	bulkItems = 2000
	// bulkBytes limits one batch, unless it is a single key, and bulkMemory limits one batch for each company together.
	bulkBytes  = message.MaxData / 2
	bulkMemory = 4 << 20
	// itemOverhead is at least what the encoding of a SetKey adds to its key and value.
	itemOverhead = 32
)

// bulkWriter sets many keys of a table, in large batches that go to all companies in parallel. Each batch is atomic. Put and Close
// must be called from one goroutine.
type bulkWriter struct {
	st           *kv.Store
	schema       *kv.Schema
	routes       *kv.Schema // has the newest slot map; only Put uses it
	redirected   atomic.Bool
	ctx          context.Context
	batchTimeout time.Duration
	batches      map[message.CompanyID]*batch
	keys         int // of a full batch
	size         int // of a full batch, in bytes
	senders      sync.WaitGroup
	*outcome
}

// batch collects the next keys of a company while the previous ones are being sent.
type batch struct {
	items   []message.Item
	data    []byte // the memory of their keys and values
	sending chan struct{}
}

// newBulkWriter returns a writer whose batches may each take up to patience. It must be closed.
func newBulkWriter(ctx context.Context, st *kv.Store, s *kv.Schema, batchTimeout time.Duration, out *outcome) *bulkWriter {
	return &bulkWriter{outcome: out, st: st, schema: s, routes: s, ctx: ctx, batchTimeout: batchTimeout, batches: map[message.CompanyID]*batch{},
		keys: cmp.Or(st.Thresholds().BatchKeys, bulkItems), size: min(bulkBytes, bulkMemory/(len(st.Directory().Companies)-1))}
}

// Put copies a row into a batch. It returns the first error of any earlier batch.
func (w *bulkWriter) Put(r tablefile.Row) error {
	_, kind := w.schema.NewestType()
	x := message.Item{Kind: message.SetKey, Key: r.Key, Value: kind, Data: r.Value, Deadline: uint64(r.Deadline)}
	if w.redirected.Load() && w.redirected.Swap(false) { // otherwise every further batch would go through the log twice
		w.routes = withCurrentSlots(w.st, w.routes)
	}
	c := w.routes.CompanyOf(x.Key)
	b := w.batches[c]
	if b == nil {
		b = &batch{sending: make(chan struct{}, 1)}
		w.batches[c] = b
	}
	if len(b.data)+len(x.Key)+len(x.Data)+itemOverhead*len(b.items) > w.size {
		w.flush(c, b)
	}
	at := len(b.data)
	b.data = append(append(b.data, x.Key...), x.Data...)
	x.Key, x.Data = b.data[at:at+len(x.Key)], b.data[at+len(x.Key):]
	if b.items = append(b.items, x); len(b.items) == w.keys || len(b.data) >= w.size {
		w.flush(c, b)
	}
	return w.err()
}

// flush waits for the company's previous batch, and starts sending this one.
func (w *bulkWriter) flush(c message.CompanyID, b *batch) {
	if len(b.items) == 0 {
		return
	}
	items := b.items
	b.items, b.data = make([]message.Item, 0, len(items)), make([]byte, 0, min(len(b.data), w.size))
	b.sending <- struct{}{}
	w.senders.Go(func() {
		defer func() { <-b.sending }()
		if w.err() != nil {
			return
		}
		ctx, cancel := context.WithTimeout(w.ctx, w.batchTimeout)
		defer cancel()
		if err := w.send(ctx, c, items); err != nil {
			w.failure.CompareAndSwap(nil, &err)
		}
	})
}

// countExisting returns how many keys of a batch exist. The company cannot tell that a key is absent if it has moved away, or if a
// prepared transaction may have created it. The count therefore holds only if the returned checks pass.
func (w *bulkWriter) countExisting(ctx context.Context, c message.CompanyID, sets []message.Item) (n int64, checks []message.Item, err error) {
	m := message.New(message.REFRESH)
	for i := range sets {
		m.Data = w.st.AppendRouted(m.Data, c, &message.Item{Kind: message.CheckKey, Key: sets[i].Key})
	}
	a, err := rpc.Ask(ctx, w.st, c, m)
	if err != nil {
		return 0, nil, err
	}
	rows, err := message.ParseRefreshRows(a.Data, uint64(len(sets)))
	for _, r := range rows {
		if r.Version == 0 {
			checks = append(checks, message.Item{Kind: message.CheckKey, Key: sets[r.Item].Key})
		}
	}
	return int64(len(rows) - len(checks)), checks, err
}

// send applies a batch. It splits one whose keys have moved to several companies.
func (w *bulkWriter) send(ctx context.Context, c message.CompanyID, sets []message.Item) error {
	existing, checks, err := w.countExisting(ctx, c, sets)
	if err != nil {
		return err
	}
	items := slices.Concat([]message.Item{w.schema.MarkerCheck()}, checks, sets)
	a, failed, err := w.st.ChangeChecked(ctx, c, w.schema, items)
	if a != nil && (a.Company != c || a.Status == message.Elsewhere) {
		w.redirected.Store(true)
	}
	switch code := message.CodeOf(err); {
	case err == nil:
		w.written.Add(uint64(len(sets)))
		w.replaced.Add(existing)
	case failed != 0:
		return w.send(ctx, a.Company, sets)
	case code == message.Elsewhere && a != nil:
		return wait.Each(kv.Regroup(a, items), func(p kv.Part) error {
			return w.send(ctx, p.Company, slices.DeleteFunc(p.Items, func(x message.Item) bool { return !x.Changes() }))
		})
	case code == message.OutOfMemory && a != nil && a.Final == message.NoNode:
		return message.Errorf(message.OutOfMemory, "company %s is full; free some space (`companies` shows the usage), or %s", a.Company, w.st.GrowthAdvice())
	}
	return err
}

// Close sends the remaining keys, and waits for all batches. It returns the first error of any batch.
func (w *bulkWriter) Close() error {
	for c, b := range w.batches {
		w.flush(c, b)
	}
	w.senders.Wait()
	return w.err()
}
