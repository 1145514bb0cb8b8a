package transfer

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/tables/tablefile"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// bulkItems is the number of keys in one log entry. Other writers of the company wait while it is applied. Each key
	// may need a check too, which doubles the items.
	bulkItems = 2000
	// bulkBytes limits the size of one batch, unless it is a single key. bulkMemory limits the total size of the batches that are
	// being filled, of which there is one for each company.
	bulkBytes  = message.MaxData / 2
	bulkMemory = 4 << 20
	// itemOverhead is an upper bound of what the encoding of a SetKey adds to its key and value.
	itemOverhead = 32

	// A company normally has one batch in flight, so that its other writers wait for no more. But a batch takes two round trips,
	// in which a slow link would be idle. So once a batch has waited for overlapAfter, it may overlap the previous one, as one of
	// maxOverlapping batches in all companies together.
	overlapAfter   = 10 * time.Millisecond
	maxOverlapping = 6
)

// bulkWriter sets many keys of a table, in large batches that go to all companies in parallel. Each batch is atomic. Put and Close
// must be called from one goroutine.
//
// Put adds each row to the batch of its company. flush hands a full batch to a goroutine, which runs send. Meanwhile the next
// one is being filled. No key is in two batches, so their order does not matter.
//
// Under an idempotency key, each batch has a client ID that is derived from its company and its number. The division of the rows
// must then depend only on the plan, so the writer keeps the plan's slot map even if keys move.
type bulkWriter struct {
	st           *kv.Store   // has the idempotency key, if any
	schema       *kv.Schema  // as of the start of the import
	routes       *kv.Schema  // the same, but with the slot map by which rows are divided; only Put uses it
	redirected   atomic.Bool // a batch was sent to the wrong company, so routes is outdated
	ctx          context.Context
	batchTimeout time.Duration
	batches      map[message.CompanyID]*batch
	maxKeys      int           // of a batch
	maxBytes     int           // of a batch
	overlapping  chan struct{} // a semaphore for the batches that do not wait for their company's previous one
	senders      sync.WaitGroup
	*outcome     // counts the keys that were written and replaced, and has the first error
}

// batch collects the next keys of a company while the previous ones are being sent.
type batch struct {
	items   []message.Item
	data    []byte        // the memory of their keys and values
	number  int           // of the company's batches before this one
	sending chan struct{} // a semaphore that allows one batch in flight
}

// batchLimits returns the most keys and bytes of a batch.
func batchLimits(st *kv.Store) (keys, bytes int) {
	companies := len(st.Directory().Companies) - 1 // company 0 holds the directory, and no keys
	return cmp.Or(st.Thresholds().BatchKeys, bulkItems), min(bulkBytes, bulkMemory/companies)
}

// newBulkWriter returns a writer whose batches may each take up to batchTimeout. It must be closed.
func newBulkWriter(
	ctx context.Context, st *kv.Store, s *kv.Schema, p plan, batchTimeout time.Duration, out *outcome,
) *bulkWriter {
	return &bulkWriter{
		outcome:      out,
		st:           st,
		schema:       s,
		routes:       withSlotsOf(s, &p.Table),
		ctx:          ctx,
		batchTimeout: batchTimeout,
		batches:      map[message.CompanyID]*batch{},
		overlapping:  make(chan struct{}, maxOverlapping),
		maxKeys:      p.BatchKeys,
		maxBytes:     p.BatchBytes,
	}
}

// Put copies a row into a batch. It returns the first error of any earlier batch.
func (w *bulkWriter) Put(r tablefile.Row) error {
	_, kind := w.schema.NewestType()
	item := message.Item{
		Kind:     message.SetKey,
		Key:      r.Key,
		Value:    kind, // the number of the value's type
		Data:     r.Value,
		Deadline: uint64(r.Deadline),
	}

	// Update the slot map after a redirect. Otherwise every further batch would first go to the wrong company, and so
	// through two logs.
	if w.redirected.Load() && w.st.Key() == nil && w.redirected.Swap(false) { // the Load spares most rows an atomic write
		w.routes = withCurrentSlots(w.st, w.routes)
	}
	c := w.routes.CompanyOf(item.Key)
	b := w.batches[c]
	if b == nil {
		b = &batch{sending: make(chan struct{}, 1)}
		w.batches[c] = b
	}

	// Send the batch first if this row would make it too large.
	sizeWithItem := len(b.data) + len(item.Key) + len(item.Data) + itemOverhead*len(b.items)
	if sizeWithItem > w.maxBytes {
		w.flush(c, b)
	}

	// The caller reuses the row's memory, so the item must point to a copy.
	keyStart := len(b.data)
	b.data = append(b.data, item.Key...)
	b.data = append(b.data, item.Data...)
	keyEnd := keyStart + len(item.Key)
	item.Key = b.data[keyStart:keyEnd]
	item.Data = b.data[keyEnd:]
	b.items = append(b.items, item)

	// Send a full batch at once. That includes a single row that exceeds maxBytes.
	if len(b.items) == w.maxKeys || len(b.data) >= w.maxBytes {
		w.flush(c, b)
	}
	return w.err()
}

// flush waits for the batch's turn, and starts sending it.
func (w *bulkWriter) flush(c message.CompanyID, b *batch) {
	if len(b.items) == 0 {
		return
	}
	items := b.items
	b.items = make([]message.Item, 0, len(items))
	b.data = make([]byte, 0, min(len(b.data), w.maxBytes))

	st := w.st.Branch("batch", int(c), b.number)
	b.number++

	slot := w.awaitSlot(b)
	w.senders.Go(func() {
		defer func() { <-slot }()
		if w.err() != nil {
			return
		}
		ctx, cancel := wait.WithIdleTimeout(w.ctx, w.batchTimeout)
		defer cancel()
		if err := w.send(ctx, st, c, items); err != nil {
			w.failure.CompareAndSwap(nil, &err)
		}
	})
}

// awaitSlot waits until a batch may be sent, and returns the semaphore in which it has taken a slot.
func (w *bulkWriter) awaitSlot(b *batch) chan struct{} {
	select {
	case b.sending <- struct{}{}:
		return b.sending
	case <-time.After(overlapAfter):
	}

	select {
	case b.sending <- struct{}{}:
		return b.sending
	case w.overlapping <- struct{}{}:
		return w.overlapping
	}
}

// countExisting returns how many keys of a batch exist, for Imported.Replaced. A key is in doubt if the company cannot tell
// whether it exists, because it has moved away or a prepared transaction may have created it. Such a key counts as absent, and
// gets a check that requires it to be absent. The count is right if the batch is applied together with those checks.
//
// A stored redirect names items by their positions, and another attempt may have other keys in doubt. So the check of sets[i] is
// always checks[i]. The gaps are filled with checks of the marker, which never moves.
func (w *bulkWriter) countExisting(
	ctx context.Context,
	c message.CompanyID,
	sets []message.Item,
) (n int64, checks []message.Item, err error) {
	// REFRESH returns a row for each key whose version differs, or may differ, from the one in its item. These items have version
	// 0, so a key that is certainly absent gets no row. A row with version 0 is a key in doubt.
	m := message.New(message.REFRESH)
	for i := range sets {
		m.Data = w.st.AppendRouted(m.Data, c, &message.Item{Kind: message.CheckKey, Key: sets[i].Key})
	}
	a, err := w.st.Ask(ctx, c, m)
	if err != nil {
		return 0, nil, err
	}

	rows, err := message.ParseRefreshRows(a.Data, uint64(len(sets)))
	for _, r := range rows {
		if r.Version != 0 {
			n++
			continue
		}
		for len(checks) <= int(r.Item) {
			checks = append(checks, w.schema.MarkerCheck())
		}
		checks[r.Item] = message.Item{Kind: message.CheckKey, Key: sets[r.Item].Key}
	}
	return n, checks, err
}

// send applies a batch in company c. It first counts the keys that exist, and then sends one CHANGE with the SetKey items and
// the checks that keep the count right. It calls itself again in two cases, each of which takes a change by someone else, so it
// does not loop on its own:
//
//   - A key that was counted as absent exists. The batch is counted and sent again.
//   - Keys have moved. The batch is divided among their new companies.
func (w *bulkWriter) send(ctx context.Context, st *kv.Store, c message.CompanyID, sets []message.Item) error {
	existing, checks, err := w.countExisting(ctx, c, sets)
	if err != nil {
		return err
	}

	// The first check makes the batch fail if the table has been dropped or made read-only.
	items := slices.Concat([]message.Item{w.schema.MarkerCheck()}, sets, checks)
	a, failed, err := st.ChangeChecked(ctx, c, w.schema, items)        // failed is not 0 if a check other than the first has failed
	if a != nil && (a.Company != c || a.Status == message.Elsewhere) { // keys have moved, so make Put update its slot map
		w.redirected.Store(true)
	}

	// a is nil if no reply has arrived. A failed check is reported in a reply, so a is not nil if failed is set.
	switch code := message.CodeOf(err); {
	case err == nil:
		w.written.Add(uint64(len(sets)))
		w.replaced.Add(existing)
	case failed != 0: // one of the checks of countExisting has failed, so count again
		return w.send(ctx, st, a.Company, sets)
	case code == message.Elsewhere && a != nil:
		return wait.Each(kv.Regroup(a, items), func(p kv.Part) error {
			// Keep only the SetKey items, because send adds new checks.
			sets := slices.DeleteFunc(p.Items, func(x message.Item) bool { return !x.Changes() })
			return w.send(ctx, st.Branch("part", int(p.Company)), p.Company, sets)
		})
	case code == message.OutOfMemory && a != nil && a.Final == message.NoNode:
		// The company is full. Otherwise a.Final would name a node whose disk is full, which err already explains.
		return message.Errorf(message.OutOfMemory,
			"company %s is full; free some space (`companies` shows the usage), or add nodes", a.Company)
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
